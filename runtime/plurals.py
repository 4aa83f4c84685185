"""Formats counts and lists for use in sentences."""

from collections.abc import Sequence


def counted(count: int, noun: str, plural: str = "") -> str:
    """Return text such as `1 item` or `1,200 items`. Pass `plural` if it is not `noun` plus "s"."""
    return f"{count:,} {noun if count == 1 else plural or noun + 's'}"


def listed(names: Sequence[str]) -> str:
    """Return text such as `n1` or `n1, n2 and n3`."""
    return "".join(names) if len(names) < 2 else f"{', '.join(names[:-1])} and {names[-1]}"
