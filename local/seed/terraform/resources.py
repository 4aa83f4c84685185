"""Finds the tables and items in the Terraform files of a seed, and in the modules that they call."""

import json
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from dynamo.requests.throughput import PAY_PER_REQUEST
from local.base.errors import CommandError
from local.seed.definitions import NOT_APPLIED, Definition
from local.seed.files import SeedFile
from local.seed.inputs import Inputs
from local.seed.nodes import Node, Number, refusal
from local.seed.terraform import values
from local.seed.terraform.directories import Directory, VariableFile, is_override
from local.seed.terraform.expressions import Scope, Steps, located
from local.seed.terraform.modules import TABLE, TABLE_MODULE, Instance, Module, Root, local_source
from local.seed.terraform.syntax import Block, Invalid, Part, Unknown
from local.seed.terraform.tables import IGNORED, MODULE_INPUTS, MODULE_OWN, SKIPPED, read_table
from topology.settings.yaml_lines import Path as ValuePath

_ITEM: Final = "aws_dynamodb_table_item"
_OWN_BLOCKS: Final = "a seed reads only a table's own {} blocks"
# Resources that add a part to a table, each with the reason why it is skipped.
_SEPARATE_PARTS: Final = {
    "aws_dynamodb_contributor_insights": NOT_APPLIED,
    "aws_dynamodb_global_secondary_index": _OWN_BLOCKS.format("global_secondary_index"),
    "aws_dynamodb_global_table": _OWN_BLOCKS.format("replica"),
    "aws_dynamodb_kinesis_streaming_destination": NOT_APPLIED,
    "aws_dynamodb_resource_policy": NOT_APPLIED,
    "aws_dynamodb_table_replica": _OWN_BLOCKS.format("replica"),
    "aws_dynamodb_tag": NOT_APPLIED,
    "aws_dynamodb_vector_index": "to seed a vector index, define its table in a CreateTable request or a template",
}
_TABLE_SOURCE: Final = re.compile(r"dynamo(?:db)?(?:[-_]tables?)?(?![\w-])", re.IGNORECASE)
_TABLE_BLOCK: Final = re.compile(rb'aws_dynamodb_table["\s]')


def read_terraform(files: Sequence[SeedFile], inputs: Inputs, tables_max: int) -> list[Definition]:
    """Return the tables that the .tf files in `files` define, using its .tfvars files. Raises CommandError."""
    by_directory: dict[Path, list[SeedFile]] = {}
    for file in files:
        if ".tfvars" not in file.path.name:
            by_directory.setdefault(file.path.parent, []).append(file)
    given = [VariableFile(file.path, inputs) for file in files if ".tfvars" in file.path.name]
    directories = [Directory(path, inputs, {file.path for file in some}) for path, some in by_directory.items()]
    called = {path for directory in directories for path in _called_by(directory)}
    finder, steps = _Finder(inputs, tables_max), Steps()
    for directory in directories:
        own = by_directory[directory.path]
        inputs.reach(directory.path)
        inputs.declare(
            ["terraform.workspace", *(one.words[-1] for one in directory.blocks if one.words[0] == "variable")]
        )
        if own[0].directories and os.path.abspath(directory.path) in called:
            continue
        # The directories from the file's own up to the one that was given.
        around = list(own[0].path.parents)[: len(own[0].directories)]
        if any(path in by_directory for path in around[1:]):
            if any(block.words[:2] == ("resource", TABLE) for block in directory.blocks):
                inputs.warn(f"{directory.path}: skipped, because no module calls it; to read it, name it as a seed")
            continue
        for file in own:
            if file.path in directory.broken and not file.directories:
                raise directory.broken[file.path][1]
        variable_files = [*(VariableFile(path, inputs) for path in directory.variable_files()), *given]
        root = Root(directory, variable_files, inputs, steps, around)
        finder.add(Module(root, directory), {str(file) for file in own})
    if not finder.tables and not any(file.directories for file in files):
        reason = f"the file defines no {TABLE}, or only ones that are disabled or whose count is 0"
        raise refusal(str(files[0]), reason, "specify the module's directory, or the file that defines the tables")
    return finder.definitions()


def _called_by(directory: Directory) -> Iterator[str]:
    """Yield the absolute paths of the local modules that `directory` calls.

    A module that contains `directory` is left out, as when a module's own example calls it.
    """
    for block in directory.blocks:
        path = local_source(directory, block) if block.words[0] == "module" else None
        if path and not Path(os.path.abspath(directory.path)).is_relative_to(os.path.abspath(path)):
            yield os.path.abspath(path)


class _Finder:
    def __init__(self, inputs: Inputs, tables_max: int) -> None:
        self._tables_max = tables_max
        self.tables: list[Definition] = []
        self._inputs = inputs
        self._items: list[tuple[str, Node]] = []

    def add(self, module: Module, files: set[str] | None = None) -> None:
        """Add the tables and items of a module. If `files` is given, only those files are read."""
        for path, (data, error) in module.directory.broken.items():
            if files is None or str(path) in files or is_override(path) or ".tofu" in path.suffixes:
                if _TABLE_BLOCK.search(data):
                    raise error
                self._inputs.warn(f"{error}; the file was skipped")
        for block in module.directory.blocks:
            if files is not None and block.part.file not in files:
                continue
            if block.words[:2] == ("resource", TABLE):
                for instance in module.instances(block).values():
                    self._add_table(instance, _Arguments(instance).of_resource())
            elif block.words[:2] == ("resource", _ITEM):
                try:
                    self._items += map(_item, module.instances(block).values())
                except Unknown as error:
                    self._inputs.warn(f"{error}; {module.prefix}{'.'.join(block.words[1:])} was skipped")
            elif block.words[0] == "resource" and (reason := _SEPARATE_PARTS.get("".join(block.words[1:2]))):
                place, address = f"{block.part.file}:{block.part.line}", ".".join(block.words[1:])
                self._inputs.warn(f"{place}: {address} was skipped; {reason}")
            elif block.words[0] == "module":
                self._add_call(module, block)

    def _add_call(self, module: Module, block: Block) -> None:
        source = block.literal("source")
        if source.endswith(TABLE_MODULE) and not module.source_of(block):
            for instance in module.instances(block).values():
                with located(block.part, "create_table"):
                    is_created = values.flag(
                        True if values.is_null(create := instance.argument("create_table")) else create
                    )
                if is_created:
                    self._add_table(instance, _Arguments(instance).of_table_module())
            return
        try:
            instances = list(module.instances(block).values())
        except Unknown as error:
            # An unknown `count` or `for_each` is an error only if the module has tables or items.
            trial = _Finder(self._inputs, self._tables_max)
            trial._add_instance(Instance(module, block, {"count": error, "each": error}))
            if trial.tables or trial._items:
                raise
        else:
            for instance in instances:
                self._add_instance(instance)

    def _add_instance(self, call: Instance) -> None:
        block = call.block
        if call.called:
            call.module.root.steps.take(block.part, call.called.directory.blocks)
            self.add(call.called)
            return
        reason, hint = call.why_unreadable()
        if _TABLE_SOURCE.search(block.literal("source")) or "hash_key" in block.arguments:
            raise block.part.error(CommandError, f"{reason}, so its tables are unknown", hint)
        self._inputs.warn(str(block.part.error(CommandError, f"{reason}; if it has tables, {hint}")))

    def _add_table(self, instance: Instance, arguments: Node) -> None:
        def home(others: set[str]) -> str:
            provider = instance.module.provider()
            if self._inputs.region() in others and provider:
                with suppress(Unknown, Invalid, ValueError):
                    return values.text(provider.argument("region"))
            return self._inputs.region()

        if len(self.tables) >= self._tables_max:
            raise instance.block.part.error(CommandError, f"a seed can have at most {self._tables_max} tables")
        alias = instance.key if isinstance(instance.key, str) else instance.block.words[-1]
        self.tables.append(replace(read_table(arguments, home), alias=alias))

    def definitions(self) -> list[Definition]:
        """Attach the items to their tables, and return the tables."""
        by_name = {one.table.name: one for one in self.tables}
        for name, item in self._items:
            if name in by_name:
                by_name[name].items.append(item)
            else:
                self._inputs.warn(
                    f"{item.where}: skipped an item, because Terraform does not define the table {name!r}"
                )
        return self.tables


def _item(instance: Instance) -> tuple[str, Node]:
    place = instance.block.arguments.get("item", instance.block.part)
    with located(place, instance.address):
        item = json.loads(values.text(instance.argument("item")), parse_int=Number, parse_float=Number)
        return values.text(instance.argument("table_name")), Node(item, place.file, lambda _: place.line)


class _Arguments:
    """Evaluates one table's arguments to text, and records their lines. Nested blocks become lists of objects."""

    def __init__(self, instance: Instance) -> None:
        self._instance = instance
        self._evaluator = instance.module.evaluator
        self._places: dict[ValuePath, Part] = {(): instance.block.part}

    def of_resource(self) -> Node:
        return self._node(self._body(self._instance.block, self._instance.scope, ()))

    def of_table_module(self) -> Node:
        members: dict[str, Any] = {"billing_mode": PAY_PER_REQUEST}
        for name, part in self._instance.block.arguments.items():
            if name in MODULE_INPUTS and name != "tags":
                *outer, key = path = MODULE_INPUTS[name]
                self._places[path] = part
                (members.setdefault(outer[0], {}) if outer else members)[key] = self._instance.argument(name)
            elif name not in MODULE_OWN and name != "tags":
                self._skip(name, part, part.text)
        return self._node(members, {"Name": members.get("name")})

    def _skip(self, name: str, place: Part, value: object) -> None:
        """Warn about a setting that is not applied, unless its value or source text shows that it is off."""
        if not values.is_null(value) and value not in (False, "false", "null"):
            self._instance.module.root.inputs.warn(f"{place.file}:{place.line}: {name} was skipped; {NOT_APPLIED}")

    def _node(self, members: dict[str, Any], own_tags: dict[str, Any] | None = None) -> Node:
        def line_of(path: ValuePath) -> int:
            return next(
                self._places[path[1:end]] for end in range(len(path), 0, -1) if path[1:end] in self._places
            ).line

        block = self._instance.block
        for replica in replicas if isinstance(replicas := members.get("replica"), list) else [replicas]:
            for name, value in replica.items() if isinstance(replica, dict) else ():
                if name not in ("region_name", "consistency_mode"):
                    self._skip(name, self._places["replica",], value)
        tags: dict[str, str] = {}
        if provider := self._instance.module.provider():
            for defaults in (one for one in provider.block.blocks if one.words == ("default_tags",)):
                tags |= _tags(replace(provider, block=defaults))
        with located(block.part, self._instance.address):
            self._instance.module.root.steps.take(block.part, members)
            members = _as_text(members | {"tags": tags | _tags(self._instance) | (own_tags or {})})
        return Node(members, block.part.file, line_of, (self._instance.address,))

    def _body(self, block: Block, scope: Scope, path: ValuePath) -> dict[str, Any]:
        members: dict[str, Any] = {}
        for name, part in block.arguments.items():
            if name in SKIPPED:
                self._skip(name, part, part.text)
            elif name not in IGNORED and name != "tags":
                self._places[(*path, name)] = part
                members[name] = self._evaluator.value(part, scope)
        for inner in block.blocks:
            if (name := inner.words[-1]) in SKIPPED:
                self._skip(name, inner.part, inner.literal("enabled"))
            elif name not in IGNORED and name != "tags":
                if name in block.arguments:
                    raise inner.part.error(Invalid, f"{name} is both an argument and a block")
                self._places.setdefault((*path, name), inner.part)
                for content, own_scope in self._expanded(inner, scope):
                    own_path = (*path, name, len(members.setdefault(name, [])))
                    self._instance.module.root.steps.take(content.part)
                    self._places[own_path] = content.part
                    members[name].append(self._body(content, own_scope, own_path))
        return members

    def _expanded(self, block: Block, scope: Scope) -> Iterator[tuple[Block, Scope]]:
        if block.words[0] != "dynamic":
            yield block, scope
            return
        if "for_each" not in block.arguments or [one.words for one in block.blocks] != [("content",)]:
            raise block.part.error(Invalid, "a dynamic block needs for_each and one content block")
        with located(block.arguments["for_each"], "for_each"):
            pairs = values.pairs(self._evaluator.value(block.arguments["for_each"], scope))
        for key, one in pairs:
            yield block.blocks[0], {**scope, block.literal("iterator") or block.words[-1]: {"key": key, "value": one}}


@contextmanager
def _skipping(instance: Instance, subject: str) -> Iterator[None]:
    try:
        with located(instance.block.part, "tags"):
            yield
    except (Unknown, Invalid) as error:
        instance.module.root.inputs.warn(f"{error}; {subject} skipped")


def _tags(instance: Instance) -> dict[str, str]:
    """Return the tags that can be evaluated. Any other tag is skipped instead of failing the table."""
    tags: dict[str, str] = {}
    evaluate = instance.module.evaluator.element
    with _skipping(instance, "the tags were"):
        # Terraform 0.11 also accepted a block.
        old = [pair for one in instance.block.blocks if one.words == ("tags",) for pair in one.arguments.items()]
        given = {key: evaluate(part, instance.scope) for key, part in old} or instance.argument("tags")
        for key, value in values.mapping({} if values.is_null(given) else given).items():
            with _skipping(instance, f"the tag {key!r} was"):
                tags |= {} if values.is_null(value) else {key: values.text(value)}
    return tags


def _as_text(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: one if key == "tags" else _as_text(one) for key, one in value.items() if key not in IGNORED}
    if isinstance(value, list):
        return list(map(_as_text, value))
    return None if values.is_null(value) else value if isinstance(value, bool) else values.text(value)
