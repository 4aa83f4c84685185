"""Finds and reads the input files of `trizone import`, using the same code as ImportTable. Calls block."""

import io
import re
import shutil
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Final, NamedTuple

from cli.transfer.options import Format, format_of
from local.base.errors import EXIT_USAGE, CommandError
from runtime.texts import encoding_of, printable
from services.archive.folder_store import FolderStore
from services.archive.stores import BadName, ObjectInfo, StoreUnavailable
from services.imports.batches import Batch, Batcher, ImportFailed, Position, list_input
from services.imports.entries import BINARY_MARK
from services.imports.files import DECOMPRESSION_ERRORS, FileReader, unpacked

BATCH_RECORDS_MAX: Final = 2000
BATCH_BYTES_MAX: Final = 4 << 20
_INPUT_FORMATS: Final = {Format.CSV: "CSV", Format.JSON: "DYNAMODB_JSON", Format.ION: "ION"}
_HEAD_BYTES: Final = 4096
_ION: Final = re.compile(r"\s*(?:\$ion_1_0|\{\s*Item\s*:)")
_JSON: Final = re.compile(r'[\s\[]*\{\s*"')


class InputFile(NamedTuple):
    """A file to import. `title` is the name that the user gave, and `path` may be a temporary copy."""

    title: str
    path: Path
    size_bytes: int
    format: Format


def find_inputs(given: Sequence[Path], forced: Format | None, scratch: Path) -> list[InputFile]:
    """Expand the arguments into files. Pipes are copied to `scratch`, because each file is read more than once."""
    found = []
    for number, path in enumerate(given):
        with _as_command_errors(str(path)):
            if path.is_dir() and str(path) != "-":
                files = [(str(one), one) for one in _files_in(path)]
            elif path.is_file() and str(path) != "-":
                files = [(str(path), path)]
            else:
                files = [("standard input" if str(path) == "-" else str(path), _copied(path, scratch / str(number)))]
            for title, file in files:
                kind = forced or format_of(file) or _format_by_content(file)
                found.append(InputFile(printable(title), file.resolve(), file.stat().st_size, kind))
    return found


def read_inputs(
    files: Sequence[InputFile], reader: FileReader, show: Callable[[float, float], None]
) -> Iterator[tuple[InputFile, Batch]]:
    """Yield all batches of records in order. `show` is called with the bytes read so far and the total."""
    before_bytes, total_bytes = 0, max(1, sum(file.size_bytes for file in files))
    for file in files:
        own = reader._replace(input_format=_INPUT_FORMATS[file.format])
        batcher = Batcher(FolderStore(file.path.parent), own, "", BATCH_RECORDS_MAX, BATCH_BYTES_MAX, lambda: False)
        with _as_command_errors(file.title):
            for step in batcher.batches([ObjectInfo(file.path.name, file.size_bytes)], Position()):
                if isinstance(step, Batch):
                    yield file, step
                show(before_bytes + (step.read_bytes if isinstance(step, Batch) else step), total_bytes)
        before_bytes += file.size_bytes


@contextmanager
def _as_command_errors(title: str) -> Iterator[None]:
    try:
        yield
    except (OSError, StoreUnavailable, BadName, ImportFailed) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        hint = "check the file, then run the command again"
        raise CommandError(printable(f"cannot read {title}: {reason}"), hint=hint, exit_code=EXIT_USAGE) from error


def _files_in(folder: Path) -> list[Path]:
    # Resolve the path, so that an export's manifests are recognized even if the export's own directory is given.
    root = folder.resolve()
    base = root.parents[1] if root.parent.name == "AWSDynamoDB" else root.parent if root.name == "AWSDynamoDB" else root
    prefix = "" if base == root else f"{root.relative_to(base)}/"
    names = [one.name.removeprefix(prefix) for one in list_input(FolderStore(base), prefix)[0]]
    if not names:
        raise CommandError(
            printable(f"{folder} contains no files"), hint="specify a file or another directory", exit_code=EXIT_USAGE
        )
    return [folder / name for name in names]


def _copied(path: Path, copy: Path) -> Path:
    with nullcontext(sys.stdin.buffer) if str(path) == "-" else path.open("rb") as source, copy.open("wb") as target:
        shutil.copyfileobj(source, target)
    return copy


def _format_by_content(path: Path) -> Format:
    head = b""
    # Damage is reported when the file is read.
    with path.open("rb") as stored, suppress(*DECOMPRESSION_ERRORS):
        assert isinstance(stored, io.BufferedReader)
        head = unpacked(stored, "").read(_HEAD_BYTES)
    encoding, mark_bytes = encoding_of(head)
    text = head[mark_bytes:].decode(encoding, "replace")
    if head.startswith(BINARY_MARK) or _ION.match(text):
        return Format.ION
    return Format.JSON if _JSON.match(text) else Format.CSV
