"""Fixed seeds find no violation. CI runs many more, different ones for each commit."""

import pytest

from simulation.base.situations import NAMES
from simulation.batch.pool import Pool
from simulation.run import run_seed

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(600)]

CORE_SEEDS = 20


@pytest.mark.fast
def test_a_short_run_with_faults_has_no_violation() -> None:
    report = run_seed(1, only="transactions")
    assert not report.violation
    assert not report.undecided
    assert report.faults
    assert report.answered > 0


@pytest.mark.rotating("simulation", "replication")
def test_raft_simulation_passes_on_fixed_seeds_and_reaches_most_edge_cases() -> None:
    with Pool(2, ["core"]) as workers:
        outcomes = list(workers.run(iter(range(1, CORE_SEEDS + 1)), lambda: True))
    assert not [f"make sim CORE=1 SEED={run.seed}: {run.violation}" for run in outcomes if not run.is_good]
    # A simulation in which nothing happens proves nothing.
    for name in ("answered", "elections", "crashes", "snapshots", "splits"):
        assert sum(outcome.counts[name] for outcome in outcomes) > CORE_SEEDS // 2, name
    assert len({name for outcome in outcomes for name in outcome.situations}) > len(NAMES) // 2
    assert len({outcome.digest for outcome in outcomes}) == CORE_SEEDS
