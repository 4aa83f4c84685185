"""Trizone's performance goals, and whether a measured figure reaches its goal. Pure.

The figures come from results.py (against etcd) and goal_runs.py. Invariant: only a figure that was measured without
errors can reach a goal. A goal that could not be measured has a reason.
"""

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any

from benchmarks.peers.results import Line, find, ratio


@dataclass(frozen=True, slots=True)
class Goal:
    """A limit for one figure. The goals of a `group` are measured together. With `at_least`, larger is better."""

    name: str
    group: str
    title: str
    limit: float
    unit: str
    at_least: bool


def _goals(group: str, at_least: bool, *rows: tuple[str, str, float, str]) -> list[Goal]:
    return [Goal(name, group, title, limit, unit, at_least) for name, title, limit, unit in rows]


GOALS = {
    goal.name: goal
    for goal in (
        *_goals(
            "etcd",
            True,
            ("etcd-put", "PutItem relative to etcd's put", 2.0, "times"),
            ("etcd-strong", "Strong GetItem relative to etcd's linearizable get", 1.8, "times"),
            ("etcd-eventual", "Eventual GetItem relative to etcd's serializable get", 1.5, "times"),
            ("etcd-transact-local", "TransactWriteItems in one partition relative to etcd's Txn", 1.2, "times"),
            ("etcd-transact", "TransactWriteItems in two partitions relative to etcd's Txn", 0.7, "times"),
        ),
        *_goals("start", False, ("start", "Start-up time of `trizone up`", 3.0, "s")),
        *_goals(
            "rates",
            True,
            ("update", "Conditional UpdateItem relative to PutItem", 0.7, "times"),
            ("batch", "BatchWriteItem of 25 items", 40_000, "items/s"),
            ("query20", "Query of 20 items", 5_000, "/s"),
        ),
        *_goals(
            "tail",
            False,
            ("tail-put", "p99 of PutItem relative to etcd's at the same rate", 1.0, "times"),
            ("tail-strong", "p99 of strong GetItem relative to etcd's at the same rate", 1.0, "times"),
            ("tail-eventual", "p99 of eventual GetItem relative to etcd's at the same rate", 1.0, "times"),
        ),
        *_goals(
            "lone",
            False,
            ("lone-put", "p50 of PutItem with a single client", 3.0, "ms"),
            ("lone-strong", "p50 of strong GetItem with a single client", 1.0, "ms"),
        ),
        *_goals(
            "transactions",
            True,
            ("transact", "TransactWriteItems of two items relative to PutItem", 0.25, "times"),
            ("transact-get", "TransactGetItems of two items relative to strong GetItem", 0.5, "times"),
        ),
        *_goals(
            "transactions",
            False,
            ("lone-transact", "p50 of TransactWriteItems with a single client", 6.0, "ms"),
        ),
        *_goals(
            "idle",
            False,
            ("idle-cpu", "Idle cluster of 24 partitions: total CPU", 5.0, "% of a core"),
            ("idle-memory", "Idle cluster of 24 partitions: memory of the largest node", 120.0, "MB"),
        ),
        *_goals(
            "million",
            False,
            ("million-put", "p50 of PutItem at 1 million items relative to 10,000", 1.15, "times"),
            ("million-strong", "p50 of strong GetItem at 1 million items relative to 10,000", 1.15, "times"),
            ("million-eventual", "p50 of eventual GetItem at 1 million items relative to 10,000", 1.15, "times"),
        ),
    )
}
GROUPS = tuple(dict.fromkeys(goal.group for goal in GOALS.values()))


@dataclass(frozen=True, slots=True)
class Verdict:
    """A goal and its measured figure. If the figure is None, `detail` gives the reason."""

    goal: Goal
    figure: float | None
    detail: str = ""

    @property
    def reached(self) -> bool | None:
        """None if the goal was not measured. A figure equal to the limit reaches only an `at_least` goal."""
        if self.figure is None:
            return None
        return self.figure >= self.goal.limit if self.goal.at_least else self.figure < self.goal.limit

    @property
    def status(self) -> str:
        return {None: "not measured", True: "reached", False: "missed"}[self.reached]

    def to_json(self) -> dict[str, Any]:
        return {**asdict(self.goal), "figure": self.figure, "verdict": self.status, "detail": self.detail}


def verdict(name: str, figure: float | None, detail: str = "", *, errors: int = 0) -> Verdict:
    """The verdict for a figure. If there were errors, the goal counts as not measured."""
    if errors:
        return Verdict(GOALS[name], None, f"{errors} errors; {detail}".removesuffix("; "))
    return Verdict(GOALS[name], figure, detail)


def unmeasured(group: str, reason: str) -> list[Verdict]:
    """The verdicts for a group that could not be measured."""
    return [Verdict(goal, None, reason) for goal in GOALS.values() if goal.group == group]


def against_etcd(results: Sequence[Line], reason: str) -> list[Verdict]:
    """The verdicts for the ratios to etcd. `reason` explains why etcd is missing from the comparison, if it is."""
    verdicts = []
    for operation in ("put", "strong", "eventual", "transact-local", "transact"):
        ours, theirs = (find(results, operation, peer) for peer in ("trizone", "etcd"))
        if ours is None or theirs is None:
            verdicts.append(verdict(f"etcd-{operation}", None, reason or "not measured in this run"))
            continue
        detail = f"{ours.operations_per_s:,.0f}/s and {theirs.operations_per_s:,.0f}/s"
        ratio_to_etcd = ratio(results, operation, "etcd")
        if ratio_to_etcd is None:
            detail = f"{ours.errors} errors of Trizone, {theirs.errors} of etcd; {detail}"
        verdicts.append(verdict(f"etcd-{operation}", ratio_to_etcd, detail))
    return verdicts


def report(verdicts: Sequence[Verdict]) -> list[str]:
    """The verdicts as lines of text."""
    text = []
    for result in verdicts:
        limit = f"{'at least' if result.goal.at_least else 'under'} {result.goal.limit:,g} {result.goal.unit}"
        figure = (
            "-"
            if result.figure is None
            else f"{result.figure:,.2f}"
            if result.figure < 100
            else f"{result.figure:,.0f}"
        )
        text.append(f"{result.status:<13}{result.goal.title:<62}{limit:<24}{figure:>9}   {result.detail}".rstrip())
    return text
