"""A shortened run of the scenario in which one table has every feature, with a split added."""

from pathlib import Path

import pytest
import yaml
from in_process_cli import run_trizone

from chaos import result as results
from chaos import scenario_loader
from testbed.harness.cluster import processes_below
from testbed.histories.features import FEATURES

FILE = scenario_loader.FOLDER / "everything-at-once.yaml"
FAULTS = [
    {"fault": "kill", "victim": "any leader", "at": 1, "for": 2},
    {"fault": "split", "partition": 2, "at": 1.5},
    {"fault": "kill_workers", "at": 4},
    {"fault": "kill_region", "region": "us-west-1", "at": 5, "for": 3},
    {"fault": "archive_away", "at": 6, "for": 2},
]


@pytest.mark.unit
@pytest.mark.parametrize("workload", ["regions", "backups"])
def test_all_features_scenario_requires_the_regions_and_backups_workloads(workload: str) -> None:
    with pytest.raises(scenario_loader.ScenarioError, match="requires `regions:` and `backups:`"):
        scenario_loader.load(
            FILE.read_text().replace(f"  {workload}: {{c", "  #").replace(f"  {workload}: {{e", "  #"), "it"
        )


@pytest.mark.rotating("chaos", "cli/chaos", "testbed/histories")
@pytest.mark.cluster
@pytest.mark.timeout(500)
def test_table_with_every_feature_enabled_stays_correct_under_faults(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    short = yaml.safe_load(FILE.read_text()) | {"seconds": 9, "faults": FAULTS, "expect": {}}
    short["workload"]["hot"] = {"writes": 5, "item_bytes": 100}
    short["workload"]["backups"]["every_ms"] = 8000
    (tmp_path / "short.yaml").write_text(yaml.safe_dump(short))
    ended = run_trizone("chaos", "run", tmp_path / "short.yaml", "--seed", 1, "--report", tmp_path)
    found = results.load(tmp_path / "result.json")
    assert found.correctness == "passed", ended.out + ended.err
    assert [(split.parent, split.child) for split in found.splits] == [(2, 4)]
    assert {total.kind: total.ok for total in found.totals}["hot"] > 0
    feature_checks = {
        "streams have every change",
        "indexes equal the table",
        "the function saw every change",
        "only expired items are deleted",
        "restores equal the table",
    }
    assert len(feature_checks) == len(FEATURES)
    bank_checks = {"bank totals", "transfers happen once", "restored banks"}
    region_checks = {"regions are equal", "last writer wins"}
    assert {verdict.name for verdict in found.verdicts} >= feature_checks | bank_checks | region_checks
    assert not processes_below(tmp_path)
