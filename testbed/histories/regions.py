"""Checks the history of a global table against last-writer-wins semantics.

All regions must converge. A value that a region has replaced must never reappear there, and must not be the final value
anywhere. These rules do not need synchronized clocks, because a write supersedes everything that its region had before.
"""

import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from testbed.histories.records import Action, Call, Outcome, by_key


def check_regions(
    calls: Mapping[str, Iterable[Call]],
    final: Mapping[str, Mapping[str, str]],
    *,
    lost: Collection[str] = (),
    clock_error_s: float = math.inf,
) -> list[str]:
    """Check the calls of all regions, and return at most one violation per key.

    - `calls`: each region's reads, puts, deletes and swaps on an initially empty table. Values need not be unique.
    - `final`: each surviving region's values by key, after replication has finished.
    - `lost`: the regions that were lost before they had replicated all their writes.
    - `clock_error_s`: if two writes are further apart than this, the later must win, regardless of their regions.
    """
    keyed = {region: by_key(of_region) for region, of_region in calls.items()}
    found = []
    for key in sorted(set().union(*keyed.values(), *final.values())):
        item = _Item(key, {region: keys.get(key, []) for region, keys in keyed.items()})
        ends = {region: values.get(key) for region, values in final.items()}
        if problem := next(item.problems(ends, lost, clock_error_s), ""):
            found.append(f"{key}: {problem}")
    return found


def _writes(call: Call) -> bool:
    return call.action is not Action.READ and not call.failed


def _observes(call: Call) -> bool:
    returns_value = call.action is Action.SWAP_IF or (not call.failed and (call.action is Action.READ or call.sees_old))
    return returns_value and not call.is_open


def _seen_by(call: Call) -> str | None:
    return call.expected if call.action is Action.SWAP_IF and not call.failed else call.observed


def _invoked_at(call: Call) -> float:
    return call.invoked_at


class _Item:
    """The calls on one key in all regions."""

    def __init__(self, key: str, calls: Mapping[str, list[Call]]) -> None:
        self._calls = {region: sorted(of_region, key=_invoked_at) for region, of_region in calls.items()}
        beginning = Call(key=key, action=Action.DELETE, invoked_at=-math.inf, returned_at=-math.inf)
        self._writers: defaultdict[str | None, list[Call]] = defaultdict(list, {None: [beginning]})
        for call in sorted((call for some in calls.values() for call in some if _writes(call)), key=_invoked_at):
            self._writers[call.value].append(call)
        # For each (region, id of a write), the earliest response that proves that the region had applied the write.
        self._proofs = {(region, id(beginning)): beginning for region in calls}
        for region, of_region in calls.items():
            for call in sorted(of_region, key=lambda call: call.returned_at):
                if _writes(call) and not call.is_open:
                    self._proofs.setdefault((region, id(call)), call)
                if _observes(call) and len(sources := self._sources(call)) == 1:
                    self._proofs.setdefault((region, id(sources[0])), call)

    def _sources(self, observer: Call) -> list[Call]:
        """Return the writes whose value `observer` may have seen."""
        writers = self._writers[_seen_by(observer)]
        return writers[: bisect_right(writers, observer.returned_at, key=_invoked_at)]

    def _replacement(self, write: Call, region: str, before_s: float) -> Call | None:
        """Return a call that proves that `region` had replaced `write` before `before_s`, if there is one."""
        proof = self._proofs.get((region, id(write)))
        if proof is None or proof.returned_at >= before_s:
            return None
        if proof is not write and _writes(proof):
            return proof
        calls = self._calls[region]
        for place in range(bisect_right(calls, proof.returned_at, key=_invoked_at), len(calls)):
            call = calls[place]
            if call.invoked_at >= before_s:
                break
            sees_another = _observes(call) and not call.is_eventual and _seen_by(call) != write.value
            if call.returned_at < before_s and (_writes(call) or sees_another):
                return call
        return None

    def problems(self, ends: Mapping[str, str | None], lost: Collection[str], clock_error_s: float) -> Iterator[str]:
        """Yield the violations for this key: first those in the final values, then those in the responses."""
        values = set(ends.values())
        if len(values) > 1:
            yield f"regions differ: {dict(ends)}"
        elif values:
            yield from self._final_value_problems(values.pop(), lost, clock_error_s)
        for region, calls in self._calls.items():
            for call in filter(_observes, calls):
                sources = self._sources(call)
                if not sources:
                    yield f"{region} returned a value that had not been written: {call.describe()}"
                elif not call.is_eventual and all(self._replacement(w, region, call.invoked_at) for w in sources[::-1]):
                    yield f"a value that {region} had replaced reappeared: {call.describe()}"

    def _final_value_problems(self, value: str | None, lost: Collection[str], clock_error_s: float) -> Iterator[str]:
        kept = [region for region in self._calls if region not in lost]
        done = (call for region in kept for call in self._calls[region] if _writes(call) and call.outcome is Outcome.OK)
        last = max(done, key=_invoked_at, default=None)
        why = "which was never written"
        for write in self._writers[value]:
            later = next(filter(None, (self._replacement(write, region, math.inf) for region in kept)), None)
            if later is None and last is not None and last.invoked_at - write.returned_at > clock_error_s:
                later = last
            if later is None:
                return
            why = f"which is superseded by {later.describe()}"
        yield f"the final value is {'nothing' if value is None else repr(value)}, {why}"
