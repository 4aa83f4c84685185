"""CloudWatch's rules for time ranges and periods. Pure."""

from datetime import UTC, datetime
from typing import Final, NamedTuple

from runtime.json_type import Json
from services.capacity.minutes import MINUTE_S
from services.cloudwatch.errors import invalid_value

SHORT_PERIODS_S: Final = (1, 5, 10, 20, 30)
# The start of the year 10000.
_TIME_S_MAX: Final = 253_402_300_800
# Pairs of (age, resolution) in seconds. CloudWatch keeps data older than that age only at that resolution.
_RESOLUTIONS: Final = ((63 * 86_400, 3600), (15 * 86_400, 300), (3 * 3600, 60))


class Window(NamedTuple):
    """The half-open time range [start_ms, end_ms), divided into periods from its start."""

    start_ms: int
    end_ms: int
    period_ms: int

    def period_of(self, time_ms: int) -> int:
        return time_ms - (time_ms - self.start_ms) % self.period_ms


def time_ms_of(request: Json, name: str) -> int:
    """Return a timestamp parameter in milliseconds. Raises InvalidParameterValueException."""
    if not 0 <= request[name] < _TIME_S_MAX:
        raise invalid_value(f"The parameter {name} must be a time between the years 1970 and 9999.")
    return round(float(request[name]) * 1000)


def timestamp(time_ms: int) -> datetime:
    return datetime.fromtimestamp(time_ms / 1000, UTC)


def window_of(start_ms: int, end_ms: int, period_s: int, now_ms: int) -> Window:
    """Return the window with its start rounded down. It is empty if the period is too fine for data of that age."""
    age_s = (now_ms - start_ms) / 1000
    step_s = next((step_s for age_s_min, step_s in _RESOLUTIONS if age_s > age_s_min), min(period_s, MINUTE_S))
    start_ms -= start_ms % (step_s * 1000)
    return Window(start_ms, start_ms if period_s % step_s else end_ms, period_s * 1000)


def checked_window(request: Json, now_ms: int) -> Window:
    """Validate StartTime, EndTime and Period, and return their window. Raises InvalidParameterValueException."""
    start_ms, end_ms, period_s = time_ms_of(request, "StartTime"), time_ms_of(request, "EndTime"), request["Period"]
    if period_s < MINUTE_S and period_s not in SHORT_PERIODS_S:
        raise invalid_value(f"The parameter Period must be a value in the set {list(SHORT_PERIODS_S)}.")
    if period_s > MINUTE_S and period_s % MINUTE_S:
        raise invalid_value("The parameter Period must be a multiple of 60.")
    if start_ms >= end_ms:
        raise invalid_value("The parameter StartTime must be less than the parameter EndTime.")
    return window_of(start_ms, end_ms, period_s, now_ms)
