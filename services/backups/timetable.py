"""Computes when a schedule is due, and which of its backups it may delete. Pure, except for reading time zone files.

Invariant: a backup is deleted only when `keep` newer backups are AVAILABLE and have no known damage.
"""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, tzinfo
from typing import Any, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cronsim import CronSim, CronSimError

KEEP_MAX: Final = 1000
NAME_LENGTH_MAX: Final = 255


class Timetable:
    """A cron expression in a time zone. Its methods raise ValueError with a message for users."""

    def __init__(self, cron: str, timezone: str) -> None:
        self._cron = cron
        try:
            # Minimal container images have no time zone files.
            self._zone: tzinfo = UTC if timezone == "UTC" else ZoneInfo(timezone)
        except (ZoneInfoNotFoundError, ValueError, OSError) as error:
            raise ValueError(f"unknown time zone {timezone!r}; expected a name such as Europe/Berlin") from error

    def next_after(self, time_ms: int) -> int:
        # In the repeated hour at the end of daylight saving time, CronSim also yields times from the first pass.
        found = next((due_ms for due_ms in self._times(time_ms, reverse=False) if due_ms > time_ms), None)
        if found is None:
            raise ValueError(f"cron expression {self._cron!r} never matches")
        return found

    def due(self, after_ms: int, now_ms: int) -> int | None:
        """Return the latest due time in (`after_ms`, `now_ms`], or None. One backup covers all missed times."""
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
    """Return a backup name that ends with a UTC timestamp, truncating `stem` if necessary."""
    end = f"-{datetime.fromtimestamp(time_ms // 1000, UTC):%Y%m%dT%H%M%SZ}"
    return stem[: NAME_LENGTH_MAX - len(end)] + end


def surplus(backups: Iterable[dict[str, Any]], keep: int) -> list[dict[str, Any]]:
    """Return the available backups that are older than the `keep` newest intact ones."""
    available = sorted((one for one in backups if one["status"] == "AVAILABLE"), key=lambda one: one["arn"])
    intact = [place for place, one in enumerate(available) if not one["damage"]]
    return available[: intact[-keep]] if len(intact) >= keep else []
