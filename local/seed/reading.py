"""Reads and validates the files of a seed, before any process starts. Blocking.

Tables are read first and items second, so the order of the files does not matter.
"""

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

from local.base.errors import CommandError
from local.security.credentials import DEFAULT_REGION
from local.seed.definitions import NOT_APPLIED, Definition, is_table, read_table
from local.seed.files import (
    YAML_BYTES_MAX,
    SeedFile,
    Syntax,
    find_files,
    json_records,
    opened,
    refusal_of,
    syntax_of,
    yaml_document,
    yaml_records,
)
from local.seed.inputs import Inputs
from local.seed.items import Budget, TableItems
from local.seed.jest import is_jest_config, read_jest_config
from local.seed.model import Seed
from local.seed.nodes import Node, refusal
from local.seed.references import mentions_service, scan_service
from local.seed.remembered import Source, environment_region
from local.seed.serverless import is_service, read_service
from local.seed.templates import is_template, read_template
from local.seed.workbench import is_model, read_model
from runtime.spelling import did_you_mean
from services.imports.entries import InputFault
from services.imports.files import FileReader
from topology.settings.yaml_lines import render_path

TABLES_MAX: Final = 2500
_DEFINITIONS: Final = (
    "a CreateTable request, a CloudFormation or SAM template, a serverless.yml, a Terraform file, "
    "a NoSQL Workbench model, or the configuration of jest-dynamodb or jest-dynalite as JSON"
)
_TERRAFORM_ENDINGS: Final = (".tf", ".tf.json", ".tfvars", ".tfvars.json")
_TERRAFORM_TABLE: Final = re.compile(rb'resource\s+"?aws_dynamodb_table\b|\bmodule\s+"')
_SCAN_MEMBERS: Final = {"Items", "Count", "ScannedCount", "LastEvaluatedKey", "NextToken"}
_RESPONSE_MEMBERS: Final = {"ConsumedCapacity", "ResponseMetadata", "$metadata"}
_WRITE_REQUESTS: Final = ({"PutRequest"}, {"DeleteRequest"})


def read_seed(
    paths: Sequence[Path],
    region: str = "",
    parameters: Mapping[str, str] | None = None,
    *,
    environment: Mapping[str, str] = os.environ,
    upload: Path | None = None,
    budget: Budget | None = None,
) -> Seed:
    """Read and validate the seed in `paths`. Raises CommandError with the file, line and cause.

    `region` is the value of AWS::Region in templates, by default the environment's region. For `upload`, see `Inputs`.
    """
    inputs = Inputs(region or environment_region(environment) or DEFAULT_REGION, parameters or {}, environment, upload)
    reader = _SeedReader(inputs, budget or Budget())
    reader.read(find_files(paths))
    if paths and not reader.tables:
        raise refusal(str(paths[0]), "; ".join(["the seed defines no table", *inputs.warnings]), f"add {_DEFINITIONS}")
    inputs.check_parameters()
    return Seed(
        tuple(table.table() for table in reader.tables.values()),
        tuple(path.absolute() for path in paths),
        region=inputs.used_region,
        parameters=dict(parameters or {}),
        upload=upload,
        variables=inputs.used_variables,
        unset_variables=tuple(sorted(inputs.unset_variables)),
        references=inputs.used_files,
        warnings=tuple(inputs.warnings),
    )


def read_source(source: Source) -> Seed:
    """Read the seed that `source` describes. Raises CommandError."""
    environment = {**os.environ, **source.variables}
    return read_seed(source.paths, source.region, source.parameters, environment=environment, upload=source.upload)


class _SeedReader:
    def __init__(self, inputs: Inputs, budget: Budget) -> None:
        self.tables: dict[str, TableItems] = {}
        self._inputs = inputs
        self._budget = budget
        self._default: TableItems | None = None

    def read(self, files: Sequence[SeedFile]) -> None:
        """Add the tables of all files, and then their items."""
        others, matched = self._read_services(files)
        terraform = [file for file in others if _is_terraform(file)]
        others = [file for file in others if not _is_terraform(file)]
        # The directory of a Terraform module also has files that are no part of the seed, such as policies.
        homes = {file.path.parent for file in terraform if file.directories and file.path.suffix == ".tf"}
        beside = [file for file in others if _is_below(file, homes) and not _has_tables(file)]
        item_files = [file for file in others if file not in beside and not self._read_tables(file)]
        # If the other files already form a valid seed, skip the Terraform files in the same directory.
        is_complete = bool(terraform and self.tables) and self._accepts(beside)
        needed = self._without_mixed_directories(terraform, files) if is_complete else terraform
        if self._read_terraform(needed) and needed == terraform:
            beside = self._item_files_among(beside)
        self._read_item_files([*item_files, *beside, *filter(self._named_table, matched)])

    def _read_services(self, files: Sequence[SeedFile]) -> tuple[list[SeedFile], list[SeedFile]]:
        """Add the tables of Serverless Framework services. Returns two lists of the remaining files.

        The first list has the files that no service refers to. The second has the JSON files that match a service's
        path only through a variable, and so may still be item files.
        """
        mentioned: dict[Path, bool] = {}
        services = [file for file in files if _is_service_file(file)]
        for file in services:
            mentioned |= scan_service(file.path, self._inputs)
        for file in services:
            # Skip a file that another service includes, because shared settings may also have the key `service`.
            if file.path.name.startswith("serverless.") or not (file.directories and _absolute(file) in mentioned):
                self._add_tables(file, yaml_records(file, _is_lazy))
        mentioned |= dict.fromkeys(self._inputs.included_files, True)
        others = [file for file in files if file not in services]
        helpers = {file for file in others if file.directories and _absolute(file) in mentioned}
        matched = [file for file in sorted(helpers) if file.path.suffix == ".json" and not mentioned[_absolute(file)]]
        return [file for file in others if file not in helpers], matched

    def _without_mixed_directories(self, terraform: list[SeedFile], files: Sequence[SeedFile]) -> list[SeedFile]:
        """Drop the Terraform files of each directory that the user named as a seed, if it has other seed files too."""
        mixed = {_given_path(file) for file in files if file.directories and not _is_terraform(file)}
        skipped = [file for file in terraform if file.directories and _given_path(file) in mixed]
        for file in filter(_may_define_tables, skipped):
            self._inputs.warn(f"{file}: skipped, because other files define the tables; to read it, name it as a seed")
        return [file for file in terraform if file not in skipped]

    def _read_terraform(self, files: list[SeedFile]) -> bool:
        """Add the tables of Terraform modules. Returns whether there are any."""
        # A .tfvars file applies to every module only if the user gave its path explicitly.
        if not (files := [file for file in files if not (file.directories and ".tfvars" in file.path.name)]):
            return False
        from local.seed.terraform.resources import read_terraform

        definitions = read_terraform(files, self._inputs, TABLES_MAX)
        for definition in definitions:
            self._add_table(definition)
        return bool(definitions)

    def _item_files_among(self, files: list[SeedFile]) -> list[SeedFile]:
        """Return the files that are named after a table. Warn about other files that no module has read."""
        files = [file for file in files if _absolute(file) not in self._inputs.included_files]
        named = [
            one for one in files if one.path.suffix not in (".yaml", ".yml") and self._named_table(SeedFile(one.path))
        ]
        if skipped := [str(file) for file in files if file not in named]:
            more = f" and {len(skipped) - 3} more" if len(skipped) > 3 else ""
            self._inputs.warn(f"skipped {', '.join(skipped[:3])}{more}: not an item file with the name of a table")
        return named

    def _accepts(self, files: list[SeedFile]) -> bool:
        """Whether each file is named after a table that has been read, or holds valid items for such a table."""
        trial = _SeedReader(self._inputs, Budget())
        trial.tables = {name: TableItems(table.definition, trial._budget) for name, table in self.tables.items()}
        with suppress(CommandError):
            trial._read_item_files([file for file in files if not self._named_table(file)])
            return True
        return False

    def _read_tables(self, file: SeedFile) -> bool:
        """Add the tables of a file. Returns false if it is a file of items instead."""
        syntax = syntax_of(file)
        if syntax is Syntax.YAML:
            self._add_tables(file, yaml_records(file, _is_lazy))
            return True
        if syntax is not Syntax.JSON:
            return False
        with closing(json_records(file, is_template)) as records:
            first = next(records, None)
            if first is None or not _is_definition(first.value):
                return False
            self._add_tables(file, [first])
            self._add_tables(file, records)
        return True

    def _add_tables(self, file: SeedFile, records: Iterable[Node]) -> None:
        for record in records:
            definitions = list(self._definitions(record, file))
            # A file without tables is an error only if given explicitly. A directory may hold other stacks' templates.
            if not definitions and not file.directories:
                raise record.refuse("the file defines no table, or only tables whose conditions are false")
            for definition in definitions:
                self._add_table(definition)

    def _definitions(self, record: Node, file: SeedFile) -> Iterable[Definition]:
        members = record.value if isinstance(record.value, dict) else {}
        if is_template(members):
            return read_template(record, self._inputs)
        if is_model(members):
            return read_model(record)
        if is_table(members):
            return [read_table(record)]
        # YAML is read as text, which would turn the numbers in the items into strings.
        if is_jest_config(members) and syntax_of(file) is Syntax.JSON:
            return read_jest_config(record, self._inputs)
        if is_service(members):
            return read_service(record, self._inputs)
        raise record.refuse(f"expected {_DEFINITIONS}", "put items in a JSON or CSV file of their own")

    def _add_table(self, definition: Definition) -> None:
        name, origin = definition.table.name, definition.table.origin
        if name in self.tables:
            raise refusal(origin, f"table {name!r} is already defined at {self.tables[name].definition.table.origin}")
        if len(self.tables) >= TABLES_MAX:
            raise refusal(origin, f"a seed can have at most {TABLES_MAX} tables")
        self.tables[name] = TableItems(definition, self._budget)
        for setting in definition.skipped:
            self._inputs.warn(f"{setting.where}: {render_path(setting.path)} was skipped; {NOT_APPLIED}")
        for item in definition.items:
            self._add_defined_item(name, item)
        try:
            for path in definition.item_files:
                for item in chain.from_iterable(map(_items_in, json_records(SeedFile(path)))):
                    self._add_defined_item(name, item)
        except CommandError as error:
            hint = "fix the file, or select categories with --seed-parameter seed=NAME, or none with seed="
            raise CommandError(str(error), hint=hint, exit_code=error.exit_code) from error

    def _add_defined_item(self, table: str, item: Node) -> None:
        self.tables[table].add_json(item)
        # This is how JavaScript saves binary data as JSON. Some tools convert it back, and others do not.
        if any(isinstance(value, dict) and value.get("type") == "Buffer" for value in item.value.values()):
            self._inputs.warn(f"{item.file}: a Buffer is stored as a map; for binary data, use DynamoDB JSON")

    def _read_item_files(self, files: Sequence[SeedFile]) -> None:
        # A single table takes all item files, unless some file is named after it. Then other names are mistakes.
        if len(self.tables) == 1 and not any(map(self._named_table, files)):
            (self._default,) = self.tables.values()
        for file in files:
            self._read_items(file)

    def _read_items(self, file: SeedFile) -> None:
        syntax = syntax_of(file)
        if syntax is Syntax.EMPTY:
            # The export of an empty table is an empty file.
            if self._named_table(file) is None:
                raise refusal(f"{file}:1", "the file is empty", "remove the file, or add tables or items to it")
        elif syntax is Syntax.CSV:
            self._read_csv(file, self._table_of(file))
        else:
            self._read_json(file)

    def _read_csv(self, file: SeedFile, table: TableItems) -> None:
        title = str(file)
        with opened(file) as content:
            for one in FileReader("CSV", table.rules, table.csv).read(content):
                if isinstance(one, InputFault):
                    raise refusal_of(title, one._replace(reason=f"table {table.definition.table.name!r}: {one.reason}"))
                table.add(one, title, partial("{}:{}".format, title, one.place.line))

    def _read_json(self, file: SeedFile) -> None:
        table = None
        with closing(json_records(file)) as records:
            for record in records:
                if _is_batch(record["RequestItems"].value):
                    self._read_batch(record["RequestItems"])
                elif _is_batch(record.value):
                    self._read_batch(record)
                else:
                    table = table or self._table_of(file)
                    for item in _items_in(record):
                        table.add_json(item)

    def _read_batch(self, batch: Node) -> None:
        for name, requests in batch.members().items():
            if name not in self.tables:
                raise requests.refuse(f"the seed does not define the table {name!r}{did_you_mean(name, self.tables)}")
            for request in requests.elements():
                self.tables[name].add_json(_item_of_request(request))

    def _table_of(self, file: SeedFile) -> TableItems:
        if table := self._named_table(file) or self._default:
            return table
        if not self.tables:
            reason = "the file does not define a table, and the seed has no table that its items could belong to"
            raise refusal(f"{file}:1", reason, f"add {_DEFINITIONS}")
        reason = f"cannot tell which table these items belong to; the seed has {', '.join(self.tables)}"
        example = f"{next(iter(self.tables))}.{file.path.name}"
        raise refusal(f"{file}:1", reason, f"begin the file's name with that of its table, as in {example}")

    def _named_table(self, file: SeedFile) -> TableItems | None:
        """Return the table that the file's name starts with, or else that a parent directory is named after."""
        parts = file.path.name.split(".")
        for name in (*(".".join(parts[:count]) for count in range(len(parts), 0, -1)), *file.directories):
            if name in self.tables:
                return self.tables[name]
            similar = [
                key for key, one in self.tables.items() if name.lower() in (key.lower(), one.definition.alias.lower())
            ]
            if name and len(similar) > 1:
                reason = f"the name {name!r} matches several tables: {', '.join(similar)}"
                raise refusal(f"{file}:1", reason, "use the exact name of the table")
            if name and similar:
                return self.tables[similar[0]]
        return None


def _is_service_file(file: SeedFile) -> bool:
    if not mentions_service(file.path):
        return False
    with suppress(CommandError):
        members = yaml_document(file, _is_lazy).value
        return isinstance(members, dict) and is_service(members) and not is_template(members)
    # The file cannot be parsed. If its name marks it as a service, reading it reports the error.
    return file.path.name.startswith("serverless.y")


def _is_terraform(file: SeedFile) -> bool:
    return file.path.name.endswith(_TERRAFORM_ENDINGS)


def _may_define_tables(file: SeedFile) -> bool:
    with opened(file) as content:
        return _TERRAFORM_TABLE.search(content.read(YAML_BYTES_MAX)) is not None


def _given_path(file: SeedFile) -> Path:
    """Return the directory, as given by the user, in which the file was found."""
    return file.path.parents[len(file.directories) - 1]


def _is_below(file: SeedFile, directories: set[Path]) -> bool:
    return bool(file.directories) and not directories.isdisjoint(file.path.parents)


def _has_tables(file: SeedFile) -> bool:
    """Whether a file can be parsed and begins with a definition."""
    with suppress(CommandError), closing(json_records(file, is_template)) as records:
        first = next(iter(yaml_records(file, _is_lazy)) if syntax_of(file) is Syntax.YAML else records, None)
        return first is not None and isinstance(first.value, dict) and _is_definition(first.value)
    return False


def _is_definition(record: dict[str, Any]) -> bool:
    return is_table(record) or is_template(record) or is_model(record) or is_jest_config(record)


def _is_lazy(record: dict[str, Any]) -> bool:
    """Whether the record is a template or a Serverless service. These are only partly evaluated, so parts may be
    invalid.
    """
    return is_template(record) or is_service(record)


def _absolute(file: SeedFile) -> Path:
    return Path(os.path.abspath(file.path))


def _is_batch(value: Any) -> bool:
    """Whether a value is the RequestItems of BatchWriteItem."""
    if not isinstance(value, dict) or not all(isinstance(requests, list) for requests in value.values()):
        return False
    return any(isinstance(one, dict) and one.keys() in _WRITE_REQUESTS for some in value.values() for one in some)


def _item_of_request(request: Node) -> Node:
    if request.members().keys() != {"PutRequest"}:
        raise request.refuse("expected a PutRequest; a seed can only add items")
    return request["PutRequest"]["Item"]


def _items_in(record: Node) -> Iterator[Node]:
    """Yield the items in a Scan or Query response, export line or write request, or else the record itself."""
    names = record.value.keys() - _RESPONSE_MEMBERS
    if isinstance(record["Items"].value, list) and names <= _SCAN_MEMBERS:
        yield from record["Items"].elements()
    elif names == {"Item"} and isinstance(record["Item"].value, dict):
        yield record["Item"]
    elif names in _WRITE_REQUESTS:
        yield _item_of_request(record)
    else:
        yield record
