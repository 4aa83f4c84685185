"""Evaluates the replay of a finding. Pure."""

from __future__ import annotations

from dataclasses import replace

from .advice import results_without_faults
from .findings import Verdict, labelled
from .injections import LIMIT_BEFORE_FILTER, Injection
from .outside import SENDS_OUTSIDE
from .report import printable
from .runs import Run
from .verdicts import logged_findings


def problem_of_replay(run: Run, injection: Injection) -> str:
    """Return why a replay fails even if its test has passed, or "" if it does not."""
    run = replace(run, includes_helpers=True)
    if SENDS_OUTSIDE in run.obstacle:
        return f"{injection} cannot be evaluated, because Trizone blocks {run.obstacle}"
    if injection.repeats_call:
        if run.obstacle:
            return f"{injection} was left out ({run.obstacle}); explore the test again"
        findings = run.repeated
    elif injection.kind == LIMIT_BEFORE_FILTER:
        findings = [one for one in results_without_faults(run) if one.verdict is Verdict.FINDING]
    elif run.hit is None:
        return f"{injection} was not injected: the test sent no such request; explore it again"
    else:
        findings = list(logged_findings(run))
    texts = {one.identity: [one.headline, *one.evidence.lines(), *labelled({"fix": one.fix})] for one in findings}
    return "\n".join(printable(line) for lines in texts.values() for line in lines)
