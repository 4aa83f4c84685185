"""Finds and reads the files that a Serverless Framework service refers to. Blocking."""

import glob
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

from local.base.errors import CommandError
from local.seed.dotenv import parse_dotenv
from local.seed.files import FILES_MAX, SCRIPT_ENDINGS, YAML_BYTES_MAX, SeedFile, opened, whole_content, yaml_document
from local.seed.inputs import Inputs
from local.seed.intrinsics import Unresolved, unresolved
from local.seed.nodes import Node, recast
from local.seed.templates import mentions_table
from runtime.texts import encoding_of

_DATA_ENDINGS: Final = (".yml", ".yaml", ".json", ".tfstate")
_SERVICE: Final = re.compile(r"""^service\s*:|"service"\s*:""", re.MULTILINE)
_FILE: Final = re.compile(r"\bfile\(([^()\n]{1,1000})\)")
_INNERMOST_VARIABLE: Final = re.compile(r"\$\{[^{}]*\}")
_PARAMETER: Final = re.compile(r"\b(?:opt|env|param):\s*([\w.-]+)")


class WithoutTables(Unresolved):
    """Raised for a referenced file that cannot be read as data, but whose text mentions no table."""


def _start_of(path: Path) -> str:
    with opened(SeedFile(path)) as content:
        return _decoded(content.read(YAML_BYTES_MAX))


def _text_of(path: Path) -> str:
    return _decoded(whole_content(SeedFile(path), "a file of variables"))


def _decoded(data: bytes) -> str:
    encoding, mark_bytes = encoding_of(data)
    return data[mark_bytes:].decode(encoding, "replace")


def mentions_service(path: Path) -> bool:
    """Guess, without parsing, whether a file is a Serverless Framework service. Raises CommandError."""
    has_fitting_name = path.suffix.lower() in (".yml", ".yaml") or path.name.lower() == "serverless.json"
    return has_fitting_name and bool(_SERVICE.search(_start_of(path)))


def scan_service(service: Path, inputs: Inputs) -> dict[Path, bool]:
    """Declare the parameters that a Serverless service file mentions, and return the files that it mentions.

    Nothing is evaluated, so a variable in a path matches any text. A file maps to True if some path names it without a
    variable.
    """
    found: dict[Path, bool] = {}
    seen: set[str] = set()
    pending = [service]
    while pending and len(found) <= FILES_MAX:
        with suppress(CommandError):
            text = _start_of(pending.pop())
            inputs.declare(_PARAMETER.findall(text))
            for name in sorted(set(_FILE.findall(text)) - seen):
                seen.add(name)
                for path in _matches(service.parent, name, inputs):
                    pending += [] if path in found else [path]
                    found[path] = found.get(path) or "${" not in name
    return found


def _matches(directory: Path, name: str, inputs: Inputs) -> Iterator[Path]:
    name = name.strip().strip("'\"")
    while (simpler := _INNERMOST_VARIABLE.sub("\0", name)) != name:
        name = simpler
    pattern = os.path.abspath(directory / name)
    fixed = os.path.dirname(pattern.partition("\0")[0]) if "\0" in pattern else pattern
    if inputs.reach(Path(fixed)):
        for path in map(Path, islice(glob.iglob(glob.escape(pattern).replace("\0", "*")), FILES_MAX)):
            if path.suffix in _DATA_ENDINGS and inputs.reach(path) and path.is_file():
                yield path


class ReferencedFiles:
    """Reads referenced files. All paths are relative to the service's directory. Methods raise CommandError."""

    def __init__(self, directory: Path, inputs: Inputs) -> None:
        self._directory = directory
        self._inputs = inputs
        self._documents: dict[Path, Node] = {}

    def _path(self, name: str) -> Path:
        return Path(os.path.normpath(self._directory / name))

    def exists(self, name: str) -> bool:
        return self._inputs.reach(self._path(name)) and self._path(name).is_file()

    def read(self, node: Node, name: str) -> Node:
        """Parse the file `name`, which `node` refers to. The result's value is None if the file does not exist."""
        path = self._path(name)
        if path.suffix in SCRIPT_ENDINGS:
            error = unresolved(node, f"{name} is a script, and a seed never runs code", "use a YAML or JSON file")
            raise self._classified(error, name)
        if not self.exists(name):
            if self._inputs.is_upload:
                self._inputs.warn(f"{node.where}: the file {name} was not uploaded, so it is treated as missing")
            return node.holding(None)
        if path not in self._documents:
            self._inputs.included_files.add(Path(os.path.abspath(path)))
            try:
                is_data = path.suffix in _DATA_ENDINGS
                document = yaml_document(SeedFile(path), lambda _: True) if is_data else node.holding(_text_of(path))
            except CommandError as error:
                raise self._classified(error, name) from None
            self._documents[path] = document
        return self._documents[path]

    def _classified(self, error: CommandError, name: str) -> CommandError:
        if not self.exists(name) or mentions_table(_start_of(self._path(name))):
            return error
        return recast(error, WithoutTables)

    def dotenv(self, name: str) -> dict[str, str]:
        """Return the variables of a .env file, or {} if it does not exist."""
        return parse_dotenv(_text_of(self._path(name))) if self.exists(name) else {}
