"""Finds the files of a seed, detects their syntax, and reads them as a stream of records. Blocking."""

import io
import os
import re
from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from enum import Enum
from itertools import islice
from pathlib import Path
from typing import IO, Final, NamedTuple, cast

from local.base.errors import CommandError
from local.seed.nodes import JsonNodes, Node, Tolerates, refusal, yaml_node
from runtime.files import format_extension
from runtime.texts import encoding_of
from services.imports.entries import InputFault
from services.imports.files import DECOMPRESSION_ERRORS, Metered, unpacked
from services.imports.json_items import read_objects
from services.imports.text import (
    RECORD_CHARACTERS_MAX,
    SKIPPED_BYTES_MAX,
    TOO_LONG,
    Encoding,
    NoRecordEnd,
    Text,
    Unreadable,
)

FILES_MAX: Final = 1000
# The same limit as in CloudFormation.
YAML_BYTES_MAX: Final = 1 << 20
_HEAD_BYTES: Final = 1 << 14
_JSON_ENDINGS: Final = (".json", ".jsonl", ".ndjson")
_YAML_ENDINGS: Final = (".yaml", ".yml")
_CSV_ENDINGS: Final = (".csv", ".tsv")
_ENDINGS: Final = (*_JSON_ENDINGS, *_YAML_ENDINGS, *_CSV_ENDINGS, ".template")
SCRIPT_ENDINGS: Final = (".js", ".cjs", ".mjs", ".ts", ".cts", ".mts")
_SCRIPT_HINT: Final = "use the output of `serverless print` or `cdk synth`"
_JEST_HINT: Final = "give it to the npm package trizone-test, or save the object that it exports as JSON"
_TERRAFORM_NAME: Final = re.compile(r"(\.tf(?:vars)?(?:\.json)?)(?:\.gz|\.zst)?$")
_EXPORT_MANIFEST: Final = re.compile(r"manifest-(?:summary|files)\.json")
_JSON_START: Final = re.compile(r"\s*[\[{]")
_YAML_START: Final = re.compile(r"""(?:\s|#.*+)*+(?:---|%YAML|(?:- +)?["']?\w+["']?:\s)""")
# Advice in the errors of `trizone import` that does not apply to a seed: skipped lines and import options.
_IMPORT_ADVICE: Final = re.compile(
    r"; skipped up to line .*|; line \d+ was read as a new row|, or specify its encoding with [^)]*\)"
    r"|, or specify a HeaderList|, or specify the Delimiter .*|; this line would match with the Delimiter .*"
)
_NO_OBJECT: Final = "expected a JSON object, or a list of objects"
_RECORD_TOO_LONG: Final = (
    f"the JSON object does not end within {RECORD_CHARACTERS_MAX} characters; split it, or put its items in a list"
)


class Syntax(Enum):
    JSON = "JSON"
    YAML = "YAML"
    CSV = "CSV"
    EMPTY = "empty"


class SeedFile(NamedTuple):
    """A file of a seed. `directories` names its parents up to the given directory, innermost first."""

    path: Path
    directories: tuple[str, ...] = ()

    def __str__(self) -> str:
        return str(self.path)


def find_files(paths: Sequence[Path]) -> list[SeedFile]:
    """List the files in `paths` once each, searching directories for known extensions. Raises CommandError."""
    found: dict[Path, SeedFile] = {}
    for path in paths:
        with _explained(str(path)):
            files = list(islice(_files_in(path), FILES_MAX + 1)) if path.is_dir() else [SeedFile(path)]
        if not files:
            raise refusal(str(path), f"the directory has no files that end in {', '.join(_ENDINGS)}, .tf")
        for file in files:
            with _explained(str(file)):
                file.path.stat()
                if not file.path.is_file():
                    raise refusal(str(file), "not a regular file", "save the seed to a file; it is read more than once")
            # A Terraform file that is given explicitly is read even if the rest of its directory is skipped.
            if file.path.resolve() not in found or (file.path.suffix == ".tf" and not file.directories):
                found[file.path.resolve()] = file
        if len(found) > FILES_MAX:
            raise refusal(str(path), f"a seed can have at most {FILES_MAX} files", "specify a smaller directory")
    return list(found.values())


def _files_in(root: Path) -> Iterator[SeedFile]:
    def fail(error: OSError) -> None:
        raise error

    for directory, inner, names in os.walk(root, onerror=fail):
        inner[:] = sorted(name for name in inner if not name.startswith("."))
        if "cdk.out" in names:
            # Read only the templates in the output of `cdk synth`, not its manifests or function code.
            inner[:] = [name for name in inner if name.startswith("assembly-")]
            names = [name for name in names if name.endswith(".template.json")]
        directories = (*reversed(Path(directory).relative_to(root).parts), root.resolve().name)
        for name in sorted(names):
            path = Path(directory, name)
            is_known = format_extension(path) in _ENDINGS or (path.suffix == ".tf" and path.is_file())
            if is_known and not name.startswith(".") and not _EXPORT_MANIFEST.fullmatch(name):
                yield SeedFile(path, directories)


@contextmanager
def _explained(file: str) -> Iterator[None]:
    try:
        yield
    except DECOMPRESSION_ERRORS as error:
        raise refusal(file, f"the compressed file is damaged or truncated: {error}") from error
    except OSError as error:
        raise refusal(file, f"cannot read the seed: {error.strerror or error}", "check the path") from error
    except Unreadable as error:
        raise refusal_of(file, error.fault) from error
    except NoRecordEnd as error:
        raise refusal(file, str(error)) from error


@contextmanager
def opened(file: SeedFile) -> Iterator[IO[bytes]]:
    """Open a file for reading, decompressing it if necessary. Read errors are raised as CommandError."""
    with _explained(str(file)), file.path.open("rb") as stored:
        assert isinstance(stored, io.BufferedReader)
        yield unpacked(stored, "")


def refusal_of(file: str, fault: InputFault) -> CommandError:
    """Convert a fault from the readers of `trizone import` to a CommandError for a seed file."""
    reason = _IMPORT_ADVICE.sub("", fault.reason)
    if "no header:" in reason:
        reason += " (names are case-sensitive)"
    return refusal(f"{file}:{fault.place.line}", reason)


def syntax_of(file: SeedFile) -> Syntax:
    """Detect a file's syntax from its extension or, failing that, from its content."""
    with opened(file) as content:
        head = content.read(_HEAD_BYTES)
    encoding, mark_bytes = encoding_of(head)
    text, ending = head[mark_bytes:].decode(encoding, "replace"), format_extension(file.path)
    if len(head) < _HEAD_BYTES and not text.strip():
        return Syntax.EMPTY
    if ending in SCRIPT_ENDINGS and not (_JSON_START.match(text) or _YAML_START.match(text)):
        hint = _JEST_HINT if "jest" in file.path.name or re.search(r"\b(?:basePort|tables):", text) else _SCRIPT_HINT
        raise refusal(str(file), "the file is a script, and a seed never runs code", hint)
    if terraform := _TERRAFORM_NAME.search(file.path.name.lower()):
        reason = f"the name of a Terraform file must end in {terraform[1]}, in lower case"
        raise refusal(str(file), reason, "rename the file")
    if ending in _CSV_ENDINGS:
        return Syntax.CSV
    if ending in _YAML_ENDINGS or _YAML_START.match(text):
        return Syntax.YAML
    return Syntax.JSON if ending in _JSON_ENDINGS or _JSON_START.match(text) else Syntax.CSV


def yaml_records(file: SeedFile, tolerates: Tolerates | None = None) -> list[Node]:
    """Return the elements of a YAML document if it is a list, and otherwise the document itself."""
    root = yaml_document(file, tolerates)
    return root.elements() if isinstance(root.value, list) else [root]


def yaml_document(file: SeedFile, tolerates: Tolerates | None = None) -> Node:
    return yaml_node(whole_content(file, "a YAML file"), str(file), tolerates)


def whole_content(file: SeedFile, what: str) -> bytes:
    with opened(file) as content:
        data = content.read(YAML_BYTES_MAX + 1)
    if len(data) > YAML_BYTES_MAX:
        raise refusal(str(file), f"{what} can have at most {YAML_BYTES_MAX >> 20} MiB")
    return data


def json_records(file: SeedFile, tolerates: Tolerates | None = None) -> Generator[Node]:
    """Yield the JSON objects of a file, concatenated or in a list. Only one object is in memory at a time."""
    nodes = JsonNodes(str(file))
    with opened(file) as content:
        metered = Metered(content)
        text = Text(content.read(4), cast("IO[bytes]", metered), Encoding())
        # Stream a Scan response only if it is large, because streaming confuses it with an item that starts with Items.
        is_large = len(text.peek(RECORD_CHARACTERS_MAX)) == RECORD_CHARACTERS_MAX
        for entry, _ in read_objects(text, nodes.decoder, _NO_OBJECT, opens_scans=is_large):
            if isinstance(entry, InputFault):
                raise refusal_of(str(file), entry._replace(reason=_json_reason(entry)))
            metered.bytes_left = SKIPPED_BYTES_MAX
            yield nodes.node(entry, tolerates)


def _json_reason(fault: InputFault) -> str:
    if not fault.reason.startswith(_NO_OBJECT):
        return fault.reason.replace(TOO_LONG, _RECORD_TOO_LONG)
    found = fault.text.splitlines()[0][:40]
    return f"{_NO_OBJECT}, got {found!r}{'; JSON has no comments' if found.startswith(('/', '#')) else ''}"
