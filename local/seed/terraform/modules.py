"""Resolves the names in a Terraform module: variables, locals, resources, data sources and other modules.

A name is evaluated when it is first used. A value that exists only after `terraform apply` is never guessed.
"""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

from dynamo.arns import own_account, table_arn
from local.base.errors import CommandError
from local.seed.inputs import Inputs, parameter_hint
from local.seed.nodes import recast
from local.seed.terraform import values
from local.seed.terraform.directories import Directory, VariableFile, read_bytes, text_of
from local.seed.terraform.expressions import Evaluator, Scope, Steps, located
from local.seed.terraform.syntax import Block, Invalid, Part, Unknown, parse
from local.seed.terraform.types import convert, type_of
from local.seed.terraform.values import Lazy, is_null, known
from runtime.spelling import did_you_mean

MODULE_DEPTH_MAX: Final = 20
TABLE: Final = "aws_dynamodb_table"
TABLE_MODULE: Final = "terraform-aws-modules/dynamodb-table/aws"
_IN_PROGRESS: Final = object()


@dataclass(frozen=True)
class Root:
    """What a root module shares with the modules that it calls."""

    directory: Directory
    variable_files: Sequence[VariableFile]
    inputs: Inputs
    steps: Steps
    # Terraform's `file` function may read only below these directories and the called modules' directories.
    seed_directories: Sequence[Path]
    called: dict[Path, Directory] = field(default_factory=dict)

    @cached_property
    def installed(self) -> dict[str, Path]:
        return self.directory.installed_modules()


class Module:
    """One instance of a module. Every method raises CommandError."""

    def __init__(self, root: Root, directory: Directory, call: Instance | None = None) -> None:
        self.root = root
        self.directory = directory
        self.evaluator = Evaluator(Lazy(self._name), self._read_file, root.steps)
        self.evaluator.declared = {
            f"var.{words[-1]}": block.arguments["type"]
            for words, block in directory.by_words.items()
            if words[0] == "variable" and "type" in block.arguments
        }
        self.prefix = f"{call.address}." if call else ""
        self.call_names: tuple[str, ...] = (*call.module.call_names, call.block.words[-1]) if call else ()
        self._call = call
        self._results: dict[str, Any] = {}

    def once(self, name: str, place: Part, compute: Callable[[], Any]) -> Any:
        """Call `compute` once and cache the result. Errors become Unknown, so that `try` cannot hide them."""
        if name not in self._results:
            self._results[name] = _IN_PROGRESS
            try:
                with located(place, name):
                    self._results[name] = compute()
            except (Unknown, Invalid) as error:
                self._results[name] = recast(error, Unknown)
        if self._results[name] is _IN_PROGRESS:
            raise place.error(Unknown, f"{name} refers to itself")
        return known(self._results[name])

    def _name(self, name: str, place: Part) -> Any:
        if name in ("var", "local"):
            get = self._variable if name == "var" else self._local
            return Lazy(lambda key, place: self.once(f"{name}.{key}", place, partial(get, key, place)))
        if name == "data":
            return Lazy(lambda kind, _: Lazy(partial(self._reference, ("data", kind))))
        if name == "path":
            home, cwd = self.root.directory.path, place.error(Unknown, "path.cwd is unknown in an uploaded seed")
            paths = {"root": ".", "module": os.path.relpath(self.directory.path, home)}
            return paths | {"cwd": cwd if self.root.inputs.is_upload else os.path.abspath(home)}
        if name in ("terraform", "tofu"):
            return {"workspace": self.root.inputs.parameter("terraform.workspace") or self.root.directory.workspace()}
        if name != "module" and "_" not in name:
            raise place.error(Unknown, f"{name} is not defined here")
        return Lazy(partial(self._reference, ("module",) if name == "module" else ("resource", name)))

    def _local(self, name: str, place: Part) -> Any:
        if name not in self.directory.locals:
            self.directory.check_broken_files(name)
            raise place.error(Unknown, f"local.{name} is not defined{did_you_mean(name, self.directory.locals)}")
        return self.evaluator.value(self.directory.locals[name], {})

    def _variable(self, name: str, place: Part) -> Any:
        if (block := self.directory.by_words.get(("variable", name))) is None:
            self.directory.check_broken_files(name)
        declared = block.arguments if block else {}
        given = self._given(name, block)
        if not given or (is_null(given[0]) and block and block.literal("nullable") == "false"):
            if "default" not in declared:
                reason = f"the variable {name!r} {'has no value' if block else 'is not declared'}"
                hint = f"set it in {self._call.address}" if self._call else parameter_hint(name)
                raise (block.part if block else place).error(Unknown, reason, hint)
            given = [self.evaluator.value(declared["default"], {})]
        if "type" not in declared:
            return given[0]
        with located(declared["type"], f"the variable {name!r}"):
            return convert(self.root.steps.take(place, given[0]), self.evaluator.constraint(declared["type"]))

    def _given(self, name: str, block: Block | None) -> list[Any]:
        """Return [value] if the module call, a parameter, a file or the environment sets a variable, else []."""
        if self._call:
            return [self._call.argument(name)] if name in self._call.block.arguments else []
        if (text := self.root.inputs.parameter(name)) is None:
            for file in reversed(self.root.variable_files):
                if file.sets(name):
                    value = file.values[name]
                    return [self.evaluator.value(value, {}) if isinstance(value, Part) else value]
        origin = f"TF_VAR_{name}" if text is None else f"--seed-parameter {name}"
        if text is None and (text := self.root.inputs.variable(origin)) is None:
            return []
        is_text = not block or block.literal("type") in ("", "string", "number", "bool")
        return [text if is_text else self.parsed(text, origin)]

    def parsed(self, text: str, origin: str) -> Any:
        """Evaluate the text of a parameter or environment variable as an HCL expression."""
        return self.evaluator.value(parse(f"value = {text}", origin).arguments["value"], {})

    def _reference(self, words: tuple[str, ...], name: str, place: Part) -> Any:
        if (block := self.directory.by_words.get((*words, name))) is None:
            self.directory.check_broken_files(name)
            raise place.error(Unknown, f"{_address((*words, name))} is not defined")
        objects = {key: Lazy(instance.attribute) for key, instance in self.instances(block).items()}
        self.root.steps.take(place, objects)
        if "for_each" in block.arguments:
            return objects
        return list(objects.values()) if "count" in block.arguments else objects.get(None)

    def instances(self, block: Block) -> dict[Any, Instance]:
        """The instances of a resource or module call, by their keys."""
        name = f"{_address(block.words)} ({block.part.file}:{block.part.line})"
        instances: dict[Any, Instance] = self.once(name, block.part, partial(self._instances, block))
        return instances

    def _instances(self, block: Block) -> dict[Any, Instance]:
        scopes: dict[Any, Scope] = {None: {}}
        if count := block.arguments.get("count"):
            with located(count, "count"):
                if (total := values.whole(self.evaluator.value(count, {}))) < 0:
                    raise ValueError(f"expected 0 or more, got {total}")
            scopes = {at: self.root.steps.take(count, {"count": {"index": Decimal(at)}}) for at in range(total)}
        elif each := block.arguments.get("for_each"):
            with located(each, "for_each"):
                members = self.evaluator.value(each, {})
                if not isinstance(members, dict):
                    is_set = isinstance(members, values.Set) or isinstance(type_of(members), Exception)
                    if not is_set or not all(isinstance(known(one), str) for one in values.sequence(members)):
                        raise ValueError("expected a map or a set of strings")
                    members = {values.text(one): one for one in members}
            scopes = {key: {"each": {"key": key, "value": one}} for key, one in values.pairs(members)}
        for inner in block.blocks:
            if inner.words == ("lifecycle",) and (enabled := inner.arguments.get("enabled")):
                with located(enabled, "enabled"):
                    if None not in scopes:
                        raise ValueError("it cannot be combined with count or for_each")
                    scopes = scopes if values.flag(self.evaluator.value(enabled, {})) else {}
        return {key: Instance(self, block, scope, key) for key, scope in scopes.items()}

    def source_of(self, call: Block) -> Directory | None:
        """Return the directory of a called module, or None if the module is not on this machine."""
        path = local_source(self.directory, call) or self.root.installed.get(
            ".".join((*self.call_names, call.words[-1]))
        )
        if path is None or not self.root.inputs.reach(path):
            return None
        if len(self.call_names) >= MODULE_DEPTH_MAX:
            raise call.part.error(CommandError, f"modules can be nested at most {MODULE_DEPTH_MAX} deep")
        if path not in self.root.called:
            self.root.called[path] = Directory(path, self.root.inputs)
        return self.root.called[path]

    def provider(self) -> Instance | None:
        """The default configuration of the AWS provider."""
        if block := self.directory.by_words.get(("provider", "aws", "")):
            return Instance(self, block, {})
        return self._call.module.provider() if self._call else None

    def _read_file(self, name: str) -> str:
        path = self.root.directory.path / name
        homes = (self.root.directory.path, self.directory.path, *self.root.seed_directories)
        if not any(Path(os.path.realpath(path)).is_relative_to(os.path.realpath(home)) for home in homes):
            raise NotImplementedError(f"{name} is outside the directories of the module and the seed")
        try:
            self.root.inputs.included_files.add(Path(os.path.abspath(path)))
            return text_of(read_bytes(path, self.root.inputs), path)
        except CommandError as error:
            raise NotImplementedError(str(error)) from error


def local_source(directory: Directory, call: Block) -> Path | None:
    """Return the directory of a called module if its `source` is a relative path, and otherwise None."""
    source = call.literal("source")
    return Path(os.path.normpath(directory.path / source)) if source.startswith(("./", "../")) else None


def _address(words: tuple[str, ...]) -> str:
    return ".".join(words).removeprefix("resource.")


@dataclass(frozen=True)
class Instance:
    """One instance of a resource, data source or module call. Every method raises CommandError."""

    module: Module
    block: Block
    scope: Scope
    key: int | str | None = None

    @cached_property
    def address(self) -> str:
        """The instance's address, as Terraform prints it."""
        index = "" if self.key is None else f'["{self.key}"]' if isinstance(self.key, str) else f"[{self.key}]"
        return f"{self.module.prefix}{_address(self.block.words)}{index}"

    @cached_property
    def called(self) -> Module | None:
        """The module that this instance calls, if it can be read."""
        directory = self.module.source_of(self.block) if self.block.words[0] == "module" else None
        return Module(self.module.root, directory, self) if directory else None

    def why_unreadable(self) -> tuple[str, str]:
        """The reason and the hint for a module call whose module is not on this machine."""
        if local_source(self.module.directory, self.block):
            return f"the module {self.block.literal('source')!r} is missing", "add its directory to the seed"
        return f"the module {self.block.literal('source')!r} is not installed", "run `terraform init`"

    def argument(self, name: str) -> Any:
        """The value of an argument; None if it is not set."""
        part = self.block.arguments.get(name)
        return self.module.evaluator.value(part, self.scope) if part else None

    def attribute(self, name: str, place: Part) -> Any:
        """Return an attribute as other blocks see it. A seed parameter can supply the value."""
        return self.module.once(f"{self.address}.{name}", place, partial(self._attribute, name, place))

    def _attribute(self, name: str, place: Part) -> Any:
        address, inputs, kind = f"{self.address}.{name}", self.module.root.inputs, self.block.words[:2]
        if (text := inputs.parameter(address)) is not None:
            return self.module.parsed(text, f"--seed-parameter {address}") if text.startswith(("{", "[")) else text
        if self.called:
            if output := self.called.directory.by_words.get(("output", name)):
                return Instance(self.called, output, {}).argument("value")
            self.called.directory.check_broken_files(name)
            raise ValueError("the module has no such output")
        if kind[0] != "module" and not is_null(value := self.argument(name)):
            return value
        if kind == ("resource", TABLE) or self.block.literal("source").endswith(TABLE_MODULE):
            if (short := name.removeprefix("dynamodb_table_")) in ("id", "arn"):
                table = values.text(self.argument("name"))
                return table if short == "id" else table_arn(inputs.region(), table)
            if name == "range_key":
                return None
        if kind == ("data", "aws_region") and name in ("name", "id", "region") and not self.block.arguments:
            return inputs.region()
        if kind == ("data", "aws_caller_identity") and name in ("account_id", "id"):
            return own_account()
        if kind == ("data", "aws_partition") and name in ("partition", "id"):
            return "aws"
        if kind[0] == "module":
            reason, hint = self.why_unreadable()
            raise place.error(Unknown, f"cannot evaluate {address}: {reason}", f"{hint}, or {parameter_hint(address)}")
        raise place.error(Unknown, f"cannot evaluate {address} without running Terraform", parameter_hint(address))
