"""The objects below a prefix as batches of items and faults, from any saved position on. Blocking.

Invariants: an object is read twice, first for its checksum, for damage to a compressed file may show only behind the
wrong items that it makes; a position holds only for the bytes that it was counted in.
"""

from __future__ import annotations

import hashlib
import io
import re
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager, nullcontext
from dataclasses import dataclass, field
from itertools import islice, repeat
from typing import IO, Final, NamedTuple, cast

from services.archive.stores import ObjectInfo, ObjectMissing, ObjectStore, check_name, stream_of
from services.imports.checks import Put
from services.imports.entries import InputFault, Place
from services.imports.files import DECOMPRESSION_ERRORS, FileReader, unpacked
from services.imports.text import SKIPPED_BYTES_MAX, Unreadable

OBJECTS_MAX: Final = 50_000
_STEP_BYTES: Final = 1 << 20
_STEP_RECORDS: Final = 1000
# A file of this many steps is verified faster than anything could be learned by parsing it.
_STEPS_BEFORE_PARSING: Final = 2 * SKIPPED_BYTES_MAX // _STEP_BYTES
_PARSE_AHEAD_RECORDS: Final = 64
# In place of the MD5 of an object that is not read to its end.
_UNVERIFIED: Final = "unverified"
# The pass for the checksum counts as one tenth of the work on an object.
_VERIFICATION_DIVISOR: Final = 10
# Folders, what file managers leave, the reports of these very jobs, and what an export writes beside its data.
_NO_DATA: Final = re.compile(
    r"/$|(?:^|/)(?:\.DS_Store$|AWSDynamoDB/(?:Import/|BulkOperation/|[^/]+/(?:_started|manifest-[a-z]+\.\w+)$))"
)


class ImportFailed(Exception):
    """The job cannot go on: FailureCode and FailureMessage."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class Stopped(Exception):
    """The job is asked to pause."""


def modified_error(what: str) -> ImportFailed:
    """The failure for input that did not hold still."""
    return ImportFailed("ObjectModifiedInS3DuringImport", f"{what} changed while the input was being read")


class Position(NamedTuple):
    """So many objects are done, and so many records of the next, whose MD5 is `etag`."""

    objects: int = 0
    records: int = 0
    etag: str = ""


@dataclass(slots=True)
class Batch:
    """Records of one object that follow each other from `start` on."""

    name: str
    start: Position
    records: list[Put | InputFault] = field(default_factory=list)
    # As stored, of all objects so far.
    read_bytes: int = 0
    is_last: bool = False

    @property
    def end(self) -> Position:
        """Where the next begins."""
        objects, records, etag = self.start
        return Position(objects + 1) if self.is_last else Position(objects, records + len(self.records), etag)

    @property
    def faults(self) -> list[tuple[int, InputFault]]:
        """Each with its index in the object."""
        return [
            (index, one) for index, one in enumerate(self.records, self.start.records) if isinstance(one, InputFault)
        ]


def list_input(store: ObjectStore, prefix: str) -> tuple[list[ObjectInfo], str]:
    """The objects to read, sorted by name, and a digest of that list. Raises Failed."""
    objects = sorted(islice((one for one in store.list(prefix) if not _NO_DATA.search(one.name)), OBJECTS_MAX + 1))
    if len(objects) > OBJECTS_MAX:
        raise ImportFailed("S3ObjectsCountLimitExceeded", f"More than {OBJECTS_MAX} objects begin with {prefix!r}")
    for one in objects:
        # A file whose name is not UTF-8 could stand in no report.
        check_name(one.name)
    return objects, hashlib.sha256(ascii([tuple(one) for one in objects]).encode()).hexdigest()


def _progress_bytes(verified_bytes: int, parsed_bytes: int) -> int:
    return parsed_bytes + (verified_bytes - parsed_bytes) // _VERIFICATION_DIVISOR


class _ObservedStream:
    """A stream that shows what is read of it."""

    def __init__(self, stream: IO[bytes], on_read: Callable[[bytes], None]) -> None:
        self._stream, self._on_read = stream, on_read

    def read(self, size: int) -> bytes:
        self._on_read(data := self._stream.read(size))
        return data

    def close(self) -> None:
        self._stream.close()


class _Tally:
    def __init__(self) -> None:
        self.md5 = hashlib.md5(usedforsecurity=False)
        self.size_bytes = 0

    def add(self, data: bytes) -> None:
        self.md5.update(data)
        self.size_bytes += len(data)


@dataclass(frozen=True, slots=True)
class Batcher:
    """A batch ends with the record that reaches one of the two limits."""

    store: ObjectStore
    reader: FileReader
    compression: str
    records_max: int
    bytes_max: int
    is_stopped: Callable[[], bool]

    def batches(self, objects: list[ObjectInfo], start: Position) -> Iterator[Batch | int]:
        """During long work it also yields `read_bytes`, which shows progress and lets the thread serve others.

        Raises Failed, Stopped, StoreUnavailable.
        """
        before_bytes = sum(one.size_bytes for one in objects[: start.objects])
        for name, size_bytes in objects[start.objects :]:
            try:
                for step in self._batches_of(name, size_bytes, start):
                    if isinstance(step, Batch):
                        step.read_bytes = before_bytes + (size_bytes if step.is_last else step.read_bytes)
                    yield step if isinstance(step, Batch) else before_bytes + step
            except (ObjectMissing, Unreadable, *DECOMPRESSION_ERRORS) as error:
                raise modified_error(name) from error
            start, before_bytes = Position(start.objects + 1), before_bytes + size_bytes

    def _batches_of(self, name: str, stored_bytes: int, start: Position) -> Iterator[Batch | int]:
        etag = yield from self._verify(name)
        if start.etag not in ("", etag):
            raise modified_error(name)
        if isinstance(etag, InputFault):
            yield Batch(name, start, [etag], is_last=True)
            return
        batch, size_bytes, tally, shown_bytes = Batch(name, start._replace(etag=etag)), 0, _Tally(), 0
        with self._content(name, tally) as content:
            for index, one in enumerate(self.reader.read(content)):
                read_bytes = _progress_bytes(stored_bytes, tally.size_bytes)
                if index < start.records:
                    if index % _STEP_RECORDS == 0:
                        yield read_bytes
                    continue
                if len(batch.records) >= self.records_max or size_bytes >= self.bytes_max:
                    batch.read_bytes = read_bytes
                    yield batch
                    batch, size_bytes = Batch(name, batch.end), 0
                batch.records.append(one)
                if isinstance(one, Put):
                    size_bytes += len(one.key) + len(one.record) + len(one.condition)
                elif read_bytes > shown_bytes:
                    # Each fault may stand for many megabytes.
                    yield (shown_bytes := read_bytes)
            if etag != _UNVERIFIED and not content.read(1) and tally.md5.hexdigest() != etag:
                raise modified_error(name)
        batch.is_last = True
        yield batch

    def _verify(self, name: str) -> Generator[int, None, str | InputFault]:
        tally = _Tally()
        try:
            with self._content(name, tally) as content, closing(self._parse_ahead(name)) as lookahead:
                while content.read(_STEP_BYTES):
                    if next(lookahead, False):
                        return _UNVERIFIED
                    yield _progress_bytes(tally.size_bytes, 0)
        except Unreadable as error:
            return error.fault
        except DECOMPRESSION_ERRORS as error:
            reason = f"the compressed file is damaged or truncated, so none of it was imported: {error}"
            return InputFault(Place(0, tally.size_bytes), reason, ends_file=True)
        return tally.md5.hexdigest()

    def _parse_ahead(self, name: str) -> Generator[bool]:
        """Parses a few records for each step of `_verify`, and yields whether one of them ends the file.

        Otherwise a small file that unpacks to one endless line would be read to its end just for the checksum.
        """
        yield from repeat(False, _STEPS_BEFORE_PARSING)
        with self._content(name, _Tally()) as content:
            records = self.reader.read(content)
            while some := list(islice(records, _PARSE_AHEAD_RECORDS)):
                yield any(isinstance(one, InputFault) and one.ends_file for one in some)

    @contextmanager
    def _content(self, name: str, tally: _Tally) -> Iterator[IO[bytes]]:
        with stream_of(_ObservedStream(self.store.open(name), tally.add), nullcontext) as stored:
            content = unpacked(cast("io.BufferedReader", stored), self.compression)
            with stream_of(_ObservedStream(content, self._check_stopped), nullcontext) as watched:
                yield watched

    def _check_stopped(self, _data: bytes) -> None:
        # Nobody can cancel a thread, and a line may have no end.
        if self.is_stopped():
            raise Stopped
