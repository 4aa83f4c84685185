"""Evaluates a scenario's expectations against the measurements of a run. Pure.

An expectation whose value could not be measured fails.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from chaos.result import Expectation, FaultSpan, Gap, LeaderChange, Locks, Total
from chaos.scenario import Bounds, Effect, Expectations
from chaos.splits import HotThrottling
from runtime.plurals import counted
from testbed.histories.percentiles import percentile

NOT_MEASURED = "not measured"


@dataclass(slots=True)
class Measurements:
    faults: Sequence[FaultSpan] = ()
    gaps: Sequence[Gap] = ()
    # Keyed by index in `faults`. See metrics.slowest_writes.
    slowest_writes_ms: Mapping[int, float] = field(default_factory=dict)
    leaders: Sequence[LeaderChange] = ()
    totals: Sequence[Total] = ()
    # None if locks were not monitored.
    locks: Locks | None = None
    elections: int | None = None
    converged_s: float | None = None
    # The name and exit status of each process that exited on its own.
    exits: Sequence[tuple[str, int | None]] = ()
    victims_by_label: Mapping[str, Sequence[str]] = field(default_factory=dict)
    # The nodes whose logs show that they rebuilt a replica.
    rebuilt: Sequence[str] = ()
    # Errors during injection, healing and cleanup.
    problems: Sequence[str] = ()
    # None if no hot partition has split.
    hot_writes: HotThrottling | None = None


def evaluate(expect: Expectations, seen: Measurements) -> list[Expectation]:
    """Evaluate every expectation, and return the results with the measured values."""
    found = [_problems(seen), _converged(expect, seen), _exits(expect, seen)]
    for kind, name in (("write", "write_gap_ms"), ("read", "read_gap_ms"), ("eventual", "eventual_gap_ms")):
        bounds: Bounds | None = getattr(expect, name)
        if bounds is not None:
            found += _gaps(name, bounds, [gap for gap in seen.gaps if gap.kind == kind])
    found += _locks(expect, seen.locks)
    if expect.elections is not None:
        held = seen.elections is not None and seen.elections <= expect.elections
        measured = NOT_MEASURED if seen.elections is None else counted(seen.elections, "new term")
        found.append(_expectation("elections", f"at most {expect.elections}", measured, held))
    if expect.failed_requests is not None:
        failed = sum(total.failed + total.unknown + total.not_sent for total in seen.totals)
        measured, held = (str(failed), failed <= expect.failed_requests) if seen.totals else (NOT_MEASURED, False)
        found.append(_expectation("failed_requests", f"at most {expect.failed_requests}", measured, held))
    if expect.throttled_percent_after_split is not None:
        found += _throttling(expect.throttled_percent_after_split, seen.hot_writes)
    for name in expect.rebuilt:
        victims = list(seen.victims_by_label.get(name, ()))
        held = bool(victims) and all(victim in seen.rebuilt for victim in victims)
        measured = f"rebuilt: {', '.join(seen.rebuilt) or 'none'}"
        found.append(_expectation("rebuilt", f"{', '.join(victims) or 'no victims'} ({name})", measured, held))
    for label, effect in expect.effects.items():
        found += _effects(label, effect, seen)
    return found


def _locks(expect: Expectations, locks: Locks | None) -> list[Expectation]:
    """Check that transactions released all their locks, and did so within the limits."""
    if locks is None:
        wanted = expect.locked_ms is not None or expect.recovered_transactions is not None
        return [_expectation("locks", "transaction locks are measured", NOT_MEASURED, False)] if wanted else []
    left = f"{counted(locks.open_at_end, 'lock')} still held" if locks.open_at_end else "no locks held"
    found = [_expectation("locks", "no item stays locked", left, not locks.open_at_end)]
    for figure, limit in expect.locked_ms.model_dump().items() if expect.locked_ms is not None else ():
        if limit is not None:
            value: float = getattr(locks, f"{figure}_ms")
            measured = f"{value:.0f} ms ({counted(locks.seen, 'lock')})" if locks.seen else NOT_MEASURED
            found.append(
                _expectation(
                    "locked_ms", f"{figure} at most {limit:g} ms", measured, bool(locks.seen) and value <= limit
                )
            )
    if expect.recovered_transactions is not None:
        wanted_text = f"at least {expect.recovered_transactions} finished by a leader instead of a router"
        held = locks.recovered >= expect.recovered_transactions
        measured = f"{locks.recovered} (each leader counts its own)"
        found.append(_expectation("recovered_transactions", wanted_text, measured, held))
    return found


def _throttling(percent_max: float, hot_writes: HotThrottling | None) -> list[Expectation]:
    """Check that hot writes were throttled before the split, and at most `percent_max` percent of them after it."""
    wanted = "at least one hot write before its partition splits"
    if hot_writes is None:
        return [_expectation("throttled", wanted, "the partition did not split", False)]
    before, after = (
        f"{throttled} of {counted(count, 'hot write')} ({throttled / count:.1%})" if count else NOT_MEASURED
        for throttled, count in (
            (hot_writes.throttled_before, hot_writes.before),
            (hot_writes.throttled_after, hot_writes.after),
        )
    )
    has_ended = hot_writes.after > 0 and 100 * hot_writes.throttled_after <= percent_max * hot_writes.after
    return [
        _expectation("throttled", wanted, before, hot_writes.throttled_before > 0),
        _expectation("throttled_percent_after_split", f"at most {percent_max:g}%", after, has_ended),
    ]


def _expectation(name: str, wanted: str, measured: str, held: bool) -> Expectation:
    return Expectation(name=name, wanted=wanted, measured=measured, held=held)


def worst_gaps(gaps: Sequence[Gap]) -> list[float]:
    """Return the longest gap of each fault across all partitions, in ascending order."""
    return sorted(_worst_by_fault(gaps).values())


def _worst_by_fault(gaps: Sequence[Gap]) -> dict[int, float]:
    worst: dict[int, float] = {}
    for gap in gaps:
        worst[gap.fault] = max(worst.get(gap.fault, 0.0), gap.ms)
    return worst


def _effects(label: str, effect: Effect, seen: Measurements) -> list[Expectation]:
    """Check that every injection of the fault named `label` had at least the required effect."""
    numbers = [number for number, fault in enumerate(seen.faults) if fault.label == label]
    gaps = _worst_by_fault([gap for gap in seen.gaps if gap.kind == "write"])
    found = []
    for name, least_ms, values in (
        ("write_gap_ms", effect.write_gap_ms, gaps),
        ("write_p99_ms", effect.write_p99_ms, seen.slowest_writes_ms),
    ):
        if least_ms is not None:
            figures = [values.get(number) for number in numbers] or [None]
            measured = ", ".join(NOT_MEASURED if figure is None else f"{figure:.0f} ms" for figure in figures)
            held = all(figure is not None and figure >= least_ms for figure in figures)
            found.append(_expectation(name, f"at least {least_ms:g} ms each time ({label})", measured, held))
    if effect.leads_again:
        back = [_leads_again(seen.faults[number], seen.leaders) for number in numbers]
        measured = ", ".join(node or "no victim did" for node in back) or NOT_MEASURED
        found.append(
            _expectation("leads_again", f"a victim becomes leader again ({label})", measured, bool(back) and all(back))
        )
    return found


def _leads_again(fault: FaultSpan, leaders: Sequence[LeaderChange]) -> str:
    """Return the first victim that became a leader after the fault began, or "" if none did."""
    return next((one.leader for one in leaders if one.at_s > fault.began_s and one.leader in fault.victims), "")


def _gaps(name: str, bounds: Bounds, gaps: Sequence[Gap]) -> list[Expectation]:
    values = worst_gaps(gaps)
    figures = {"p50": percentile(values, 0.5), "p99": percentile(values, 0.99), "max": values[-1] if values else 0.0}
    found = []
    for figure, limit in bounds.model_dump().items():
        if limit is not None:
            measured = f"{figures[figure]:.0f} ms ({counted(len(values), 'fault')})" if values else NOT_MEASURED
            held = bool(values) and figures[figure] <= limit
            found.append(_expectation(name, f"{figure} at most {limit:g} ms", measured, held))
    return found


def _problems(seen: Measurements) -> Expectation:
    measured = "; ".join(seen.problems) or "no problems"
    return _expectation("faults", "all injected, healed and cleaned up", measured, not seen.problems)


def _converged(expect: Expectations, seen: Measurements) -> Expectation:
    wanted = f"all replicas catch up within {expect.converged_s:g} s"
    if seen.converged_s is None:
        return _expectation("converged", wanted, "timed out", False)
    return _expectation("converged", wanted, f"{seen.converged_s:.1f} s", seen.converged_s <= expect.converged_s)


def _exits(expect: Expectations, seen: Measurements) -> Expectation:
    """Check that exactly the expected processes exited on their own, each with the expected status."""
    due = sorted(
        (victim, status)
        for label, status in expect.node_exits.items()
        for victim in seen.victims_by_label.get(label, ())
    )
    wanted = ", ".join(f"{name} with status {status}" for name, status in due) or "no process exits on its own"
    came = sorted((name, -1 if status is None else status) for name, status in seen.exits)
    measured = ", ".join(f"{name} with status {status}" for name, status in came) or "no exits"
    labels_hit = all(seen.victims_by_label.get(label) for label in expect.node_exits)
    return _expectation("ends", wanted, measured, labels_hit and came == due)
