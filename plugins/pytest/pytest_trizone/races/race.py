"""Implements `trizone_cluster.race`: runs two functions in every order of their requests, and checks each result."""

from __future__ import annotations

import inspect
import math
from collections.abc import Callable, Iterator, Sequence
from itertools import combinations
from typing import Any, Final

from ..errors import InvalidUsage
from .experiment import Experiment
from .traces import Trace

ORDERS_MAX: Final = 500
CALL_S_MAX: Final = 30.0
_HEADINGS: Final = ("first", "second")

Check = Callable[[Any, Any], object]


async def race(
    control: Callable[..., Any],
    client_for: Callable[[str], Any],
    functions: Sequence[Callable[[], object]],
    check: Check | None,
    *,
    blocks: bool,
) -> None:
    """Raises AssertionError for the first order that fails, and TrizoneError. The items are restored in any case."""
    __tracebackhide__ = True
    if not all(map(callable, functions)):
        raise InvalidUsage("a race needs two functions without arguments, such as `lambda: pay(card, 30)`")
    experiment = Experiment(control, client_for, blocks=blocks, limit_s=CALL_S_MAX)
    try:
        # Each order runs twice, which shows what differs anyway, such as ids.
        runs = [await _run_serially(experiment, functions, first) for first in (0, 0, 1, 1)]
        serial = runs[:2], runs[2:]
        for order in _orders([traces[0][1] for traces in serial]):
            experiment.reset()
            calls = [experiment.start(function) for function in functions]
            for call in order:
                await experiment.advance(calls[call], 1)
            trace = await experiment.finish()
            if check is None:
                _require_serial(trace, serial)
            else:
                await _apply(check, trace)
    finally:
        experiment.reset()
        experiment.close()


async def _run_serially(
    experiment: Experiment, functions: Sequence[Callable[[], object]], first: int
) -> tuple[Trace, Trace]:
    """Return the traces after `functions[first]` alone and after both. In them, that function is call 0."""
    experiment.reset()
    traces = []
    for function in (functions[first], functions[1 - first]):
        experiment.start(function)
        traces.append(await experiment.finish())
        # An async function that uses boto3 can only be paused if it has a thread to itself.
        experiment.blocks |= experiment.has_blocked_loop
    return traces[0], traces[1]


def _orders(serial: Sequence[Trace]) -> Iterator[list[int]]:
    """Yield each interleaving, as the index of the function that sends each request."""
    __tracebackhide__ = True
    counts = []
    for index, name in enumerate(_HEADINGS):
        errors = [serial[index].outcomes[0].value, serial[1 - index].outcomes[1].value]
        if all(isinstance(error, BaseException) for error in errors):
            cause: Any = errors[0]
            raise InvalidUsage(f"the {name} function fails even without a race: {cause!r}") from cause
        counts.append(max(len(serial[index].requests(0)), len(serial[1 - index].requests(1))))
        if not counts[-1]:
            raise InvalidUsage(f"the {name} function sent no DynamoDB request from its own thread or task")
    if (orders := math.comb(sum(counts), counts[0])) > ORDERS_MAX:
        problem = f"{counts[0]} and {counts[1]} requests have {orders:,} orders, but at most {ORDERS_MAX} are tried"
        raise InvalidUsage(f"{problem}\nnext: race smaller parts of the functions")
    for positions in combinations(range(sum(counts)), counts[0]):
        yield [int(position not in positions) for position in range(sum(counts))]


async def _apply(check: Check, trace: Trace) -> None:
    __tracebackhide__ = True
    try:
        if inspect.isawaitable(result := check(*(outcome.value for outcome in trace.outcomes))):
            result = await result
        if result is False:
            raise AssertionError("it returned False")
    except Exception as error:
        lines = [f"the check failed after this order of requests: {error}", *trace.side_by_side(_HEADINGS)]
        raise AssertionError("\n".join(lines)) from error


def _require_serial(trace: Trace, serial: Sequence[Sequence[tuple[Trace, Trace]]]) -> None:
    """Require the result of one serial order. A function that has lost the race may also have had no effect."""
    __tracebackhide__ = True
    has_lost = [trace.outcomes[call].has_raised or bool(trace.failed_writes(call)) for call in (0, 1)]
    if all(has_lost) and not trace.state.changes:
        return
    for first, runs in enumerate(serial):
        for count in (1, 2) if has_lost[1 - first] else (2,):
            references = [traces[count - 1] for traces in runs]
            outcomes = enumerate((trace.outcomes[first], trace.outcomes[1 - first])[:count])
            if not trace.state.differences([reference.state for reference in references]) and all(
                outcome.resembles([reference.outcomes[call] for reference in references]) for call, outcome in outcomes
            ):
                return
    lines = ["this order of requests has a result that no serial order has:", *trace.side_by_side(_HEADINGS)]
    facts = [fact for runs in serial for fact in trace.state.differences([traces[1].state for traces in runs])]
    fact = next(iter(facts or trace.state.changed), None)
    results = {"this order": (trace, trace.outcomes), "first, then second": (serial[0][0][1], serial[0][0][1].outcomes)}
    results["second, then first"] = serial[1][0][1], serial[1][0][1].outcomes[::-1]
    for name, (result, (one, other)) in results.items():
        item = f"; {result.state.describe(fact)}" if fact else ""
        lines.append(f"{name + ':':19} first {one}, second {other}{item}")
    raise AssertionError("\n".join(lines))
