"""`trizone export`: write the items of a table to a local file.

Invariant: the file is written completely or not at all, even if the command fails or is interrupted.
"""

import codecs
import gzip
import os
import shutil
import sys
from collections.abc import Callable, Generator, Iterable, Iterator
from compression import zstd
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Annotated, Final, cast

import orjson
import typer

from cli.backups.names import check_table_name
from cli.backups.options import print_result
from cli.backups.progress import bar
from cli.console import note
from cli.options import DataOption, JsonOption
from cli.transfer.client import TableClient
from cli.transfer.options import (
    Format,
    FormatOption,
    RegionOption,
    checked_delimiter,
    checked_encoding,
    format_of,
)
from cli.transfer.writers import COLUMNS_MAX, CsvRows, ion_line, json_line
from dynamo.values import Item
from local.base.errors import EXIT_USAGE, CommandError
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.files import format_extension
from runtime.plurals import counted
from runtime.system.files import sync_file
from runtime.texts import printable

_GZIP_LEVEL: Final = 6
_STEP_BYTES: Final = 1 << 20


def export_table(
    table: Annotated[str, typer.Argument(help="Table to export.")],
    file: Annotated[
        Path, typer.Argument(help="A .csv, .json or .ion file, optionally .gz or .zst; - is standard output.")
    ],
    file_format: FormatOption = None,
    encoding: Annotated[str, typer.Option(help="File encoding. Excel recognizes utf-8-sig.")] = "utf-8",
    delimiter: Annotated[str, typer.Option(help="CSV delimiter (default: a comma, or a tab in a .tsv file).")] = "",
    raw: Annotated[bool, typer.Option("--raw", help="Write plain CSV, without types or formula escapes.")] = False,
    force: Annotated[bool, typer.Option("--force", help="Replace the file if it exists.")] = False,
    region: RegionOption = "",
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Save the items of a table as CSV, DynamoDB JSON or Ion.

    Example: trizone export Orders orders.json.gz
    Example: trizone export Stock stock.csv --encoding utf-8-sig
    """
    check_table_name(table)
    is_stdout = str(file) == "-"
    kind = file_format or (Format.JSON if is_stdout else format_of(file))
    if kind is None:
        text, hint = f"cannot determine the format of {file}", "use a .csv, .json or .ion file name, or add --format"
        raise CommandError(printable(text), hint=hint, exit_code=EXIT_USAGE)
    if is_stdout and as_json:
        raise CommandError(
            "--json cannot be used when exporting to standard output",
            hint="specify a file, or omit --json",
            exit_code=EXIT_USAGE,
        )
    encoding = checked_encoding(encoding) or "utf-8"
    delimiter = checked_delimiter(delimiter) or ("\t" if format_extension(file) == ".tsv" else ",")
    with closing(TableClient(ClusterFolder(data), table, region)) as client:
        if (description := client.describe(client.table)) is None:
            raise client.missing("check the table name and --region")
        keys = [one["AttributeName"] for one in description["KeySchema"]]
        with _output(file, force=force) as output, closing(_scanned(client, description["ItemCount"])) as items:
            sink = _Sink(output, encoding, keys)
            if kind is Format.CSV:
                _write_csv(items, sink, keys, lambda columns: CsvRows(columns, delimiter, is_raw=raw))
                if raw:
                    note("--raw omits types and empty strings, so importing the file may not restore the same items")
            else:
                sink.write_all(items, ion_line if kind is Format.ION else json_line)
    if not is_stdout:
        row = {"table": table, "file": str(file), "format": kind.value, "items": sink.items}
        print_result(row, f"exported {counted(sink.items, 'item')} of {table} to {file}", as_json)


class _Sink:
    """Encodes and writes lines. If the encoding cannot represent a line, the error names its item."""

    def __init__(self, output: IO[bytes], encoding: str, keys: list[str]) -> None:
        self.items = 0
        self._output = output
        self._encoding = encoding
        self._encoder = codecs.getincrementalencoder(encoding)()
        self._decoder = codecs.getincrementaldecoder(encoding)("replace")
        self._keys = keys

    def write(self, line: str, item: Item | None = None) -> None:
        try:
            data = self._encoder.encode(line)
            # Some encodings substitute a similar character, as Shift JIS does for the yen sign.
            if (decoded := self._decoder.decode(data)) != line:
                at = next((at for at, character in enumerate(line) if character != decoded[at : at + 1]), 0)
                raise UnicodeEncodeError(self._encoding, line, at, at + 1, "substituted")
            self._output.write(data)
        except UnicodeEncodeError as error:
            key = item and orjson.dumps({name: item[name] for name in self._keys}).decode()
            where = f"the item {key}" if key else "an attribute name"
            text = f"{self._encoding} cannot represent {error.object[error.start]!r} in {where}"
            raise CommandError(printable(text), hint="use --encoding utf-8, or utf-8-sig for Excel") from error

    def write_all(self, items: Iterable[Item], line_of: Callable[[Item], str]) -> None:
        for item in items:
            self.write(line_of(item), item)
            self.items += 1


def _scanned(client: TableClient, expected: int) -> Generator[Item]:
    done = 0
    with bar(f"reading {client.table}") as show:
        for page in client.scan():
            yield from page
            done += len(page)
            show(done, max(done + 1, expected))


def _write_csv(items: Iterable[Item], sink: _Sink, keys: list[str], rows_of: Callable[[list[str]], CsvRows]) -> None:
    """Write the items as CSV. The header lists every attribute, so the items are spooled to a temporary file first."""
    names: set[str] = set()
    total = 0
    with TemporaryFile() as spool:
        for item in items:
            names.update(item)
            if len(names) > COLUMNS_MAX:
                raise CommandError(f"the table has more than {COLUMNS_MAX:,} attribute names", hint="export it as JSON")
            spool.write(orjson.dumps(item) + b"\n")
            total += 1
        spool.seek(0)
        rows = rows_of(keys + sorted(names.difference(keys)))
        sink.write(rows.header())
        with bar("writing") as show:
            while lines := spool.readlines(_STEP_BYTES):
                sink.write_all(map(orjson.loads, lines), rows.row)
                show(sink.items, total)


@contextmanager
def _output(file: Path, *, force: bool) -> Iterator[IO[bytes]]:
    if str(file) == "-":
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
        return
    if file.is_file() and not force:
        raise CommandError(printable(f"{file} already exists"), hint="add --force to replace it", exit_code=EXIT_USAGE)
    try:
        with ExitStack() as stack:
            # A pipe or a device must not be replaced.
            output = stack.enter_context(file.open("wb") if file.exists() and not file.is_file() else _replacing(file))
            if file.suffix.lower() == ".gz":
                output = cast("IO[bytes]", stack.enter_context(gzip.GzipFile("", "wb", _GZIP_LEVEL, output)))
            elif file.suffix.lower() == ".zst":
                output = cast("IO[bytes]", stack.enter_context(zstd.ZstdFile(output, "wb")))
            yield output
    except OSError as error:
        raise CommandError(printable(f"cannot write {file}: {error.strerror}"), hint="choose another file") from error


@contextmanager
def _replacing(file: Path) -> Iterator[IO[bytes]]:
    target = file.resolve()
    partial = target.with_name(f".trizone-partial-{os.getpid()}")
    try:
        with partial.open("wb") as output:
            if target.exists():
                shutil.copymode(target, partial)
            yield output
            output.flush()
            sync_file(output.fileno())
        partial.replace(target)
    except KeyboardInterrupt:
        note(printable(f"interrupted; {file} was not written"))
        raise
    finally:
        partial.unlink(missing_ok=True)
