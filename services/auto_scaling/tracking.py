"""Target tracking: computes the capacity that recent demand requires, and when the capacity can next change. Pure.

Invariant: a decision to scale needs an evaluation period that began after the last change of capacity. So two processes
never both scale in response to the same demand.
"""

from collections.abc import Sequence
from math import ceil
from statistics import fmean
from typing import Final, NamedTuple

from dynamo.throttling import Limit
from router.operations.table_description import index_settings
from router.operations.throughput_changes import HISTORY, next_decrease_ms
from services.auto_scaling.targets import CONFIGURATION, Activity, Target
from services.capacity.minutes import Minute
from topology.settings.capacity import CapacitySettings

# Capacity is lowered once utilization is this many percentage points below the target, or at half of the target.
SCALE_IN_MARGIN_PERCENT: Final = 20


class Window(NamedTuple):
    """A run of consecutive evaluation periods that ends at `end_ms`."""

    end_ms: int
    period_s: int
    periods: int

    @property
    def start_ms(self) -> int:
        return self.end_ms - self.periods * self.period_s * 1000


class Decision(NamedTuple):
    capacity: int
    cause: str


def window_until(time_ms: int, settings: CapacitySettings) -> Window:
    """Return the last complete periods before `time_ms`, as many as a decision needs."""
    periods = max(settings.scale_out_periods, settings.scale_in_periods)
    return Window(time_ms - time_ms % (settings.scaling_period_s * 1000), settings.scaling_period_s, periods)


def demand_in(window: Window, minutes: Sequence[Minute], *, is_write: bool) -> list[float]:
    """Return the demand in units per second for each period, oldest first.

    Throttling caps consumption, so rejected units count as demand too. Client retries inflate the rejected units, so
    they count only up to the provisioned capacity. That still lets each scaling step double the capacity.
    """
    consumed, refused, capacity = ([0.0] * window.periods for _ in range(3))
    for minute in minutes:
        flow = minute.writes if is_write else minute.reads
        throttled = flow.throttled_units if Limit.PROVISIONED in flow.throttled else {}
        for sums, by_second in ((consumed, flow.units), (refused, throttled)):
            for second, units in by_second.items():
                period = ((minute.start_ms - window.start_ms) // 1000 + second) // window.period_s
                if 0 <= period < window.periods:
                    sums[period] += units / window.period_s
                    capacity[period] = flow.capacity.provisioned
    return [used + min(lost, most) for used, lost, most in zip(consumed, refused, capacity, strict=True)]


def can_scale_out(target: Target) -> bool:
    """Whether more demand would raise the capacity."""
    is_suspended = target.stored.get("SuspendedState", {}).get("DynamicScalingOutSuspended")
    return target.policy is not None and 0 < target.capacity < target.stored["MaximumUnits"] and not is_suspended


def scale_in_from_ms(target: Target, settings: CapacitySettings) -> int | None:
    """Return the earliest window end at which the target can scale in, or None if it cannot as configured."""
    policy = target.policy
    if (
        policy is None
        or target.capacity <= target.stored["MinimumUnits"]
        or policy[CONFIGURATION].get("DisableScaleIn")
        or target.stored.get("SuspendedState", {}).get("DynamicScalingInSuspended")
    ):
        return None
    quiet_ms = settings.scale_in_periods * settings.scaling_period_s * 1000
    times = [policy.get("CreatedMs", target.created_ms) + quiet_ms]
    if (last := _last_change(target)) is not None:
        cooldown_s = policy[CONFIGURATION].get("ScaleInCooldown", 0) if last.after < last.before else 0
        times.append(last.at_ms + max(quiet_ms, cooldown_s * 1000))
    if target.activities and target.activities[-1].failure:
        # The failed activity has already shown the user the limit on decreases. Wait until a decrease is allowed.
        resource = target.table.settings if target.index is None else index_settings(target.index)
        times += [target.activities[-1].at_ms + quiet_ms, next_decrease_ms(resource.get(HISTORY, {}))]
    return int(max(times))


def decide(target: Target, window: Window, demand: Sequence[float], settings: CapacitySettings) -> Decision | None:
    """Return the new capacity for the demand in a window, or None to leave it unchanged."""
    if target.policy is None:
        return None
    name, percent = target.policy["PolicyName"], target.policy[CONFIGURATION]["TargetValue"]
    recent = demand[-settings.scale_out_periods :]
    if can_scale_out(target) and min(recent) * 100 > target.capacity * percent:
        wanted = target.within_range(ceil(fmean(recent) * 100 / percent))
        if wanted > target.capacity and _may_raise(target, wanted, window):
            return Decision(wanted, f"utilization above {percent:g}% triggered policy {name}")
    peak, low = max(demand[-settings.scale_in_periods :]), max(percent - SCALE_IN_MARGIN_PERCENT, percent / 2)
    from_ms = scale_in_from_ms(target, settings)
    if from_ms is not None and window.end_ms >= from_ms and peak * 100 < target.capacity * low:
        wanted = target.within_range(ceil(peak * 100 / percent))
        if wanted < target.capacity:
            return Decision(wanted, f"utilization below {low:g}% triggered policy {name}")
    return None


def _last_change(target: Target) -> Activity | None:
    return next((one for one in reversed(target.activities) if not one.failure), None)


def _may_raise(target: Target, wanted: int, window: Window) -> bool:
    """Whether scaling out is allowed now. As on AWS, an increase during the cooldown must exceed the previous one."""
    last = _last_change(target)
    if last is None or target.policy is None:
        return True
    if last.at_ms > window.end_ms - window.period_s * 1000:
        return False
    is_cooling = window.end_ms < last.at_ms + target.policy[CONFIGURATION].get("ScaleOutCooldown", 0) * 1000
    return not is_cooling or wanted - target.capacity > last.after - last.before
