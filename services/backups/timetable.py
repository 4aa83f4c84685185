"""When a schedule is due, and which of its backups it may delete. Pure, but for reading a time zone's file.

Invariant: a backup is deleted only when as many newer ones as are to be kept are AVAILABLE and without known damage.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, tzinfo
from typing import Any, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cronsim import CronSim, CronSimError

KEEP_MAX: Final = 1000
NAME_LENGTH_MAX: Final = 255


class Timetable:
    """A cron expression in a time zone. Its methods raise ValueError with a text for people."""

    def __init__(self, cron: str, timezone: str) -> None:
        self._cron = cron
        try:
            # Small images have no files of time zones.
            self._zone: tzinfo = UTC if timezone == "UTC" else ZoneInfo(timezone)
        except (ZoneInfoNotFoundError, ValueError, OSError) as error:
            raise ValueError(f"unknown time zone {timezone!r}; expected a name such as Europe/Berlin") from error

    def next_after(self, time_ms: int) -> int:
        """The first due time behind `time_ms`."""
        # In an hour that comes twice, the times of its first round are given in the second too.
        found = next((due_ms for due_ms in self._times(time_ms, reverse=False) if due_ms > time_ms), None)
        if found is None:
            raise ValueError(f"cron expression {self._cron!r} never matches")
        return found

    def due(self, after_ms: int, now_ms: int) -> int | None:
        """The last due time behind `after_ms` up to now: it stands for all that were missed."""
        first_ms = self.next_after(after_ms)
        if first_ms > now_ms:
            return None
        past = (due_ms for due_ms in self._times(now_ms + 1, reverse=True) if due_ms <= now_ms)
        return max(first_ms, next(past, first_ms))

    def _times(self, from_ms: int, *, reverse: bool) -> Iterator[int]:
        try:
            times = CronSim(self._cron, datetime.fromtimestamp(from_ms / 1000, self._zone), reverse=reverse)
        except CronSimError as error:
            raise ValueError(f"invalid cron expression {self._cron!r}: {str(error).lower()}") from error
        return (int(one.timestamp()) * 1000 for one in times)


def dated_name(stem: str, time_ms: int) -> str:
    """A backup's name that ends in a second in UTC."""
    end = f"-{datetime.fromtimestamp(time_ms // 1000, UTC):%Y%m%dT%H%M%SZ}"
    return stem[: NAME_LENGTH_MAX - len(end)] + end


def surplus(backups: Iterable[dict[str, Any]], keep: int) -> list[dict[str, Any]]:
    """Those of a schedule's backups, as services.backups.status shows them, that newer ones replace."""
    available = sorted((one for one in backups if one["status"] == "AVAILABLE"), key=lambda one: one["arn"])
    intact = [place for place, one in enumerate(available) if not one["damage"]]
    return available[: intact[-keep]] if len(intact) >= keep else []
