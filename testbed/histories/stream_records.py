"""Parses the JSON of stream records into the form that testbed.histories.streams compares.

Invariant: equal items have equal texts, regardless of the order of their attributes and set elements. The texts are
printable ASCII.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass

EVENTS = ("INSERT", "MODIFY", "REMOVE")
VIEWS = ("NEW_AND_OLD_IMAGES", "NEW_IMAGE", "OLD_IMAGE", "KEYS_ONLY")
SHOWN_CHARACTERS_MAX = 200
_SEQUENCE_NUMBER = re.compile(r"[0-9]{1,40}")
_SETS = ("SS", "NS", "BS")


class NotARecord(ValueError):
    """A JSON value is not a valid stream record. The message gives the reason."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    key: str
    event: str
    sequence: int
    view: str
    old: str | None
    new: str | None
    # The line on which the record's JSON document begins, or 0 if it was not read from a file.
    line: int = 0

    @property
    def has_new(self) -> bool:
        return "NEW" in self.view

    @property
    def has_old(self) -> bool:
        return "OLD" in self.view

    def __str__(self) -> str:
        return f"{self.event} {self.sequence}" + (f" (line {self.line})" if self.line else "")


def change_of(record: object, line: int = 0) -> Change:
    """Parse the JSON of a stream record. Raises NotARecord."""
    if not isinstance(record, dict) or not isinstance(body := record.get("dynamodb"), dict):
        raise NotARecord('not a stream record: the "dynamodb" object is missing')
    number, key = body.get("SequenceNumber"), _item(body, "Keys")
    # Require a string, because most programs would have rounded a JSON number of this size.
    if not isinstance(number, str) or not _SEQUENCE_NUMBER.fullmatch(number):
        raise NotARecord(f"SequenceNumber must be a string of digits, not {_shown(number)}")
    if key is None:
        raise NotARecord("the record has no Keys")
    # One function may receive records from several streams.
    if source := record.get("eventSourceARN"):
        key += f" of {json.dumps(source)}"
    return Change(
        key=key,
        event=_one_of(record, "eventName", EVENTS),
        sequence=int(number),
        view=_one_of(body, "StreamViewType", VIEWS),
        old=_item(body, "OldImage"),
        new=_item(body, "NewImage"),
        line=line,
    )


def item_text(item: Mapping[str, object]) -> str:
    """Return the canonical text of an item or key that is given in DynamoDB JSON."""
    return json.dumps(_ordered(dict(item)), sort_keys=True, separators=(",", ":"))


def shortened(text: str, around: int = 0) -> str:
    """Shorten a text for a message, keeping the part around the offset `around`."""
    start = max(0, min(around - SHOWN_CHARACTERS_MAX // 2, len(text) - SHOWN_CHARACTERS_MAX))
    end = start + SHOWN_CHARACTERS_MAX
    return "..." * (start > 0) + text[start:end] + "..." * (end < len(text))


def _ordered(value: object, name: str = "") -> object:
    if isinstance(value, dict):
        return {member: _ordered(inner, member) for member, inner in value.items()}
    if isinstance(value, list):
        return sorted(value, key=str) if name in _SETS else [_ordered(inner) for inner in value]
    return value


def _item(body: Mapping[str, object], name: str) -> str | None:
    item = body.get(name)
    if item is not None and not isinstance(item, dict):
        raise NotARecord(f"{name} must be an object, not {_shown(item)}")
    # Some SDKs write a missing image as null or {}.
    return item_text(item) if item else None


def _one_of(document: Mapping[str, object], name: str, choices: tuple[str, ...]) -> str:
    value = document.get(name)
    if value not in choices:
        raise NotARecord(f"{name} must be one of {', '.join(choices)}, not {_shown(value)}")
    return str(value)


def _shown(value: object) -> str:
    return shortened(json.dumps(value))
