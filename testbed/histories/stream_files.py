"""What a consumer of a stream saved: records, lists of them, answers of GetRecords or events of a function.

Read by `trizone history check`. JSON documents follow each other, on one line each or indented. Invariant: nothing is
passed over; what is no record is refused with its line.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path

from testbed.histories.files import (
    FORMAT_KEY,
    LINE_CHARACTERS_MAX,
    History,
    HistoryError,
    numbered_lines,
    parse_history,
)
from testbed.histories.stream_records import Change, NotARecord, change_of

# An indented event of 6 MB fits.
DOCUMENT_CHARACTERS_MAX = 64 << 20
_HEAD_LINES = 10
_STREAM_FIELD = re.compile(r"""["'](Records|dynamodb|eventName|eventID)["']\s*:""")
_STRING = re.compile(r'"(?:[^"\\]++|\\.)*+"?')
_NOT_SPACE = re.compile(r"\S")


def load_any(path: Path) -> History | list[Change]:
    """A history or a stream's records, as the first lines say. Raises HistoryError, OSError."""
    # Opened once: it may be a pipe.
    with numbered_lines(path) as lines:
        head = list(islice((numbered for numbered in lines if numbered[1].strip()), 1))
        if head and f'"{FORMAT_KEY}"' not in head[0][1]:
            head += islice(lines, _HEAD_LINES)
            if any(_STREAM_FIELD.search(line) for _, line in head):
                return list(_changes(path, chain(head, lines)))
        return parse_history(path, chain(head, lines))


def _changes(path: Path, lines: Iterable[tuple[int, str]]) -> Iterator[Change]:
    decoder = json.JSONDecoder()
    for number, text in _balanced_chunks(path, lines):
        end = 0
        try:
            while start := _NOT_SPACE.search(text, end):
                document, end = decoder.raw_decode(text, start.start())
                yield from (change_of(record, number) for record in _records(document))
        except json.JSONDecodeError as error:
            reason = "the JSON is truncated" if error.pos >= len(text.rstrip()) else f"not JSON: {error.msg}"
            raise HistoryError(f"{path}, line {number + error.lineno - 1}: {reason}") from error
        except RecursionError:
            raise HistoryError(f"{path}, line {number}: the JSON is nested too deeply") from None
        except ValueError as error:
            raise HistoryError(f"{path}, line {number}: {error}") from error


def _balanced_chunks(path: Path, lines: Iterable[tuple[int, str]]) -> Iterator[tuple[int, str]]:
    """Runs of lines that close the brackets which they open, each with the number of its first."""
    run: list[str] = []
    first = depth = characters = 0
    for number, line in lines:
        first = first or number
        run.append(line)
        characters += len(line)
        if len(line) >= LINE_CHARACTERS_MAX or characters > DOCUMENT_CHARACTERS_MAX:
            raise HistoryError(f"{path}, line {first}: the JSON is too long or unterminated; save one record per line")
        bare = _STRING.sub("", line)
        depth += bare.count("{") + bare.count("[") - bare.count("}") - bare.count("]")
        if depth <= 0:
            yield first, "".join(run)
            run, first, depth, characters = [], 0, 0, 0
    yield first, "".join(run).rstrip()


def _records(document: object) -> Iterator[object]:
    for one in document if isinstance(document, list) else [document]:
        if not isinstance(one, dict) or "Records" not in one:
            yield one
        elif isinstance(one["Records"], list):
            yield from one["Records"]
        else:
            raise NotARecord("Records must be a list")
