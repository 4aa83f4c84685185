"""Reads the files of a Terraform module. A file that cannot be parsed matters only if it is needed. Blocking."""

import json
import os
import re
from collections.abc import Collection
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import Any, Final

from local.base.errors import CommandError
from local.seed.files import FILES_MAX, SeedFile, opened
from local.seed.inputs import Inputs
from local.seed.nodes import recast, refusal
from local.seed.terraform.syntax import Block, Part, Unknown, parse
from local.seed.terraform.values import decoded, mapping
from runtime.texts import TextDecodeError, decode

FILE_BYTES_MAX: Final = 1 << 20
_ENDINGS: Final = (".tf", ".tf.json", ".tofu", ".tofu.json")
_TYPED: Final = {"type", "default"}
_OVERRIDE: Final = re.compile(r"(?:.*_)?override\.(?:tf|tofu)(?:\.json)?")
_VARIABLE_FILE: Final = re.compile(r"(?:terraform|.*\.auto)\.tfvars(?:\.json)?")


def is_override(path: Path) -> bool:
    """Whether the file is a Terraform override file, which changes blocks in the other files."""
    return bool(_OVERRIDE.fullmatch(path.name))


def read_bytes(path: Path, inputs: Inputs) -> bytes:
    """Read at most FILE_BYTES_MAX + 1 bytes, so that `text_of` can detect an oversized file. Raises CommandError."""
    if not inputs.reach(path) or not path.is_file():
        raise refusal(str(path), "there is no such file")
    with opened(SeedFile(path)) as content:
        return content.read(FILE_BYTES_MAX + 1)


def text_of(data: bytes, path: Path) -> str:
    """Decode the content of a Terraform file. Raises CommandError if it is too large or not valid text."""
    if len(data) > FILE_BYTES_MAX:
        raise refusal(str(path), f"a file of a Terraform module can have at most {FILE_BYTES_MAX >> 20} MiB")
    try:
        return decode(data)
    except TextDecodeError as error:
        raise refusal(f"{path}:{error.line}", error.reason) from error


class Directory:
    def __init__(self, path: Path, inputs: Inputs, named: Collection[Path] = ()) -> None:
        """Parse the files. If a name is defined twice, a file in `named` wins. Raises CommandError."""
        self.path = path
        self.blocks: list[Block] = []
        # The blocks by type and labels. A provider's alias counts as its second label.
        self.by_words: dict[tuple[str, ...], Block] = {}
        self.locals: dict[str, Part] = {}
        # The files that cannot be parsed, with their content and their error.
        self.broken: dict[Path, tuple[bytes, CommandError]] = {}
        self._inputs = inputs
        try:
            self._names = sorted(os.listdir(path))
        except OSError as error:
            raise refusal(str(path), f"cannot list the module's files: {error.strerror}", "check the path") from error
        files = {*named, *(path / name for name in self._names if name.endswith(_ENDINGS) and name[0] != ".")}
        if len(files) > FILES_MAX:
            raise refusal(str(path), f"a module can have at most {FILES_MAX} files")
        for file in sorted(files, key=lambda file: (is_override(file), file in named, file)):
            data = b""
            try:
                data = read_bytes(file, inputs)
                if file.suffix == ".json":
                    raise refusal(f"{file}:1", "Terraform's JSON syntax is not supported in a seed")
                # OpenTofu reads NAME.tofu instead of NAME.tf, and Terraform ignores it.
                if (tofu := file.with_suffix(".tofu")) in files:
                    raise refusal(f"{tofu}:1", "a seed cannot read .tofu files, or .tf files of the same name")
                blocks = parse(text_of(data, file), str(file)).blocks
            except CommandError as error:
                self.broken[file], blocks = (data, error), []
            for block in blocks:
                self._add(block, overrides=is_override(file))

    def _add(self, block: Block, *, overrides: bool) -> None:
        words = (*block.words, block.literal("alias")) if block.words[0] == "provider" else block.words
        if words == ("locals",):
            self.locals |= block.arguments
        elif overrides and (base := self.by_words.get(words)):
            replaced = {inner.words[-1] for inner in block.blocks}
            if words[0] == "module" and "lifecycle" in replaced:
                raise block.part.error(Unknown, "overriding a module's lifecycle is not supported in a seed")
            if base.arguments.keys() >= _TYPED and block.arguments.keys() & _TYPED == {"type"}:
                raise block.part.error(Unknown, "in a seed, an override of a variable's type must also set its default")
            for old, new in product(base.blocks, block.blocks):
                if old.words == new.words == ("lifecycle",):
                    new.arguments.update(old.arguments | new.arguments)
            base.arguments.update(block.arguments)
            base.blocks[:] = [inner for inner in base.blocks if inner.words[-1] not in replaced] + block.blocks
        else:
            self.blocks.append(block)
            self.by_words[words] = block

    def check_broken_files(self, name: str) -> None:
        """Raises Unknown if a file that cannot be parsed may define this name."""
        for data, error in self.broken.values():
            if name.encode() in data:
                raise recast(error, Unknown)

    def variable_files(self) -> list[Path]:
        """Return the variable files that Terraform loads automatically, lowest precedence first."""
        names = filter(_VARIABLE_FILE.fullmatch, self._names)
        return [self.path / name for name in sorted(names, key=lambda name: ".auto." in name)]

    def workspace(self) -> str:
        """Return the workspace that TF_WORKSPACE or `terraform workspace select` has chosen."""
        name, path = self._inputs.variable("TF_WORKSPACE"), self.path / ".terraform/environment"
        if not name and self._inputs.reach(path):
            name = text_of(read_bytes(path, self._inputs), path).strip()
        return name or "default"

    def installed_modules(self) -> dict[str, Path]:
        """Return the directories of the modules that `terraform init` has installed, by module call name."""
        with suppress(CommandError, ValueError, LookupError, TypeError, RecursionError):
            manifest = json.loads(read_bytes(self.path / ".terraform/modules/modules.json", self._inputs))
            return {one["Key"]: self.path / one["Dir"] for one in manifest["Modules"]}
        return {}


class VariableFile:
    """A .tfvars or .tfvars.json file."""

    def __init__(self, path: Path, inputs: Inputs) -> None:
        # Expressions, or the values of a JSON file.
        self.values: dict[str, Any] = {}
        self._data = read_bytes(path, inputs)
        self._error: CommandError | None = None
        try:
            text = text_of(self._data, path)
            self.values = mapping(decoded(text)) if path.suffix == ".json" else parse(text, str(path)).arguments
        except CommandError as error:
            self._error = error
            inputs.warn(f"{error}; the file was skipped")
        except (ValueError, TypeError, ArithmeticError, RecursionError) as error:
            raise refusal(f"{path}:{getattr(error, 'lineno', 1)}", f"expected a JSON object: {error}") from error

    def sets(self, name: str) -> bool:
        """Whether the file sets a variable. Raises Unknown if the file cannot be parsed but mentions the name."""
        if self._error and name.encode() in self._data:
            raise recast(self._error, Unknown)
        return name in self.values
