"""Checks that a stream has every change to each item, exactly once and in order.

A record's old image must equal the new image of the item's previous record, so a lost, duplicated or reordered record
breaks this chain. A chain cannot reveal losses at its ends, or changes that cancel out. Those are checked separately
when the writes and the table's contents are known.
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from runtime.plurals import counted
from testbed.histories.check import CheckerFinding
from testbed.histories.records import Outcome
from testbed.histories.results import Verdict
from testbed.histories.stream_records import Change, shortened

PROBLEMS_SHOWN_MAX = 20


@dataclass(slots=True, kw_only=True)
class Write:
    """A client's write to one item. Keys and items are canonical texts from `stream_records.item_text`."""

    key: str
    # The item after the write, which no other write produces, or None for a deletion.
    image: str | None
    invoked_at: float
    returned_at: float = math.inf
    outcome: Outcome = Outcome.UNKNOWN
    # The previous item, if there was one and the response returned it.
    replaced: str | None = None


def by_item(changes: Iterable[Change]) -> dict[str, list[Change]]:
    """Group records by item, keeping the order in which they were read."""
    items: dict[str, list[Change]] = {}
    for change in changes:
        items.setdefault(change.key, []).append(change)
    return items


def check_chains(changes: Iterable[Change], *, began_empty: bool = False) -> list[str]:
    """Return the problems that the records alone reveal. If `began_empty`, each item must start with an INSERT."""
    problems = []
    for key, chain in by_item(changes).items():
        if began_empty and chain[0].event != "INSERT":
            problems.append(f"{shortened(key)}: {chain[0]} is the first record of an item that did not exist")
        problems += [f"{shortened(key)}: {problem}" for problem in _chain_problems(chain)]
    return problems


def _chain_problems(chain: Sequence[Change]) -> Iterator[str]:
    once: dict[int, Change] = {}
    for change in chain:
        if change.sequence in once:
            yield f"{change} is a duplicate: its sequence number appeared earlier"
        else:
            once[change.sequence] = change
            yield from _record_problems(change)
    for before, change in pairwise(once.values()):
        if change.sequence < before.sequence:
            yield f"{change} is out of order: it came after {before}"
    # Sort by sequence number, or a single swap would also be reported as three losses.
    for before, change in pairwise(once[sequence] for sequence in sorted(once)):
        if (before.event == "REMOVE") != (change.event == "INSERT"):
            yield f"the chain is broken: {change} cannot follow {before}"
        elif before.has_new and change.has_old and before.new != change.old:
            left, found = _difference(before.new, change.old)
            yield f"the chain is broken: {before} left {left}, but {change} found {found}"
        elif (change.new and change.new == before.new) or (change.old and change.old == before.old):
            yield f"{before} and {change} have the same image, so one of them changes nothing"


def _record_problems(change: Change) -> Iterator[str]:
    for name, image, is_due in (
        ("OldImage", change.old, change.has_old and change.event != "INSERT"),
        ("NewImage", change.new, change.has_new and change.event != "REMOVE"),
    ):
        if (image is not None) != is_due:
            yield f"{change} must have {'its' if is_due else 'no'} {name} in the view {change.view}"
    if change.new is not None and change.new == change.old:
        yield f"{change} changes nothing: its images are equal"


def _difference(one: str | None, other: str | None) -> tuple[str, str]:
    """Shorten two images to the parts around their first difference."""
    one, other = one or "nothing", other or "nothing"
    place = next((place for place, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), 0)
    return shortened(one, around=place), shortened(other, around=place)


def check_writes(changes: Iterable[Change], writes: Iterable[Write]) -> list[str]:
    """Compare records with the writes that clients sent, and return the problems.

    An acknowledged change must appear once and in order, a write in doubt at most once, and no other write at all.
    """
    chains = by_item(changes)
    writes_by_key: dict[str, list[Write]] = {key: [] for key in chains}
    for write in writes:
        writes_by_key.setdefault(write.key, []).append(write)
    problems = []
    for key, own in writes_by_key.items():
        chain = chains.get(key, [])
        found = [*_new_image_problems(chain, own), *_old_image_problems(chain, own)] or _count_problems(chain, own)
        problems += [f"{key}: {problem}" for problem in found]
    return problems


def _new_image_problems(chain: Sequence[Change], writes: Sequence[Write]) -> Iterator[str]:
    if not all(change.has_new for change in chain):
        return
    writers = {write.image: write for write in writes if write.image is not None}
    seen: set[str] = set()
    last_invoked_at = -math.inf
    for change in chain:
        if change.new is None:
            continue
        write = writers.get(change.new)
        if write is None or write.outcome is Outcome.FAILED:
            yield f"{change} shows {change.new}, which {'was rejected' if write else 'was never written'}"
            continue
        if change.new in seen:
            yield f"{change} is a duplicate: {change.new} was written only once"
        elif write.returned_at < last_invoked_at:
            yield f"{change} is out of order: it was acknowledged before the write of an earlier record began"
        seen.add(change.new)
        last_invoked_at = max(last_invoked_at, write.invoked_at)
    for image, write in writers.items():
        if write.outcome is Outcome.OK and image not in seen:
            yield f"lost: {image} was acknowledged at {write.returned_at:.3f} s and has no record"


def _old_image_problems(chain: Sequence[Change], writes: Sequence[Write]) -> Iterator[str]:
    if not all(change.has_old for change in chain):
        return
    replaced = {(change.old, change.event == "REMOVE") for change in chain}
    for write in writes:
        if write.outcome is Outcome.OK and write.replaced and (write.replaced, write.image is None) not in replaced:
            yield f"lost: the write that replaced {write.replaced} at {write.returned_at:.3f} s has no record"


def _count_problems(chain: Sequence[Change], writes: Sequence[Write]) -> Iterator[str]:
    """Check that the number of stream records fits the number of writes.

    No other check covers records without images, or deletes whose response did not return the old item.
    """
    found = Counter(change.event == "REMOVE" for change in chain)
    for removes, name in ((False, "puts and updates"), (True, "deletes")):
        possible = [one for one in writes if (one.image is None) == removes and one.outcome is not Outcome.FAILED]
        certain = [one for one in possible if one.outcome is Outcome.OK and (one.image or one.replaced)]
        if not len(certain) <= found[removes] <= len(possible):
            yield f"{found[removes]} records for {len(certain)} to {len(possible)} {name}"


def check_ends(changes: Iterable[Change], items: Mapping[str, str | None]) -> list[str]:
    """Check that each item's last record matches the table's `items`. An item without records must not exist."""
    last = {change.key: change for change in changes}
    problems = []
    for key, item in items.items():
        change = last.get(key)
        if change is None or change.event == "REMOVE":
            fits = item is None
        else:
            fits = change.new == item if change.has_new else item is not None
        if not fits:
            problems.append(f"{key}: the table has {item or 'nothing'}, but the stream ends with {change or 'nothing'}")
    return problems


def check_saved_records(changes: Sequence[Change]) -> CheckerFinding:
    """Check the records that a consumer saved. The result is UNDECIDED if a lost record could go unnoticed."""
    problems = check_chains(changes)
    items = len({change.key for change in changes})
    summary = f"{counted(len(changes), 'record')} of {counted(items, 'item')}, {counted(len(changes) - items, 'link')}"
    verdict, details = Verdict.LINEARIZABLE, ""
    if problems:
        verdict, details = Verdict.VIOLATED, "\n".join(problems[:PROBLEMS_SHOWN_MAX])
        summary += f": {len(problems)} wrong"
    elif not changes:
        verdict, details = Verdict.UNDECIDED, "there are no records to check"
    elif not all(change.has_new and change.has_old for change in changes):
        verdict = Verdict.UNDECIDED
        details = "no record is duplicated or out of order, but detecting lost records requires NEW_AND_OLD_IMAGES"
    return CheckerFinding(checker="chain of images", verdict=verdict, summary=summary, details=details)
