"""Evaluates a call that has raced with itself, crashed, or had a write fail. Pure.

A test that was written for one call cannot evaluate two, so the oracle is what the same call does without a fault.
Most differences from that are harmless, such as one history item fewer. Only those named here are reported.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Final

from ..races.outcomes import TIME
from ..races.states import Fact, ItemId, State
from ..races.traces import Trace
from ..request_log import Request
from .findings import Evidence, Finding, Problem, Verdict
from .injections import Rival
from .references import References
from .runs import TRANSACTIONS, adds_one, attributes_in, identities, items_of

_EXPERIMENTS: Final = {
    "race": ("ran twice at the same time", ("first call", "second call")),
    "crash": ("died between two writes, and was called again", ("first call", "retry")),
}
_FAILED_WRITE: Final = "had the same result as when the write succeeds", ("call",)


def judge_race(trace: Trace, references: References) -> Finding | None:
    """Evaluate a run in which call 1 ran while call 0 was paused before a write."""
    once, twice = references.once[0], references.twice[0]
    for call in (0, 1):
        # A call that was refused, or saw a condition fail, knows about the race.
        is_refused = trace.outcomes[call].is_error and not once.outcomes[0].is_error
        if is_refused or len(trace.failed_writes(call)) > max(len(twice.failed_writes(0)), len(twice.failed_writes(1))):
            return None
    finding = _worst([*_wrong_amounts(trace, references), _judge_claim(trace, references)], references)
    return finding and replace(finding, related=_read_before(trace, finding.request))


def _worst(findings: Iterable[Finding | None], references: References) -> Finding | None:
    """A log with an entry too many or too few is not worth failing a run for."""
    results = (
        replace(one, verdict=Verdict.ADVICE) if references.is_log_entry(one.request) else one for one in findings if one
    )
    return min(results, key=lambda result: (result.verdict is not Verdict.FINDING, result.rank), default=None)


def _read_before(trace: Trace, write: Request) -> Request:
    """Return the read of call 0 on which a write most likely depends: a search that found nothing, or its item."""
    requests = trace.requests(0)
    reads = [request for request in reversed(requests[: requests.index(write)]) if not request.is_write]
    found = (read for read in reads if read.items_returned and items_of(read) & items_of(write))
    searches = (read for read in reads if not read.items_returned and not read.keys)
    return (*found, *searches, *reads, write)[0]


def _wrong_amounts(trace: Trace, references: References) -> Iterator[Finding]:
    once, twice = references.once[0], references.twice[0]
    for fact in trace.state.differences(_states(references.twice)):
        if (amounts := references.amounts(fact, trace)) is None or not (writes := trace.writes(0, fact)):
            continue
        first, both, actual = amounts
        is_increment = both == 2 * first or trace.state.old_value(fact) is None
        verdict = Verdict.ADVICE if _is_sequence(fact, once, once.state) else Verdict.FINDING
        if _exceeds(actual, first) and _exceeds(actual, both or first):
            if not fact.item.key:
                for write in _extra_inserts(fact, trace, twice, references):
                    yield _finding(Problem.EXTRA_ITEM, "race", write, trace, twice, fact)
            elif writes[-1].increments:
                yield _finding(Problem.APPLIED_TWICE, "race", writes[-1], trace, twice, fact, verdict)
        elif fact.item.key and is_increment and actual == first and trace.writes(1, fact):
            # An increment cannot have overwritten anything.
            write = next((write for write in reversed(writes) if not write.increments), writes[-1])
            yield _finding(Problem.OVERWRITTEN, "race", write, trace, twice, fact)


def _extra_inserts(table: Fact, trace: Trace, reference: Trace, references: References) -> list[Request]:
    """Return the writes of call 0 from whose place in the code `trace` has more new items than `reference`."""

    def counts(run: Trace) -> Counter[object]:
        writes = (write for call in range(len(run.outcomes)) for write in run.writes(call, table))
        return Counter(
            place for place, _ in {(references.place(one), item) for one in writes for item in items_of(one)}
        )

    extra = counts(trace) - counts(reference)
    return [write for write in trace.writes(0, table) if references.place(write) in extra]


def judge_rival(trace: Trace, serial: Sequence[Trace], item: ItemId, rival: Rival) -> Finding | None:
    """Evaluate a run in which the rival wrote `item` while the call was paused. `serial` has both serial orders."""
    facts = [fact for fact in trace.state.differences(_states(serial)) if fact.item == item and fact.path]
    requests = trace.requests(0)
    if not facts or trace.failed_writes(0) or trace.outcomes[0].is_error or rival.position >= len(requests):
        return None
    row = Request(text=f"{rival.operation} of the same item -> ok")
    shown = replace(trace, steps=[*trace.steps[: rival.position], (1, row), *trace.steps[rival.position :]])
    items = trace.state.describe(facts[0]), serial[0].state.describe(facts[0])
    evidence = Evidence(shown.side_by_side(["the call", rival.name]), *items)
    write, symptom = requests[rival.position], f"ran at the same time as {rival.name}"
    # Most applications accept that an edit at the moment of a delete brings the item back.
    verdict = Verdict.ADVICE if rival.operation == "DeleteItem" else Verdict.FINDING
    related = _read_before(trace, write)
    return Finding(Problem.OVERWRITTEN, "race", write, verdict, symptom, evidence=evidence, related=related)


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
        return _worst(_half_done(trace, references, undone), references)
    findings = (finding for fact in facts for finding in _done_twice(trace, references, fact, verdict))
    return _worst((replace(finding, related=unsent) for finding in findings), references)


def _half_done(trace: Trace, references: References, undone: list[Fact]) -> Iterator[Finding]:
    """Yield a result for each write that neither the dead call nor its retry has made."""
    once, made = references.once[0], references.places(trace.writes(0) + trace.writes(1))
    verdict = (
        Verdict.ADVICE if _holds_lease(trace, once) or _has_used_up(trace, references, undone) else Verdict.FINDING
    )
    needed = [(write, fact) for write in once.writes(0) for fact in undone if write in once.writes(0, fact)]
    for write, fact in [pair for pair in needed if references.place(pair[0]) not in made] or needed[-1:]:
        finding = _finding(Problem.HALF_DONE, "crash", write, trace, once, fact, verdict)
        yield replace(finding, related=(trace.writes(0) or [write])[-1])


def _done_twice(trace: Trace, references: References, fact: Fact, verdict: Verdict) -> Iterator[Finding]:
    once, of_any_call = references.once[0], references.places(references.twice[0].writes(1))
    if not _is_ahead(fact, trace, references) or _is_sequence(fact, once, once.state, trace.state):
        return
    for write in trace.writes(0, fact)[::-1] if fact.item.key else _extra_inserts(fact, trace, once, references):
        if _is_repeated(write, trace, references):
            # A function that creates an item or counts each time, as for any POST, has just been called once more.
            is_usual = references.place(write) in of_any_call and (not fact.item.key or adds_one(write))
            problem = Problem.APPLIED_TWICE if fact.item.key else Problem.EXTRA_ITEM
            yield _finding(problem, "crash", write, trace, once, fact, Verdict.ADVICE if is_usual else verdict)


def _has_used_up(trace: Trace, references: References, undone: list[Fact]) -> bool:
    """Whether a call died after using up a one-time code, and before it created items with random keys.

    That order is the safe one. The retry is refused, so the caller knows that it must start again.
    """
    once, again = references.once
    is_refused = not trace.outcomes[1].resembles([once.outcomes[0], again.outcomes[0]])
    changed = [
        fact for fact, (old, new) in trace.state.changed.items() if fact.item in once.state.before and old != new
    ]
    # An amount that was taken, or the id of an item that was never created, stays wrong.
    values = ((trace.state.value(fact), once.state.value(fact)) for fact in changed if fact.path)
    created = " ".join(item.key for item in trace.state.changes)
    is_dangling = any(value != usual and str(value) not in created for value, usual in values)
    is_damaged = is_dangling or any(write.increments for write in trace.writes(0))
    return is_refused and bool(changed) and not is_damaged and not any(fact.item.key for fact in undone)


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


def _is_sequence(fact: Fact, once: Trace, *states: State) -> bool:
    """Whether a number is a version that a condition checks, or has been used to number another item in each state."""
    if not fact.path:
        return False
    old, new = once.state.old_value(fact) or 0, once.state.value(fact)
    is_checked = any(fact.path[-1] in attributes_in(write, "condition", " *=") for write in once.writes(0))
    is_version = is_checked and not isinstance(old, str) and new == old + 1
    return is_version or bool(set.intersection(*({*_uses(fact, state)} for state in states)))


def _uses(counter: Fact, state: State) -> Iterator[tuple[str, ...]]:
    """Yield the tables in whose keys, and the attributes in which, the value of a counter has been stored."""
    value = state.value(counter)
    number = re.compile(rf"(?<![0-9a-f.])0*{re.escape(str(value))}(?![0-9a-f.])")
    for (item, path), (old, new) in state.changed.items():
        if item.key and item != counter.item and old != new and (new == value if path else number.search(item.key)):
            yield item.table, *path


def _holds_lease(trace: Trace, once: Trace) -> bool:
    """Whether the dead call has stored a lock's expiry in an item that it would have written again.

    An expiry is a time in the future, or one that a condition compares.
    """
    for fact, (_, new) in trace.state.changed.items():
        if new == TIME and len(writes := once.writes(0, fact)) > 1:
            seconds = (trace.state.item(fact.item) or {}).get(fact.path[0], {}).get("N", "0")[:10]
            is_compared = any(fact.path[-1] in attributes_in(write, "condition", " *[<>]") for write in writes)
            if is_compared or float(seconds) > max(request.time_ms for _, request in trace.steps) / 1000 + 1:
                return True
    return False


def judge_failed_write(trace: Trace, references: References) -> Finding | None:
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
    sent = zip(trace.outgoing, *(run.outgoing for run in references.once), strict=False)
    is_handed_over = (
        len(trace.outgoing) > len(once.outgoing)
        or not all(arguments.resembles(usual) for arguments, *usual in sent)
        or not references.places(trace.writes(0)) <= references.places(once.writes(0))
    )
    # A single write is often optional, like that of a cache or a statistic. A transaction rarely is.
    verdict = Verdict.FINDING if write.operation in TRANSACTIONS and not is_handed_over else Verdict.ADVICE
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
    return Finding(problem, kind, write, verdict, symptom, evidence=Evidence(trace.side_by_side(headings), *items))
