"""`trizone import`: write the items of local files into a table.

Invariants: all files are validated completely before the first item is written, so a wrong encoding never causes a
partial import. If several records have the same key, the last one wins.
"""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Final

import typer

from cli.backups.names import check_table_name
from cli.backups.options import print_result
from cli.backups.progress import bar
from cli.console import note
from cli.options import DataOption, JsonOption
from cli.transfer.client import TableClient, key_members
from cli.transfer.inputs import InputFile, find_inputs, read_inputs
from cli.transfer.options import FormatOption, RegionOption, checked_delimiter, checked_encoding
from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.requests.throughput import PAY_PER_REQUEST
from dynamo.requests.vector_indexes import parse_vector_indexes
from local.base.errors import EXIT_USAGE, CommandError
from local.clients.dynamo_client import CONNECTIONS_MAX
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.json_type import Json
from runtime.plurals import counted
from runtime.texts import printable
from services.imports.checks import ItemRules, Put
from services.imports.csv_items import CsvOptions
from services.imports.files import FileReader
from services.imports.text import Encoding
from services.jobs.table_requests import indexes_of

ERRORS_SHOWN_MAX: Final = 20
# Duplicates are detected among this many keys. Tracking more would use too much memory.
KEYS_REMEMBERED_MAX: Final = 1_000_000
# The limit of one BatchWriteItem request.
_REQUEST_ITEMS_MAX: Final = 25
_TYPES: Final = ("S", "N", "B")


@dataclass(slots=True)
class _Counts:
    valid: int = 0
    invalid: int = 0
    repeated: int = 0
    written: int = 0
    errors: list[str] = field(default_factory=list)


def import_files(
    table: Annotated[str, typer.Argument(help="Table to import into.")],
    files: Annotated[list[Path], typer.Argument(metavar="FILE", help="Files or directories; - is standard input.")],
    key: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME[:S|N|B]", help="Create the table with this partition key. Repeat for a sort key."),
    ] = None,
    file_format: FormatOption = None,
    encoding: Annotated[str, typer.Option(help="Encoding of files that are not Unicode, such as cp1252.")] = "",
    delimiter: Annotated[str, typer.Option(help="CSV delimiter (default: detected from the header).")] = "",
    header: Annotated[str, typer.Option(metavar="NAME,...", help="Column names for CSV files without a header.")] = "",
    column: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME:S|N|B", help="Type of a non-key CSV column (default S). Repeatable."),
    ] = None,
    skip_invalid: Annotated[
        bool, typer.Option("--skip-invalid", help="Skip invalid records and import the rest.")
    ] = False,
    region: RegionOption = "",
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Load CSV, DynamoDB JSON or Ion files into a table. Nothing is written if a record is invalid.

    Example: trizone import Stock stock.csv --key id:N --encoding cp1252
    Example: trizone import Orders orders.json.gz more/
    """
    check_table_name(table)
    named = Encoding(checked_encoding(encoding), "--encoding")
    names = [name.strip() for name in header.split(",")] if header else []
    csv = CsvOptions((), _typed("--column", column or (), None), checked_delimiter(delimiter), names)
    keys, counts = _typed("--key", key or (), "S"), _Counts()
    with closing(TableClient(ClusterFolder(data), table, region)) as client, TemporaryDirectory() as scratch:
        description = client.describe(client.table)
        if description is None and not keys:
            raise client.missing("to create it, specify its key with --key NAME, or --key NAME:N for a number")
        reader = _reader(description, keys, csv)._replace(encoding=named)
        inputs = find_inputs(files, file_format, Path(scratch))
        _check(inputs, reader, counts)
        if counts.invalid and not (skip_invalid and counts.valid):
            hint = "correct the input" + (", or add --skip-invalid to import the rest" if counts.valid else "")
            total = counts.invalid + counts.valid
            raise CommandError(f"nothing was imported; invalid records: {counts.invalid:,} of {total:,}", hint=hint)
        if description is None:
            client.create(keys)
        _write(inputs, reader, client, counts)
    _report(table, counts, is_new=description is None, as_json=as_json)


def _typed(option: str, given: Sequence[str], default: str | None) -> dict[str, str]:
    """Parse values such as `id:N` into a mapping from attribute name to type."""
    types = {}
    for one in given:
        name, colon, kind = one.rpartition(":")
        name, kind = (name, kind.upper()) if colon else (one, default or "")
        if not name or kind not in _TYPES or name in types:
            hint = "specify each attribute once, as NAME:S (string), NAME:N (number) or NAME:B (base64 binary)"
            raise CommandError(f"{option}: invalid value {one!r}", hint=hint, exit_code=EXIT_USAGE)
        types[name] = kind
    return types


def _reader(description: Json | None, keys: dict[str, str], csv: CsvOptions) -> FileReader:
    """Build a reader for the table in `description`, or for a new table with `keys` if `description` is None."""
    if len(keys) > 2:
        hint = "specify the partition key, and then the sort key if there is one"
        raise CommandError("--key was given more than twice", hint=hint, exit_code=EXIT_USAGE)
    description = description or key_members(keys)
    types = {one["AttributeName"]: one["AttributeType"] for one in description["AttributeDefinitions"]}
    rules = _rules(description, types)
    actual = [(name, types[name]) for name in rules.schema.names]
    if keys and list(keys.items()) != actual:
        text = f"{description['TableName']} already exists with the key {', '.join(map(':'.join, actual))}"
        raise CommandError(printable(text), hint="omit --key, or import into a new table", exit_code=EXIT_USAGE)
    if other := [name for name, kind in csv.types.items() if types.get(name, kind) != kind]:
        text = f"--column: {other[0]!r} is a key attribute of type {types[other[0]]}"
        raise CommandError(text, hint="omit that --column", exit_code=EXIT_USAGE)
    if csv.names and (lacking := [name for name in rules.schema.names if name not in csv.names]):
        text = f"--header is missing the key attribute {lacking[0]!r}"
        raise CommandError(text, hint="list every column, separated by commas", exit_code=EXIT_USAGE)
    options = csv._replace(keys=rules.schema.names, types={**csv.types, **types}, required=tuple(csv.types))
    return FileReader("", rules, options)


def _rules(description: Json, types: Json) -> ItemRules:
    def attributes(keyed: Json, role: str) -> tuple[KeyAttribute, ...]:
        names = [one["AttributeName"] for one in keyed["KeySchema"] if one["KeyType"] == role]
        return tuple(KeyAttribute(name, types[name]) for name in names)

    def included(index: Json) -> tuple[str, ...] | None:
        projection = index["Projection"]
        return None if projection["ProjectionType"] == "ALL" else tuple(projection.get("NonKeyAttributes", ()))

    schema = KeySchema(attributes(description, "HASH")[0], next(iter(attributes(description, "RANGE")), None))
    kinds = {"LocalSecondaryIndexes": IndexKind.LOCAL, "GlobalSecondaryIndexes": IndexKind.GLOBAL}
    indexes = [
        IndexDefinition(
            0, one["IndexName"], kind, schema, attributes(one, "HASH"), attributes(one, "RANGE"), included(one)
        )
        for member, kind in kinds.items()
        for one in indexes_of(description, member)
    ]
    indexes += [
        IndexDefinition(0, one.name, one.kind, schema, one.partition, (), None, vector=one.vector)
        for one in parse_vector_indexes(indexes_of(description, "VectorIndexes"), schema, types, PAY_PER_REQUEST)
    ]
    return ItemRules(schema, indexes)


def _check(inputs: Sequence[InputFile], reader: FileReader, counts: _Counts) -> None:
    seen: set[int] = set()
    unreadable = ""
    try:
        with bar("checking") as show:
            for file, batch in read_inputs(inputs, reader, show):
                for one in batch.records:
                    if isinstance(one, Put):
                        counts.valid += 1
                        counts.repeated += hash(one.key) in seen
                        if len(seen) < KEYS_REMEMBERED_MAX:
                            seen.add(hash(one.key))
                    else:
                        counts.invalid += 1
                        if len(counts.errors) < ERRORS_SHOWN_MAX or (one.ends_file and not unreadable):
                            # The readers' messages name ImportTable's parameters, so replace those with this command's
                            # options.
                            reason = one.reason.replace("a HeaderList", "--header").replace(
                                "the Delimiter", "--delimiter"
                            )
                            counts.errors.append(printable(f"{file.title}, {one.place}: {reason}"))
                        if one.ends_file:
                            unreadable = unreadable or printable(file.title)
    except KeyboardInterrupt:
        note("interrupted; nothing was imported")
        raise
    for line in counts.errors:
        note(line)
    if counts.invalid > len(counts.errors):
        note(f"and {counts.invalid - len(counts.errors):,} more")
    if unreadable:
        # Fail even with --skip-invalid, because the number of records in the rest of the file is unknown.
        text = f"nothing was imported; {unreadable} could not be read completely"
        raise CommandError(text, hint="fix that file, or omit it")


def _write(inputs: Sequence[InputFile], reader: FileReader, client: TableClient, counts: _Counts) -> None:
    pool = ThreadPoolExecutor(CONNECTIONS_MAX)
    try:
        with bar(f"importing into {client.table}") as show:
            for _, batch in read_inputs(inputs, reader, show):
                puts = [one for one in batch.records if isinstance(one, Put)]
                # Each batch is deduplicated and finishes before the next starts, so the last record for a key wins.
                records = list({put.key: put.record for put in puts}.values())
                requests = [records[at : at + _REQUEST_ITEMS_MAX] for at in range(0, len(records), _REQUEST_ITEMS_MAX)]
                list(pool.map(lambda records: client.put_all(client.table, records), requests))
                counts.written += len(puts)
        if counts.written != counts.valid:
            raise CommandError("a file changed during the import", hint="run the command again")
    except KeyboardInterrupt, CommandError:
        total = counted(counts.valid, "item")
        note(f"stopped after at least {counts.written:,} of {total}; it is safe to run the import again")
        raise
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def _report(table: str, counts: _Counts, *, is_new: bool, as_json: bool) -> None:
    items = counts.written - counts.repeated
    parts = [f"imported {counted(items, 'item')} into {'the new table ' if is_new else ''}{table}"]
    if counts.repeated:
        parts.append(f"records replaced by a later one with the same key: {counts.repeated:,}")
    if counts.invalid:
        parts.append(f"invalid records skipped: {counts.invalid:,}")
    row = {"table": table, "created": is_new, "items": items, "replaced": counts.repeated, "skipped": counts.invalid}
    print_result(row | {"errors": counts.errors}, "; ".join(parts), as_json)
