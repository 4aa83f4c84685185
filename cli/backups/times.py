"""Parses the value of `--at`. Pure, except that it uses the local time zone.

Invariant: an ambiguous time is rejected.
"""

import re
from datetime import datetime, time, timedelta

LATEST = "latest"


def parse_time(given: str, now_ms: int) -> int | None:
    """Return milliseconds since the Unix epoch, or None for "latest". Raises ValueError with a message for users."""
    text = given.strip().upper()
    if text == LATEST.upper():
        return None
    try:
        moment = _latest_occurrence(text, now_ms) if re.match(r"\d\d?:", text) else datetime.fromisoformat(text)
        first_s, second_s = (moment.replace(fold=fold).timestamp() for fold in (0, 1))
    except (ValueError, OverflowError) as error:
        raise ValueError(f"invalid time {given!r}") from error
    if first_s != second_s:
        raise ValueError(f"{given} is ambiguous because of a clock change; add the UTC offset, such as +02:00")
    return round(first_s * 1000)


def _latest_occurrence(text: str, now_ms: int) -> datetime:
    """Return today at this time of day, or yesterday if that time is still in the future."""
    of_day = time.fromisoformat(f"0{text}" if text[1] == ":" else text)
    today = datetime.combine(datetime.fromtimestamp(now_ms / 1000, of_day.tzinfo), of_day)
    return today if today.timestamp() * 1000 <= now_ms else today - timedelta(days=1)
