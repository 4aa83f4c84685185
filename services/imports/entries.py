"""The types that the readers of all formats yield: entries and faults, each with its location in the file."""

import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

EXCERPT_CHARACTERS_MAX: Final = 1000
# The first bytes of binary Ion.
BINARY_MARK: Final = b"\xe0\x01\x00\xea"


class Place(NamedTuple):
    """A 1-based file location. Columns count characters, or fields in CSV. Binary Ion uses line 0 and counts bytes."""

    line: int = 1
    column: int = 1

    def __str__(self) -> str:
        return f"line {self.line}, column {self.column}" if self.line else f"byte {self.column}"

    def after(self, text: str) -> Place:
        last = max(text.rfind("\n"), text.rfind("\r"))
        if last < 0:
            return Place(self.line, self.column + len(text))
        return Place(self.line + text.count("\n") + text.count("\r") - text.count("\r\n"), len(text) - last)


class InputFault(NamedTuple):
    place: Place
    reason: str
    text: str = ""
    ends_file: bool = False


class Entry(NamedTuple):
    """A parsed record that has not been validated yet: `Item` in DynamoDB JSON, and any other top-level fields."""

    place: Place
    members: dict[str, Any]
    text: str = ""
    header: Sequence[str] = ()

    def fault(self, reason: str, attribute: str | None = None) -> InputFault:
        """Return a fault for this entry, located at `attribute` if its position can be determined."""
        if attribute is None:
            return InputFault(self.place, reason, self.text)
        place = self.place
        if attribute in self.header:
            place = Place(place.line, self.header.index(attribute) + 1)
        elif not self.header and len(attribute) <= EXCERPT_CHARACTERS_MAX:
            found = re.finditer(rf"""(?<=[{{,\s])["']?{re.escape(attribute)}["']?\s*:""", self.text)
            if (first := next(found, None)) and not next(found, None):
                place = place.after(self.text[: first.start()])
        return InputFault(place, f"attribute {attribute[:100]!r}: {reason}", self.text)


def excerpt(text: str) -> str:
    """Truncate a text for a report, and replace undecodable bytes so that it can be written as JSON."""
    more = "..." if len(text) > EXCERPT_CHARACTERS_MAX else ""
    return text[:EXCERPT_CHARACTERS_MAX].rstrip("\r\n").encode(errors="replace").decode() + more
