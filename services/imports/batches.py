"""Reads the objects under a prefix as batches of items and faults, resuming from any saved position. Blocking.

Invariants: each object is read twice, first for its checksum, because damage to a compressed file may be detected only
after it has produced wrong items. Reading resumes at a saved position only if the object's checksum is unchanged.
"""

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
# Parsing ahead starts only after this many steps, because a smaller file is quick to verify in full.
_STEPS_BEFORE_PARSING: Final = 2 * SKIPPED_BYTES_MAX // _STEP_BYTES
_PARSE_AHEAD_RECORDS: Final = 64
# Used instead of the MD5 of an object that is not read to its end.
_UNVERIFIED: Final = "unverified"
# In the reported progress, the checksum pass counts as one tenth of the work on an object.
_VERIFICATION_DIVISOR: Final = 10
# Names to skip: folders, Finder files, the reports of imports and bulk puts, and the metadata files of exports.
_NO_DATA: Final = re.compile(
    r"/$|(?:^|/)(?:\.DS_Store$|AWSDynamoDB/(?:Import/|BulkOperation/|[^/]+/(?:_started|manifest-[a-z]+\.\w+)$))"
)


class ImportFailed(Exception):
    """An import or a bulk put cannot continue. Carries the FailureCode and FailureMessage."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class Stopped(Exception):
    """The worker has asked the job to stop, so that it can be resumed later."""


def modified_error(what: str) -> ImportFailed:
    return ImportFailed("ObjectModifiedInS3DuringImport", f"{what} changed while the input was being read")


class Position(NamedTuple):
    """The number of finished objects, and the number of finished records in the next object, whose MD5 is `etag`."""

    objects: int = 0
    records: int = 0
    etag: str = ""


@dataclass(slots=True)
class Batch:
    """Consecutive records of one object, beginning at `start`."""

    name: str
    start: Position
    records: list[Put | InputFault] = field(default_factory=list)
    # The stored (compressed) bytes read so far, across all objects.
    read_bytes: int = 0
    is_last: bool = False

    @property
    def end(self) -> Position:
        objects, records, etag = self.start
        return Position(objects + 1) if self.is_last else Position(objects, records + len(self.records), etag)

    @property
    def faults(self) -> list[tuple[int, InputFault]]:
        """The batch's faults, each with its record index in the object."""
        return [
            (index, one) for index, one in enumerate(self.records, self.start.records) if isinstance(one, InputFault)
        ]


def list_input(store: ObjectStore, prefix: str) -> tuple[list[ObjectInfo], str]:
    """Return the objects to read, sorted by name, and a digest of that list. Raises ImportFailed."""
    objects = sorted(islice((one for one in store.list(prefix) if not _NO_DATA.search(one.name)), OBJECTS_MAX + 1))
    if len(objects) > OBJECTS_MAX:
        raise ImportFailed("S3ObjectsCountLimitExceeded", f"More than {OBJECTS_MAX} objects begin with {prefix!r}")
    for one in objects:
        # A file name that is not valid UTF-8 could not be written to a report.
        check_name(one.name)
    return objects, hashlib.sha256(ascii([tuple(one) for one in objects]).encode()).hexdigest()


def _progress_bytes(verified_bytes: int, parsed_bytes: int) -> int:
    return parsed_bytes + (verified_bytes - parsed_bytes) // _VERIFICATION_DIVISOR


class _ObservedStream:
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
    """Splits objects into batches. A batch ends with the record that reaches `records_max` or `bytes_max`.

    It also ends before a key for which it has a conditional record. Otherwise a resumed job could evaluate a failed
    condition again after the later record was written.
    """

    store: ObjectStore
    reader: FileReader
    compression: str
    records_max: int
    bytes_max: int
    is_stopped: Callable[[], bool]

    def batches(self, objects: list[ObjectInfo], start: Position) -> Iterator[Batch | int]:
        """Yield the batches from `start` on. Raises ImportFailed, Stopped and StoreUnavailable.

        During a long read, also yield the number of bytes read so far, so that the caller can report progress and use
        the thread for other work.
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
        guarded: set[bytes] = set()
        with self._content(name, tally) as content:
            for index, one in enumerate(self.reader.read(content)):
                read_bytes = _progress_bytes(stored_bytes, tally.size_bytes)
                if index < start.records:
                    if index % _STEP_RECORDS == 0:
                        yield read_bytes
                    continue
                is_full = len(batch.records) >= self.records_max or size_bytes >= self.bytes_max
                if is_full or (isinstance(one, Put) and one.key in guarded):
                    batch.read_bytes = read_bytes
                    yield batch
                    batch, size_bytes, guarded = Batch(name, batch.end), 0, set()
                batch.records.append(one)
                if isinstance(one, Put):
                    size_bytes += len(one.key) + len(one.record) + len(one.condition)
                    if one.condition != b"{}":
                        guarded.add(one.key)
                elif read_bytes > shown_bytes:
                    # Report progress, because each fault may have skipped many megabytes.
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
        """Parse a few records for each step of `_verify`, and yield whether an error makes the rest unreadable.

        This lets `_verify` stop early. Otherwise it would read a small file that decompresses to one huge line to the
        end, just to compute the checksum.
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
        # Checked on every read, because a thread cannot be cancelled and a line may be endless.
        if self.is_stopped():
            raise Stopped
