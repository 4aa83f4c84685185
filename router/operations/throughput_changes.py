"""Applies UpdateTable's throughput changes to the settings of a table or index, and records their history.

Four decreases are allowed per UTC day, and one per hour after that (API reference: ProvisionedThroughputDescription). A
rejected decrease is not recorded.
"""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final

from dynamo.errors import DynamoError, limit_exceeded, validation
from dynamo.limits import THROUGHPUT_DECREASE_INTERVAL_S, THROUGHPUT_DECREASES_MAX
from dynamo.requests.throughput import UNITS, initial_warm, raised_warm

# The settings key of a table or index that holds LastIncreaseMs, LastDecreaseMs, Day and Decreases.
HISTORY: Final = "ThroughputHistory"
# The settings keys of the scalable targets and their activities (services.auto_scaling), for reads and writes.
SCALING: Final = {"Read": "ReadAutoScaling", "Write": "WriteAutoScaling"}
SCALING_ACTIVITIES: Final = {"Read": "ReadScalingActivities", "Write": "WriteScalingActivities"}
# The settings key for the time at which an existing table switched to provisioned mode or got a provisioned index.
PROVISIONED_SINCE_MS: Final = "ProvisionedSinceMs"
_DAY_MS: Final = 86_400_000

Settings = dict[str, Any]


def decreases_today(history: Mapping[str, Any], now_ms: int) -> int:
    """Return NumberOfDecreasesToday for the current UTC day."""
    count: int = history.get("Decreases", 0) if history.get("Day") == now_ms // _DAY_MS else 0
    return count


def with_throughput(settings: Settings, wanted: Mapping[str, int], now_ms: int, index_name: str = "") -> Settings:
    """Return the settings with new provisioned units.

    Raises ValidationException if nothing would change, or LimitExceededException after too many decreases.
    """
    current = settings["ProvisionedThroughput"]
    differences = [wanted[name] - current[name] for name in UNITS]
    if not any(differences):
        raise _unchanged(current, index_name)
    history = dict(settings.get(HISTORY, {}))
    if min(differences) < 0:
        count = decreases_today(history, now_ms)
        _check_decrease(history, count, now_ms)
        history |= {"LastDecreaseMs": now_ms, "Day": now_ms // _DAY_MS, "Decreases": count + 1}
    if max(differences) > 0:
        history["LastIncreaseMs"] = now_ms
    changed = {**settings, "ProvisionedThroughput": {name: wanted[name] for name in UNITS}, HISTORY: history}
    return keep_warm_throughput(settings, changed)


def with_other_mode(settings: Settings, units: Mapping[str, int] | None) -> Settings:
    """Return the settings after a switch to provisioned mode with `units`, or to on-demand mode if `units` is None."""
    kept = {name: one for name, one in settings.items() if name not in ("ProvisionedThroughput", "OnDemandThroughput")}
    return keep_warm_throughput(settings, kept if units is None else kept | {"ProvisionedThroughput": units})


def keep_warm_throughput(before: Settings, after: Settings) -> Settings:
    """Return `after` with at least the warm throughput of `before`. Changing units or billing mode never lowers it."""
    units = before.get("ProvisionedThroughput")
    warm = {} if units == after.get("ProvisionedThroughput") else initial_warm(units)
    for settings in (before, after):
        warm |= {name: max(value, warm.get(name, 0)) for name, value in settings.get("WarmThroughput", {}).items()}
    return after | {"WarmThroughput": warm} if warm else after


def with_warm(settings: Settings, current: Mapping[str, int], wanted: Mapping[str, int], name: str = "") -> Settings:
    """Return the settings with a higher WarmThroughput. Raises ValidationException for a decrease."""
    return {**settings, "WarmThroughput": raised_warm(current, wanted, name)}


def _unchanged(current: Mapping[str, int], index_name: str) -> DynamoError:
    subject, short = (f"index {index_name}", "index") if index_name else ("table", "table")
    read, write = (current[name] for name in UNITS)
    return validation(
        f"The provisioned throughput for the {subject} will not change. The requested value equals the current value. "
        f"Current ReadCapacityUnits provisioned for the {short}: {read}. Requested ReadCapacityUnits: {read}. "
        f"Current WriteCapacityUnits provisioned for the {short}: {write}. Requested WriteCapacityUnits: {write}. "
        "Refer to the Amazon DynamoDB Developer Guide for current limits and how to request higher limits."
    )


def next_decrease_ms(history: Mapping[str, Any]) -> int:
    """Return the earliest time at which another decrease is allowed."""
    if history.get("Decreases", 0) < THROUGHPUT_DECREASES_MAX:
        return 0
    return int(min(history["LastDecreaseMs"] + THROUGHPUT_DECREASE_INTERVAL_S * 1000, (history["Day"] + 1) * _DAY_MS))


def _check_decrease(history: Mapping[str, Any], count: int, now_ms: int) -> None:
    next_ms = next_decrease_ms(history)
    if count >= THROUGHPUT_DECREASES_MAX and now_ms < next_ms:
        last_ms = history["LastDecreaseMs"]
        raise limit_exceeded(
            "Subscriber limit exceeded: Provisioned throughput decreases are limited within a given UTC day. "
            f"After the first {THROUGHPUT_DECREASES_MAX} decreases, each subsequent decrease in the same UTC day can "
            f"be performed at most once every {THROUGHPUT_DECREASE_INTERVAL_S} seconds. "
            f"Number of decreases today: {count}. Last decrease at {_format_time(last_ms)}. "
            f"Next decrease can be made at {_format_time(next_ms)}"
        )


def _format_time(at_ms: int) -> str:
    """Format a time like `Thursday, October 8, 2026 at 11:20:48 PM Coordinated Universal Time`."""
    at = datetime.fromtimestamp(at_ms / 1000, UTC)
    hour = at.hour % 12 or 12
    return f"{at:%A, %B} {at.day}, {at.year} at {hour}:{at:%M:%S %p} Coordinated Universal Time"
