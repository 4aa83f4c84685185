"""Loads stream records that a consumer saved: single records, lists, GetRecords responses or Lambda events.

A file is a sequence of JSON documents, each on one line or indented. Invariant: nothing is skipped. Anything that is
not a record is rejected with its line number.
"""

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

# Large enough for an indented 6 MB event.
DOCUMENT_CHARACTERS_MAX = 64 << 20
_HEAD_LINES = 10
_STREAM_FIELD = re.compile(r"""["'](Records|dynamodb|eventName|eventID)["']\s*:""")
_STRING = re.compile(r'"(?:[^"\\]++|\\.)*+"?')
_NOT_SPACE = re.compile(r"\S")


def load_any(path: Path) -> History | list[Change]:
    """Load a history or stream records, depending on the file's first lines. Raises HistoryError or OSError."""
    # Open the file only once, because it may be a pipe.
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
    """Group lines into chunks with balanced brackets, and yield each chunk with the number of its first line."""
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
