"""What fields hold: text that can be recognised as ours when it is read back. Pure.

Made by testbed.load.generator, checked by testbed.load.verify. Invariant: a value says which item it belongs to and
where in the pool its rest comes from, so a single changed character, or a value in the wrong item, is found.
"""

from __future__ import annotations

from random import Random

_POOL_CHARACTERS = 1 << 16
_LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+-"


class Values:
    """Values of one length; `seed` makes the same ones in every process."""

    def __init__(self, length: int, seed: int) -> None:
        self._length = length
        random = Random(f"values {seed}")
        # Text that compresses badly, as real data of this length does.
        pool = "".join(random.choices(_LETTERS, k=_POOL_CHARACTERS))
        self._pool = pool + pool[:length]
        self._offset = random.randrange(_POOL_CHARACTERS)

    def make(self, number: int) -> str:
        """A new value for a field of this item."""
        # Steps through the pool by a number without a common divisor: all offsets come before one comes again.
        self._offset = offset = (self._offset + 7919) & (_POOL_CHARACTERS - 1)
        head = f"{number:x}.{offset:x}."
        return head + self._pool[offset : offset + self._length - len(head)]

    def is_intact(self, number: int, text: str) -> bool:
        """Was this value made for this item, and is nothing of it changed?"""
        owner, _, rest = text.partition(".")
        position, _, filling = rest.partition(".")
        try:
            offset = int(position, 16)
        except ValueError:
            return False
        wanted = self._pool[offset : offset + self._length - len(owner) - len(position) - 2]
        return owner == f"{number:x}" and filling == wanted and len(text) == self._length
