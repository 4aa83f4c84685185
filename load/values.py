"""Generates field values that can be verified when they are read back. No I/O.

A value starts with its item's number and an offset into a pool of random text, followed by the text at that offset.
This reveals a single changed character, or a value that is stored in the wrong item.
"""

import re
from random import Random

_POOL_CHARACTERS = 1 << 16
_LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+-"


def is_generated(text: str) -> bool:
    """Whether `text` has the form of the values that `Values` makes."""
    return re.fullmatch(rf"[0-9a-f]+\.[0-9a-f]+\.[{re.escape(_LETTERS)}]*", text) is not None


class Values:
    """Generates and verifies values of a fixed length. The same `seed` gives the same pool in every process."""

    def __init__(self, length: int, seed: int) -> None:
        self._length = length
        random = Random(f"values {seed}")
        # Random text compresses poorly, like real data of this length.
        pool = "".join(random.choices(_LETTERS, k=_POOL_CHARACTERS))
        self._pool = pool + pool[:length]
        self._offset = random.randrange(_POOL_CHARACTERS)

    def make(self, number: int) -> str:
        """Return a new field value for the item with this number."""
        # The step is coprime to the pool size, so every offset is used before any repeats.
        self._offset = offset = (self._offset + 7919) & (_POOL_CHARACTERS - 1)
        head = f"{number:x}.{offset:x}."
        return head + self._pool[offset : offset + self._length - len(head)]

    def is_intact(self, number: int, text: str) -> bool:
        """Whether `text` is an unmodified value that was generated for the item with this number."""
        owner, _, rest = text.partition(".")
        position, _, filling = rest.partition(".")
        try:
            offset = int(position, 16)
        except ValueError:
            return False
        wanted = self._pool[offset : offset + self._length - len(owner) - len(position) - 2]
        return owner == f"{number:x}" and filling == wanted and len(text) == self._length
