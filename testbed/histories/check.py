"""Runs all checkers on one history, for `trizone history check` and chaos runs.

Invariant: the actions on a key and the history's header determine its checker. Whatever cannot be checked is reported,
never silently skipped.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from runtime.plurals import counted
from testbed.histories.linearizability import check_linearizability
from testbed.histories.records import Action, Call, by_key
from testbed.histories.results import Verdict
from testbed.histories.sessions import report_sessions
from testbed.histories.sets import check_set
from testbed.histories.staleness import SessionReport, to_text
from testbed.histories.totals import check_bounds, check_total

# The maximum number of keys whose violations are explained in detail.
EXPLAINED_MAX = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckerFinding:
    """The result of one checker. `details` is a multi-line explanation of a violated or undecided result."""

    checker: str
    verdict: Verdict
    summary: str
    details: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryFindings:
    """The results of all checkers for one history, and the report on its eventually consistent reads."""

    findings: tuple[CheckerFinding, ...]
    sessions: SessionReport

    @property
    def verdict(self) -> Verdict:
        """The worst verdict of any checker, or UNDECIDED if there was nothing to check."""
        verdicts = {finding.verdict for finding in self.findings}
        if Verdict.VIOLATED in verdicts:
            return Verdict.VIOLATED
        return Verdict.LINEARIZABLE if verdicts == {Verdict.LINEARIZABLE} else Verdict.UNDECIDED


def check_history(calls: Iterable[Call], totals: Mapping[str, int] | None = None) -> HistoryFindings:
    """Run every checker that applies to the calls. `totals` maps each key that is a bank to its expected total."""
    keys = by_key(calls)
    banks = {key: own for key, own in keys.items() if key in (totals or {})}
    sets = {key: own for key, own in keys.items() if any(call.action is Action.INSERT for call in own)}
    others = {key: own for key, own in keys.items() if key not in banks and key not in sets}
    counters = {key: own for key, own in others.items() if {call.action for call in own} == {Action.READ, Action.ADD}}
    sessions = report_sessions(call for own in others.values() for call in own)
    findings = []
    if others:
        findings.append(_linearizability_finding(others))
    if counters:
        problems = {key: check_bounds(own) for key, own in counters.items()}
        findings.append(_finding_from_problems("counter bounds", problems, counters))
    if banks:
        problems = {key: check_total(own, (totals or {})[key]) for key, own in banks.items()}
        findings.append(_finding_from_problems("bank totals", problems, banks))
    if sets:
        findings.append(_set_finding(sets))
    if sessions.total.reads or sessions.phantoms:
        findings.append(_eventual_read_finding(sessions))
    return HistoryFindings(findings=tuple(findings), sessions=sessions)


def _linearizability_finding(keys: Mapping[str, Sequence[Call]]) -> CheckerFinding:
    results = {key: check_linearizability(own) for key, own in keys.items()}
    bad = {key: found for key, found in results.items() if found.verdict is not Verdict.LINEARIZABLE}
    violated = [key for key, found in bad.items() if found.verdict is Verdict.VIOLATED]
    count = sum(not call.is_eventual for own in keys.values() for call in own)
    unknown = sum(call.is_open for own in keys.values() for call in own)
    summary = f"{counted(count, 'call')} on {counted(len(keys), 'key')}, {unknown} with an unknown outcome"
    if bad:
        summary += f": {counted(len(violated), 'key')} violated, {len(bad) - len(violated)} undecided"
    shown = [*violated, *(key for key in bad if key not in violated)][:EXPLAINED_MAX]
    return CheckerFinding(
        checker="linearizability",
        verdict=_worst(found.verdict for found in results.values()),
        summary=summary,
        details="\n".join(f"{key}: {results[key].verdict.name}: {results[key].text()}" for key in shown),
    )


def _finding_from_problems(
    checker: str, problems: Mapping[str, Sequence[str]], keys: Mapping[str, Sequence[Call]]
) -> CheckerFinding:
    found = [f"{key}: {problem}" for key, own in problems.items() for problem in own]
    reads = sum(call.action is Action.READ and not call.is_open for own in keys.values() for call in own)
    return CheckerFinding(
        checker=checker,
        verdict=Verdict.VIOLATED if found else Verdict.LINEARIZABLE,
        summary=f"{counted(reads, 'read')} of {counted(len(keys), 'key')}" + (f": {len(found)} wrong" if found else ""),
        details="\n".join(found),
    )


def _set_finding(keys: Mapping[str, Sequence[Call]]) -> CheckerFinding:
    reports = {key: check_set(own) for key, own in keys.items()}
    return CheckerFinding(
        checker="sets",
        verdict=_worst(report.verdict for report in reports.values()),
        summary=f"{sum(report.acknowledged for report in reports.values())} elements acknowledged, "
        f"{sum(report.unknown for report in reports.values())} unknown: "
        f"{sum(len(report.lost) for report in reports.values())} lost, "
        f"{sum(len(report.resurrected) for report in reports.values())} resurrected, "
        f"{sum(len(report.phantoms) for report in reports.values())} phantom",
        details="\n".join(f"{key}: {report.text()}" for key, report in reports.items() if report.text()),
    )


def _eventual_read_finding(sessions: SessionReport) -> CheckerFinding:
    return CheckerFinding(
        checker="eventual reads show what somebody wrote",
        verdict=Verdict.LINEARIZABLE if sessions.is_sound else Verdict.VIOLATED,
        summary=counted(sessions.total.reads + len(sessions.phantoms), "read")
        + (f": {counted(len(sessions.phantoms), 'phantom')}" if sessions.phantoms else ""),
        details="" if sessions.is_sound else to_text(sessions),
    )


def _worst(verdicts: Iterable[Verdict]) -> Verdict:
    return max(verdicts, key=(Verdict.LINEARIZABLE, Verdict.UNDECIDED, Verdict.VIOLATED).index)
