"""Areas: the parts of a store that are encrypted, and how far the encryption of each has progressed. Pure.

An area is either a whole column family (LOG, OUTBOX or HISTORY), or the rows of one table or index in one generation of
a replica. An area's name is the family's number or the rows' key prefix. Each area has an encrypted record in META.
"""

from typing import Final

from node.encryption.rows import hidden_bound
from node.storage import keyspace
from replication.ports import Family

WHOLE_FAMILIES: Final = (Family.LOG, Family.OUTBOX, Family.HISTORY)
FAMILY_NAMES: Final = [bytes([family]) for family in Family]
# Above every key of an area, because keys start with a group id.
END: Final = b"\xff"
RECORDS_START: Final = b"e"
RECORDS_END: Final = b"f"


class Area:
    """The encryption progress of an area. Immutable, so that a scan can keep the progress as of the scan's start."""

    __slots__ = ("done_to", "layout")

    def __init__(self, layout: int, done_to: bytes) -> None:
        # One of keyspace.*_ROWS.
        self.layout = layout
        # Rows below this key are encrypted and their partition keys are hidden. In the remaining rows, keys are
        # visible, and only the values written since the area was created are encrypted.
        self.done_to = done_to

    def stored_bound(self, bound: bytes) -> bytes:
        """Translate a scan's start or end key into the corresponding key of the underlying store."""
        return hidden_bound(self.layout, bound) if bound < self.done_to else bound

    def encode(self) -> bytes:
        return bytes([self.layout]) + self.done_to


NOT_STARTED: Final = Area(keyspace.OPAQUE_ROWS, b"")


def decode_area(record: bytes) -> Area:
    return Area(record[0], record[1:])


def range_of(name: bytes) -> tuple[Family, bytes, bytes]:
    """Return the column family, first key and end key of an area."""
    if len(name) == 1:
        return Family(name[0]), b"", END
    return Family.DATA, name, keyspace.after(name)
