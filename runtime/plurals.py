"""Formats a count with a singular or plural noun."""

from __future__ import annotations


def counted(count: int, noun: str, plural: str = "") -> str:
    """Return text such as `1 item` or `1,200 items`. Pass `plural` if it is not `noun` plus "s"."""
    return f"{count:,} {noun if count == 1 else plural or noun + 's'}"
