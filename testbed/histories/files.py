"""Reads and writes history files: JSON lines, compressed with gzip if the name ends in .gz.

The first line is the header. Each call follows on its own line, without the fields that have default values. The last
line is an end marker with the number of calls.

Invariants: every line is validated on reading, and a damaged file is rejected with the line number. A file without an
end marker, as left by an interrupted run, is loaded but marked incomplete.
"""

import gzip
import io
import math
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, fields
from pathlib import Path
from types import TracebackType
from typing import IO, Any, cast

import orjson

from runtime import texts
from runtime.files import too_large
from testbed.histories.records import Action, Call

FORMAT = 1
FORMAT_KEY = "trizone_history"
BUFFERED_CALLS_MAX = 1000
# Longer lines are rejected, so that reading the wrong kind of file cannot exhaust memory.
LINE_CHARACTERS_MAX = 16 << 20
# After decompression. This is about 25 million calls, which are checked in memory.
HISTORY_BYTES_MAX = 4 << 30
_GZIP_MAGIC = b"\x1f\x8b"

_ACTIONS = {action.value: action for action in Action}
_NAMES = tuple(one.name for one in fields(Call))
_DEFAULTS = {one.name: one.default for one in fields(Call)}
_REQUIRED = frozenset(("key", "action", "invoked_at"))
_STRING_FIELDS = frozenset(("key", "client", "router_az", "served_by", "served_az"))
_OPTIONAL_STRING_FIELDS = frozenset(("value", "expected", "observed"))
_BOOLEAN_FIELDS = frozenset(("sees_old", "sees_new", "failed", "is_strong"))


class HistoryError(ValueError):
    """A file is not a history or is damaged. The message gives the line and the reason."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Header:
    """Describes the run that recorded a history. `totals` maps each key that is a bank to its expected total."""

    seed: int | None = None
    scenario: str = ""
    command: str = ""
    totals: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class History:
    """A loaded history file. `is_complete` is true if the file has an end marker."""

    header: Header
    calls: list[Call]
    is_complete: bool


class HistoryWriter:
    """Writes calls to a history file during a run. Use it as a context manager, or call `close`.

    `add` and `close` raise OSError if the file cannot be written.
    """

    def __init__(self, path: Path, header: Header) -> None:
        self.calls = 0
        self._lines: list[bytes] = []
        self._file = _create(path)
        first = {
            FORMAT_KEY: FORMAT,
            "seed": header.seed,
            "scenario": header.scenario,
            "command": header.command,
            "totals": dict(header.totals),
        }
        self._lines.append(orjson.dumps(first))

    def add(self, call: Call) -> None:
        """Append a call to the buffered output. Later changes to the call are not recorded."""
        self.calls += 1
        self._lines.append(encode(call))
        if len(self._lines) >= BUFFERED_CALLS_MAX:
            self._flush()

    def close(self) -> None:
        """Write the buffered calls and the end marker, and close the file."""
        self._lines.append(orjson.dumps({"calls": self.calls}))
        try:
            self._flush()
        finally:
            self._file.close()

    def _flush(self) -> None:
        lines, self._lines = self._lines, []
        self._file.write(b"\n".join(lines) + b"\n")
        self._file.flush()

    def __enter__(self) -> HistoryWriter:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        if kind is None:
            self.close()
            return
        # The run failed, so keep the calls but omit the end marker.
        try:
            self._flush()
        finally:
            self._file.close()


def save(path: Path, header: Header, calls: Iterable[Call]) -> None:
    with HistoryWriter(path, header) as writer:
        for call in calls:
            writer.add(call)


def load(path: Path) -> History:
    """Read and validate a history file. Raises HistoryError, or OSError if the file cannot be read."""
    with numbered_lines(path) as lines:
        return parse_history(path, lines)


@contextmanager
def numbered_lines(path: Path, bytes_max: int = HISTORY_BYTES_MAX) -> Iterator[Iterator[tuple[int, str]]]:
    """Open a file, gzipped or not and in any supported encoding, as numbered lines. Raises HistoryError or OSError."""

    def read(file: io.BufferedReader | gzip.GzipFile) -> Iterator[tuple[int, str]]:
        number = size = 0
        try:
            for number, line in enumerate(texts.lines(file, LINE_CHARACTERS_MAX), 1):
                if (size := size + len(line)) > bytes_max:
                    raise too_large(path, bytes_max)
                yield number, line
        except texts.TextDecodeError as error:
            raise HistoryError(f"{path}, {error}") from error
        except (EOFError, gzip.BadGzipFile, zlib.error) as error:
            raise HistoryError(f"{path}, after line {number}: the compressed data is damaged: {error}") from error

    if path.stat().st_size > bytes_max:
        raise too_large(path, bytes_max)
    with _open_decompressed(path) as file:
        yield read(file)


def parse_history(path: Path, lines: Iterable[tuple[int, str]]) -> History:
    """Parse a history from the numbered lines of the file `path`. Raises HistoryError."""
    header: Header | None = None
    calls: list[Call] = []
    is_complete = False
    for number, line in lines:
        if not line.strip():
            continue
        try:
            if is_complete:
                raise HistoryError("unexpected data after the end marker")
            document = _json(line)
            if not isinstance(document, dict):
                raise HistoryError("not a JSON object")
            if header is None:
                header = _header(document)
            elif "calls" in document:
                is_complete = _is_end(document, len(calls))
            else:
                calls.append(decode(document))
        except (HistoryError, orjson.JSONDecodeError) as error:
            raise HistoryError(f"{path}, line {number}: {error}") from error
    if header is None:
        raise HistoryError(f"{path}: the file is empty")
    return History(header=header, calls=calls, is_complete=is_complete)


def encode(call: Call) -> bytes:
    """Encode a call as one line of JSON, without the newline."""
    document: dict[str, Any] = {}
    for name in _NAMES:
        value = getattr(call, name)
        if name == "action":
            document[name] = value.value
        elif value != _DEFAULTS[name]:
            document[name] = value
    return orjson.dumps(document)


def decode(document: Mapping[str, Any]) -> Call:
    """Validate and decode the JSON object of one call. Raises HistoryError."""
    missing = _REQUIRED - document.keys()
    if missing:
        raise HistoryError(f"the call is missing {', '.join(sorted(missing))}")
    for name, value in document.items():
        _check(name, value)
    call = Call(**{**document, "action": _ACTIONS[document["action"]]})
    if call.returned_at < call.invoked_at:
        raise HistoryError(f"the call returned at {call.returned_at}, before it was invoked at {call.invoked_at}")
    if call.is_open and (call.failed or call.observed is not None):
        raise HistoryError("the call never returned, but has a response")
    if call.action in (Action.PUT, Action.SWAP_IF, Action.APPEND, Action.INSERT) and call.value is None:
        raise HistoryError(f"the {call.action.value} call has no value")
    return call


def _check(name: str, value: object) -> None:
    if name in _STRING_FIELDS:
        fits = isinstance(value, str)
    elif name in _OPTIONAL_STRING_FIELDS:
        fits = value is None or isinstance(value, str)
    elif name in _BOOLEAN_FIELDS:
        fits = isinstance(value, bool)
    elif name == "action":
        fits = isinstance(value, str) and value in _ACTIONS
    elif name in ("invoked_at", "returned_at"):
        fits = isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value)
    else:
        raise HistoryError(f"unknown call field {name!r}")
    if not fits:
        raise HistoryError(f"invalid value {value!r} for {name}")


def _header(document: Mapping[str, Any]) -> Header:
    version = document.get(FORMAT_KEY)
    if version is None:
        raise HistoryError(f"not a history: the first line has no {FORMAT_KEY!r}")
    if version != FORMAT:
        raise HistoryError(f"unsupported history format {version!r}; expected format {FORMAT}")
    seed, totals = document.get("seed"), document.get("totals", {})
    is_sound = (
        (seed is None or isinstance(seed, int))
        and isinstance(totals, dict)
        and all(isinstance(total, int) for total in totals.values())
        and all(isinstance(document.get(name, ""), str) for name in ("scenario", "command"))
    )
    if not is_sound:
        raise HistoryError("the header is damaged")
    return Header(seed=seed, scenario=document.get("scenario", ""), command=document.get("command", ""), totals=totals)


def _is_end(document: Mapping[str, Any], calls: int) -> bool:
    if document != {"calls": calls}:
        raise HistoryError(f"the end marker counts {document.get('calls')} calls, but the file has {calls}")
    return True


def _json(line: str) -> object:
    """Parse one line. Editors may omit the last newline, so a line without one is truncated only if invalid."""
    try:
        return orjson.loads(line)
    except orjson.JSONDecodeError:
        if line.endswith("\n"):
            raise
        raise HistoryError(f"the line is truncated or longer than {LINE_CHARACTERS_MAX:,} characters") from None


@contextmanager
def _open_decompressed(path: Path) -> Iterator[io.BufferedReader | gzip.GzipFile]:
    """Open a file, detecting gzip by its content, because browsers decompress downloads but keep the .gz name."""
    with path.open("rb") as file:
        if file.peek(len(_GZIP_MAGIC)).startswith(_GZIP_MAGIC):
            with gzip.GzipFile(fileobj=file) as unpacked:
                yield unpacked
        else:
            yield file


def _create(path: Path) -> IO[bytes]:
    return cast(IO[bytes], gzip.open(path, "wb", compresslevel=3)) if path.suffix == ".gz" else path.open("wb")
