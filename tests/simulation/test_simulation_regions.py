"""Global tables over three simulated clusters with faults."""

import re

import pytest

from services.global_tables import horizon
from services.global_tables.lifecycle import Membership
from simulation.base import sampling
from simulation.regions import run
from simulation.report import Report
from simulation.run import run_seed

pytestmark = [
    pytest.mark.simulation,
    pytest.mark.timeout(400),
    pytest.mark.rotating("simulation", "services/global_tables"),
]


@pytest.fixture(scope="module")
def eventual() -> Report:
    return run_seed(5, only="regions", splits=False)


def test_regions_converge_after_region_loss_and_replication_log_truncation(eventual: Report) -> None:
    assert not eventual.violation
    for count in ("added", "removed_lost", "healed", "horizons"):
        assert eventual.of_kind[count], f"the count {count} is zero: choose another seed"


def test_a_seed_gives_the_same_run_in_another_process(digest_in_another_process, eventual: Report) -> None:
    assert digest_in_another_process("--regions", "--splits", "0", "--seed", str(eventual.seed)) == eventual.digest


def test_writes_lost_by_abandoning_a_region_too_early_are_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """The defect: a region is abandoned if each replica has failed to reach it at some time in the past."""
    # Without a fault phase, this seed only adds two replicas, and removes one while the links heal.
    monkeypatch.setattr(run, "FAULTS_S", 0.0)
    monkeypatch.setattr(sampling, "_EXTRA_LOADS_PROBABILITY", 0.0)
    control = run_seed(56, only="regions", splits=False)
    assert (control.violation, control.of_kind["removed_healing"]) == ("", 1)
    monkeypatch.setattr(Membership, "_are_leavers_unreached", lambda _self, _group: True)
    assert "superseded by" in run_seed(56, only="regions", splits=False).violation


def test_writes_lost_by_dropping_version_metadata_too_early_are_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """The defect: the horizon moves after its interval, without querying the other replicas."""

    async def always(*_arguments) -> bool:
        return True

    monkeypatch.setattr(horizon, "_is_settled", always)
    monkeypatch.setattr(run, "BOUND_S", 40.0)
    # An item differs either from its newest write or between two regions, depending on which one dropped the version.
    lost_write = re.compile(r"its largest version|is \w+ in [\w-]+, and \w+ in ")
    # About one seed in three shows the defect, and any change to the nodes' timing changes which ones do.
    assert any(lost_write.search(run_seed(seed, only="regions", splits=False).violation) for seed in range(2, 14))


@pytest.mark.usefixtures("fixed_nodes")
def test_a_strong_global_table_stays_linearizable_when_a_region_fails() -> None:
    report = run_seed(29, only="regions")
    assert not report.violation
    assert not report.undecided
    assert report.of_kind["strong_calls"] > 100
