"""Checks a grow-only set for lost, resurrected and phantom elements.

A strongly consistent read must contain every element that was acknowledged, or returned by another such read, before it
began. It may contain elements whose insertion has an unknown outcome, and must contain no others.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

from testbed.histories.records import Action, Call, elements_of
from testbed.histories.results import Verdict


@dataclass(frozen=True, slots=True, kw_only=True)
class SetReport:
    """The result of checking one set.

    - `lost`: elements that were known to exist, but are missing from the last read.
    - `resurrected`: elements that were missing from one read and present in a later one.
    - `phantoms`: elements that a read returned before any client had tried to insert them.
    - `unread`: the number of elements that were acknowledged after the last strong read began, and so are unchecked.
    """

    acknowledged: int
    unknown: int
    reads: int
    lost: tuple[str, ...]
    resurrected: tuple[str, ...]
    phantoms: tuple[str, ...]
    unread: int

    @property
    def verdict(self) -> Verdict:
        """The result of the check. It is UNDECIDED if there is no violation but some elements are unchecked."""
        if self.lost or self.resurrected or self.phantoms:
            return Verdict.VIOLATED
        return Verdict.UNDECIDED if self.unread else Verdict.LINEARIZABLE

    def text(self) -> str:
        """Describe the problems, one kind per line. Returns "" if there are none."""
        named = {"lost": self.lost, "resurrected": self.resurrected, "phantom": self.phantoms}
        lines = [f"{name}: {', '.join(elements[:20])}" for name, elements in named.items() if elements]
        if self.unread:
            lines.append(f"{self.unread} acknowledged after the last strong read began (not checked)")
        return "\n".join(lines)


def check_set(calls: Sequence[Call]) -> SetReport:
    """Check the insertions and reads of one set. Eventually consistent reads are checked only for phantoms."""
    inserts = [call for call in calls if call.action is Action.INSERT and not call.failed]
    reads = [call for call in calls if call.action is Action.READ and not call.is_open]
    strong = sorted((call for call in reads if call.is_strong), key=lambda call: call.invoked_at)
    began: dict[str, float] = {}
    for call in inserts:
        element = call.value or ""
        began[element] = min(call.invoked_at, began.get(element, math.inf))
    phantoms = [
        element
        for call in reads
        for element in elements_of(call.observed)
        if began.get(element, math.inf) > call.returned_at
    ]
    acknowledged = [call for call in inserts if not call.is_open]
    missing, resurrected = _missing_and_resurrected(strong, acknowledged)
    last_began = strong[-1].invoked_at if strong else -math.inf
    return SetReport(
        acknowledged=len(acknowledged),
        unknown=len(inserts) - len(acknowledged),
        reads=len(strong),
        lost=tuple(missing),
        resurrected=tuple(resurrected),
        phantoms=tuple(dict.fromkeys(phantoms)),
        unread=sum(call.returned_at >= last_began for call in acknowledged),
    )


def _missing_and_resurrected(strong: Sequence[Call], acknowledged: Sequence[Call]) -> tuple[list[str], list[str]]:
    """Return the elements that are missing at the end, and the elements that went missing and reappeared."""
    # An element is known to exist once its insertion is acknowledged or a read has returned it.
    facts: list[tuple[float, list[str]]] = [(call.returned_at, [call.value or ""]) for call in acknowledged]
    facts += [(call.returned_at, elements_of(call.observed)) for call in strong]
    facts.sort(key=lambda fact: fact[0], reverse=True)
    known: set[str] = set()
    missing: dict[str, None] = {}
    resurrected: dict[str, None] = {}
    for read in strong:
        while facts and facts[-1][0] < read.invoked_at:
            known.update(facts.pop()[1])
        shown = set(elements_of(read.observed))
        for element in [element for element in missing if element in shown]:
            del missing[element]
            resurrected[element] = None
        missing.update(dict.fromkeys(sorted(known - shown)))
    return list(missing), list(resurrected)
