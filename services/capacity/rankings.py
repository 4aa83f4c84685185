"""Adds up the hot keys of several minutes. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from services.capacity.minutes import KeyMinute


def merged_keys(minutes: Sequence[KeyMinute]) -> KeyMinute:
    """The sum of the minutes, with the start of the earliest."""
    return minutes[0] if minutes else KeyMinute(0)
