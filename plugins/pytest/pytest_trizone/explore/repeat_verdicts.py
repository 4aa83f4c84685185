"""Evaluates a call that has raced with itself, crashed, or had a write fail. Pure.

A test that was written for one call cannot evaluate two, so the oracle is what the same call does without a fault.
Most differences from that are harmless, such as one history item fewer. Only those named here are reported.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

from ..races.outcomes import TIME
from ..races.states import Fact, State
from ..races.traces import Trace
from ..request_log import Request
from .findings import Evidence, Finding, Problem, Verdict
from .runs import TRANSACTIONS, identities

# A crash may leave a gap in such a number.
_SEQUENCE: Final = re.compile(r"version|revision|seq|attempt|retr(y|ies)|(last|next).?(id|number)", re.IGNORECASE)
# A history with an entry too many or too few is rarely worth failing a run for.
_HISTORY: Final = re.compile(r"audit|history|journal|(?<![a-z])logs?(?![a-z])", re.IGNORECASE)
_LEASE: Final = re.compile(r"expir|until|lease|lock|ttl|timeout|deadline|heartbeat|claim|start", re.IGNORECASE)
_EXPERIMENTS: Final = {
    "race": ("ran twice at the same time", ("first call", "second call")),
    "crash": ("died between two writes, and was called again", ("first call", "retry")),
}
_FAILED_WRITE: Final = "had the same result as when the write succeeds", ("call",)


@dataclass(frozen=True, slots=True)
class References:
    """Two runs of the call alone, and the same runs after the call has been made a second time."""

    once: Sequence[Trace]
    twice: Sequence[Trace]

    def amounts(self, fact: Fact, trace: Trace) -> tuple[Decimal, Decimal, Decimal] | None:
        """Return by how much a number has changed after one call, after two, and in `trace`, if that is known."""
        values = [run.state.value(fact) or 0 for run in (*self.once, *self.twice, trace)]
        old = trace.state.old_value(fact) or 0
        if values[0] != values[1] or values[2] != values[3] or any(isinstance(one, str) for one in (old, *values)):
            return None
        once, twice, actual = (Decimal(value) - Decimal(old) for value in values[::2])
        return once, twice, actual


def judge_race(trace: Trace, references: References) -> Finding | None:
    """Evaluate a run in which call 1 ran while call 0 was paused before a write."""
    once, twice = references.once[0], references.twice[0]
    for call in (0, 1):
        # A call that was refused, or saw a condition fail, knows about the race.
        is_refused = trace.outcomes[call].has_raised and not once.outcomes[0].has_raised
        if is_refused or len(trace.failed_writes(call)) > max(len(twice.failed_writes(0)), len(twice.failed_writes(1))):
            return None
    for fact in trace.state.differences(_states(references.twice)):
        if (amounts := references.amounts(fact, trace)) is None or not (writes := trace.writes(0, fact)):
            continue
        first, both, actual = amounts
        if _exceeds(actual, first) and _exceeds(actual, both or first) and (writes[-1].increments or not fact.item.key):
            problem = Problem.APPLIED_TWICE if fact.item.key else Problem.EXTRA_ITEM
            verdict = Verdict.ADVICE if _is_sequence(fact, once.state) else Verdict.FINDING
            return _finding(problem, "race", writes[-1], trace, twice, fact, verdict)
        is_increment = both == 2 * first or trace.state.old_value(fact) is None
        if fact.item.key and is_increment and actual == first and trace.writes(1, fact):
            # An increment cannot have overwritten anything.
            write = next((write for write in reversed(writes) if not write.increments), writes[-1])
            return _finding(Problem.OVERWRITTEN, "race", write, trace, twice, fact)
    return _judge_claim(trace, references)


def _judge_claim(trace: Trace, references: References) -> Finding | None:
    """Report two calls that both made a change which a second call normally finds already made."""
    (once, once_again), twice = references.once, references.twice[0]
    claims = [
        fact
        for fact in once.state.changed
        if fact.item.key and not twice.writes(1, fact) and trace.writes(0, fact) and trace.writes(1, fact)
    ]
    for fact in claims:
        value = once.state.value(fact)
        is_generated = isinstance(value, str) and once_again.state.value(fact) not in (value, None)
        if is_generated and repr(value) in once.outcomes[0].parts.values():
            return _finding(Problem.REPLACED_ID, "race", trace.writes(0, fact)[-1], trace, twice, fact)
    accepted = [run.outcomes[0] for run in references.once]
    if claims and not twice.outcomes[1].resembles(accepted) and all(one.resembles(accepted) for one in trace.outcomes):
        # A one-time code that was used twice looks just like a harmless second delete.
        return _finding(Problem.BOTH_ACCEPTED, "race", trace.writes(0, claims[0])[-1], trace, verdict=Verdict.ADVICE)
    return None


def judge_crash(trace: Trace, references: References, unsent: Request) -> Finding | None:
    """Evaluate a run in which call 0 died instead of sending a write like `unsent`, and call 1 was its retry."""
    state, once = trace.state, references.once[0]
    # A zero that was not removed means the same as no number.
    facts = [
        fact
        for fact in state.differences(_states(references.once))
        if (state.value(fact) or 0) != (once.state.value(fact) or 0)
    ]
    # If the result is that of two whole calls, the function may never be meant to be retried.
    verdict = Verdict.FINDING if state.differences(_states(references.twice)) else Verdict.ADVICE
    undone = [fact for fact in facts if once.writes(0, fact) and not _is_ahead(fact, trace, references)]
    is_finished = any((write.caller, write.shape) == (unsent.caller, unsent.shape) for write in trace.writes(1))
    if undone and not is_finished and verdict is Verdict.FINDING:
        important = [fact for fact in undone if not all(map(_is_history, once.writes(0, fact)))]
        fact = next((fact for fact in important if unsent in once.writes(0, fact)), (important or undone)[0])
        verdict = verdict if important and not _holds_lease(trace, once) else Verdict.ADVICE
        return _finding(Problem.HALF_DONE, "crash", unsent, trace, once, fact, verdict)
    for fact in sorted(facts, key=lambda fact: not fact.item.key):
        writes = [write for write in trace.writes(0, fact) if _is_repeated(write, trace, references)]
        if writes and _is_ahead(fact, trace, references) and not _is_sequence(fact, once.state, state):
            problem = Problem.APPLIED_TWICE if fact.item.key else Problem.EXTRA_ITEM
            return _finding(problem, "crash", writes[-1], trace, once, fact, verdict)
    return None


def _is_repeated(write: Request, trace: Trace, references: References) -> bool:
    """Whether the retry has made the same write, apart from generated keys, instead of moving on to other items."""
    one, other = (identities(key for _, request in run.steps for key in request.keys) for run in references.twice)
    stable = one & other
    return any(
        again.shape == write.shape and identities(again.keys) & stable == identities(write.keys) & stable
        for again in trace.writes(1)
    )


def _is_ahead(fact: Fact, trace: Trace, references: References) -> bool:
    amounts = references.amounts(fact, trace)
    return amounts is not None and _exceeds(amounts[2], amounts[0])


def _exceeds(change: Decimal, expected: Decimal) -> bool:
    """Whether `change` goes further than `expected` in the same direction."""
    return (change - expected) * expected > 0


def _is_sequence(fact: Fact, *states: State) -> bool:
    """Whether a number only counts versions or attempts, or has been used to number another item in each state."""
    if not fact.path:
        return False
    return bool(_SEQUENCE.search(fact.path[-1]) or set.intersection(*({*_uses(fact, state)} for state in states)))


def _uses(counter: Fact, state: State) -> Iterator[tuple[str, ...]]:
    """Yield the tables in whose keys, and the attributes in which, the value of a counter has been stored."""
    value = state.value(counter)
    number = re.compile(rf"(?<![0-9a-f.])0*{re.escape(str(value))}(?![0-9a-f.])")
    for (item, path), (old, new) in state.changed.items():
        if item.key and item != counter.item and old != new and (new == value if path else number.search(item.key)):
            yield item.table, *path


def _holds_lease(trace: Trace, once: Trace) -> bool:
    """Whether the dead call has stored a lock's expiry in an item that it would have written again."""
    times = (fact for fact, (_, new) in trace.state.changed.items() if new == TIME)
    return any(_LEASE.search(fact.item.key + fact.path[-1]) and len(once.writes(0, fact)) > 1 for fact in times)


def _is_history(write: Request) -> bool:
    keys = (str(value) for one in write.keys for typed in one["key"].values() for value in typed.values())
    names = [write.caller.rpartition(" in ")[2], *write.tables, *(key for key in keys if " " not in key)]
    return write.operation not in TRANSACTIONS and any(map(_HISTORY.search, names))


def judge_failed_write(trace: Trace, references: References, *, is_deliberate: bool) -> Finding | None:
    """Evaluate a run in which one write of the call got an error."""
    requests, outcome = trace.requests(0), trace.outcomes[0]
    at = next((at for at, request in enumerate(requests) if request.fault), None)
    if at is None or outcome.has_raised or not outcome.resembles([run.outcomes[0] for run in references.once]):
        return None
    once, write = references.once[0], requests[at]
    lost = [
        fact
        for fact in trace.state.differences(_states(references.once))
        if any(other.shape == write.shape for other in once.writes(0, fact))
    ]
    if not lost:
        return None
    # A single write is often optional, like that of a cache or a statistic. A transaction rarely is.
    verdict = Verdict.FINDING if write.fault == "conflict" and not is_deliberate else Verdict.ADVICE
    return _finding(Problem.SWALLOWED, write.fault, write, trace, once, lost[0], verdict)


def _states(traces: Sequence[Trace]) -> list[State]:
    return [trace.state for trace in traces]


def _finding(
    problem: Problem,
    kind: str,
    write: Request,
    trace: Trace,
    reference: Trace | None = None,
    fact: Fact | None = None,
    verdict: Verdict = Verdict.FINDING,
) -> Finding:
    symptom, headings = _EXPERIMENTS.get(kind, _FAILED_WRITE)
    items = ("", "")
    if reference and fact:
        items = trace.state.describe(fact, reference.state), reference.state.describe(fact, trace.state)
    verdict = Verdict.ADVICE if _is_history(write) else verdict
    return Finding(problem, kind, write, verdict, symptom, evidence=Evidence(trace.side_by_side(headings), *items))
