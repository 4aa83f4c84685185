"""Reads records of DynamoDB JSON: one per line, indented, in an array, or as the `Items` of a saved Scan.

Invariant: any skipped text, other than punctuation between records, is reported as a fault.
"""

import json
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from services.imports.entries import Entry, InputFault, Place
from services.imports.text import TOO_LONG, Text

_CONTENT: Final = re.compile(r"[^\s,\ufeff\x1a]")
_SCAN_COUNTS: Final = r'(?:"(?:Count|ScannedCount|ConsumedCapacity)"\s*:\s*\w+\s*,\s*)*'
_ARRAY: Final = re.compile(r"\[(?=\s*[{\]])")
_ARRAY_OR_SCAN: Final = re.compile(rf'{_ARRAY.pattern}|\{{\s*{_SCAN_COUNTS}"Items"\s*:\s*\[')
_NO_RECORD: Final = 'not DynamoDB JSON; expected a record such as {"Item":{"id":{"S":"a"}}}'
# Detects an extra closing brace, which would separate an item from its remaining attributes or its condition.
_LEFT_OVER: Final = re.compile(r'[ \t]*\}|\s*,\s*"')
# The lookahead that suffices to check the text after a record, and to recognize a token that the window cut off.
_AHEAD_CHARACTERS: Final = 256
_INDENT_MAX: Final = 64


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    if len(members) < len(pairs):
        raise ValueError(f"duplicate name {Counter(name for name, _ in pairs).most_common(1)[0][0]!r}")
    return members


# Unlike orjson, this decoder reports where a value ends and can detect duplicate names.
_DECODER: Final = json.JSONDecoder(object_pairs_hook=_unique, parse_int=float)


def read_json(text: Text) -> Iterator[Entry | InputFault]:
    """Yield an entry or a fault for each record. Raises Unreadable."""
    for entry, is_scanned in read_objects(text, _DECODER, _NO_RECORD):
        if isinstance(entry, Entry) and (is_scanned or "Item" not in entry.members):
            entry = entry._replace(members={"Item": entry.members})
        yield entry


def read_objects(
    text: Text, decoder: json.JSONDecoder, no_object: str, *, opens_scans: bool = True
) -> Iterator[tuple[Entry | InputFault, bool]]:
    """Yield each JSON object, and whether it came from the `Items` of a saved Scan response. Raises Unreadable.

    Text that is not an object yields an InputFault with the reason `no_object`. If `opens_scans` is False, a saved Scan
    response is yielded as one object instead of item by item.
    """
    opening = _ARRAY_OR_SCAN if opens_scans else _ARRAY
    opened: Place | None = None
    is_scan = False
    while True:
        text.skip_to(_CONTENT)
        if not (ahead := text.peek(_AHEAD_CHARACTERS)):
            break
        if not opened and (array := opening.match(ahead)):
            opened, is_scan = text.place, ahead[0] == "{"
            text.take(array.end())
        elif opened and ahead[0] == "]":
            if not is_scan:
                text.take(1)
            elif isinstance(rest := _take_object(text, decoder, '{"Items":['), InputFault):
                yield rest, False
            opened, is_scan = None, False
        elif ahead[0] != "{":
            yield _broken(text, "", no_object), False
        else:
            yield _take_object(text, decoder), is_scan
    if opened:
        yield (
            InputFault(text.place, f"the array that begins at {opened} is not closed; the file may be truncated"),
            False,
        )


def _take_object(text: Text, decoder: json.JSONDecoder, begun: str = "") -> Entry | InputFault:
    """Consume one JSON object. If the caller has consumed the object's start, `begun` is parsed in place of it."""
    for window, is_all in text.windows():
        safe_end = len(window) + 1 if is_all else len(window) - _AHEAD_CHARACTERS
        try:
            members, end = decoder.raw_decode(begun + window)
        except json.JSONDecodeError as error:
            if is_all or (error.pos < safe_end and not error.msg.startswith("Unterminated")):
                return _malformed(text, window, error.pos - len(begun), error.msg)
        except ValueError as error:
            return _broken(text, "", str(error))
        except RecursionError:
            return _broken(text, "", "the record is nested too deeply")
        else:
            if (end := end - len(begun)) >= safe_end:
                continue
            if _LEFT_OVER.match(window, end):
                return _broken(text, window[:end], "not valid JSON: unexpected text after the record's closing brace")
            place, taken = text.place, text.take(end)
            if undecoded := text.undecoded(taken):
                return InputFault(place.after(taken[: undecoded[0]]), undecoded[1], taken)
            return Entry(place, members, taken)
    return _broken(text, "", TOO_LONG)


def _malformed(text: Text, window: str, at: int, message: str) -> InputFault:
    if undecoded := text.undecoded(window[: at + 1]):
        return _broken(text, window[: undecoded[0]], undecoded[1])
    # The parser notices an unterminated record only inside the next record, so move the fault back.
    if cut := re.search(r"[\r\n](?:\{|\Z)", window[: at + 1]):
        return _broken(text, window[: cut.start()].rstrip(), "not valid JSON: a quote or a bracket is not closed")
    return _broken(text, window[:at], f"not valid JSON: {message.removesuffix(' at').removesuffix(' starting')}")


def _broken(text: Text, before: str, reason: str) -> InputFault:
    indent = min(text.place.column - 1, _INDENT_MAX)
    closing = rf"|[ \t]{{0,{indent - 1}}}\]" if indent else ""
    next_record = re.compile(rf'\{{\s*"Item"\s*:|[\r\n](?:[ \t]{{0,{indent}}}\{{|[^\s}}"]{closing})')
    return text.skip_broken(text.place.after(before), reason, next_record)
