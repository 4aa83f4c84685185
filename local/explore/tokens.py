"""Tells whether a call has dropped a page token that it took, by comparing its result with the usual one. Pure.

A mapper such as ElectroDB takes every token, and gives it to the application in an encoding of its own.
"""

from collections.abc import Mapping
from typing import Final

from pytest_trizone.callers import Use
from pytest_trizone.explore.results import RESULT_DEPTH_MAX
from pytest_trizone.explore.runs import Run
from pytest_trizone.races.outcomes import Outcome

from runtime.json_type import Json

_EMPTY: Final = ("None", "False", "0", "''")

# By Origin.step: the places in which a call has left anything that might be a page token
Outlines = Mapping[object, frozenset[object]]


def outlines_of(run: Run, results: Mapping[tuple[str, ...], Json]) -> Outlines:
    """`results` has the value and the outgoing calls of each call that has read a page."""
    outlines: dict[object, set[object]] = {}
    for step, result in results.items():
        if "value" in result:
            parts = Outcome.of([result["value"], result["outgoing"]], RESULT_DEPTH_MAX).parts
            outlines[step] = {("outgoing", count) for count in range(len(result["outgoing"]))} | {
                (path[0], *("*" if name.isdigit() else name for name in path[1:]), kind)
                for path, text in parts.items()
                if (kind := parts.get((*path, ""))) and text not in _EMPTY
            }
    for request in run.requests:
        step = run.origin(request).step or ()
        if request.last_key and not request.fault:
            # The result may have such a token even without a fault.
            outlines.pop(step, None)
        elif request.is_write:
            outlines.get(step, set()).add((request.shape, request.caller))
    return {step: frozenset(outline) for step, outline in outlines.items()}


def note_dropped_token(run: Run, outlines: Outlines, usual: Outlines) -> None:
    """Add to the uses of a short page if its call has left nothing that it does not also leave without a token."""
    if (page := run.hit) and page.fault == "short-page":
        step, uses = run.origin(page).step, run.uses(page)
        if step in outlines and step in usual and outlines[step] <= usual[step]:
            uses.discard(Use.PASSED_ON)
            uses.add(Use.DROPPED_REST)
