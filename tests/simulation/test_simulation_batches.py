"""Fixed seeds find no violation, and together they reach every kind of fault."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from simulation.knobs import Fault
from simulation.pool import Pool
from simulation.run import run_seed

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(600)]

# Enough to see every kind of fault. CI runs further seeds, different ones for each commit.
SEEDS = (4, 6, 9, 14, 15, 16, 17, 26)


@pytest.mark.fast
def test_a_short_run_with_faults_has_no_violation() -> None:
    report = run_seed(1, only="transactions")
    assert not report.violation
    assert not report.undecided
    assert report.faults
    assert report.answered > 0


def test_no_seed_finds_a_violation_and_together_they_see_everything(measured: Callable[[str], None]) -> None:
    with Pool(2) as workers:
        reports = list(workers.run(iter(SEEDS), lambda: True))
    assert not [f"make sim SEED={report.seed}: {report.violation}" for report in reports if report.violation]
    totals = {
        name: sum(report.counts[name] for report in reports)
        for name in ("events", "answered", "unknown", "elections", "crashes", "snapshots", "splits", "undecided")
    }
    measured(f"simulation: {len(reports)} ordinary seeds, {totals}")
    # A simulation in which nothing happens proves nothing.
    assert totals["answered"] > 100 * len(reports)
    assert totals["elections"] > 2 * len(reports)
    assert totals["unknown"] > len(reports)
    assert totals["crashes"] > len(reports)
    assert totals["snapshots"] > 0
    assert totals["splits"] > len(reports) // 2
    assert totals["undecided"] == 0
    for change in ("joins", "drains", "losses"):
        assert any(report.counts[change] for report in reports), change
    assert {fault for report in reports for fault in report.faults} >= {fault.value for fault in Fault}
    assert len({report.digest for report in reports}) == len(reports)
