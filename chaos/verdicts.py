"""Checks the clients' history with testbed.histories.check, and checks for unexpected responses. Pure.

A check that gave up does not count as passed.
"""

from collections.abc import Mapping, Sequence

from chaos.result import Verdict
from testbed.histories.check import check_history
from testbed.histories.records import Call
from testbed.histories.results import Verdict as Found

RESPONSES_SHOWN_MAX = 5
LINES_SHOWN_MAX = 50


def of_history(calls: Sequence[Call], totals: Mapping[str, int]) -> list[Verdict]:
    """Return a verdict from each checker that applies to the history. `totals` has each bank's expected total."""
    return [
        Verdict(
            name=finding.checker,
            held=finding.verdict is Found.LINEARIZABLE,
            decided=finding.verdict is not Found.UNDECIDED,
            detail=finding.summary,
            violations=tuple(finding.details.splitlines()[:LINES_SHOWN_MAX]),
        )
        for finding in check_history(calls, totals).findings
    ]


def check_responses(unexpected: Sequence[str]) -> Verdict:
    """Return a verdict that fails if any client received a response that no fault can explain."""
    return Verdict(
        name="answers",
        held=not unexpected,
        detail="every error was a refused request or an unknown outcome",
        violations=tuple(unexpected[:RESPONSES_SHOWN_MAX]),
    )
