"""`trizone doctor`: the level and text of each check, and its report on a data directory."""

import json
import os
from pathlib import Path

import pytest
from in_process_cli import run_trizone

from cli.inspection import installation, machine
from cli.inspection.condition import data_findings, port_finding
from cli.inspection.findings import DoctorFinding, Level
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[2]
HERE = Path("/somewhere")
GB = 1000**3
SETTINGS: ClusterSettings = load_settings((ROOT / "cluster.yaml").read_text(), "cluster.yaml")
STOPPED = {"name": "n1", "node": "n1", "state": "stopped", "bytes": 5, "findings": [], "format": 5, "cluster": "c"}


@pytest.mark.parametrize(
    ("finding", "level", "expected"),
    [
        (installation.python_finding((3, 13, 2), optimised=True), Level.PROBLEM, "needs 3.14"),
        (installation.python_finding((3, 14, 2), optimised=False), Level.WARNING, "without profile-guided"),
        (installation.python_finding((3, 14, 2), optimised=True), Level.OK, "3.14.2"),
        (installation.python_finding((3, 15, 0), optimised=True), Level.PROBLEM, "needs 3.14"),
        (installation.package_finding(["a>=1"], [], {"a": "2rc1"}), Level.OK, "all versions are supported"),
        (installation.package_finding(["a>=1"], ["a==1", "b==1"], {"a": "2", "b": "2"}), Level.OK, "lock: a 2"),
        (installation.package_finding(["a"], [], {}), Level.PROBLEM, "not installed: a"),
        (installation.package_finding(["a==1"], [], {"a": "2"}), Level.PROBLEM, "a 2 instead of ==1"),
        (installation.package_finding(["a>=3"], [], {"a": "2"}), Level.PROBLEM, "a 2 instead of >=3"),
        (machine.open_files_finding(256), Level.PROBLEM, "256"),
        (machine.open_files_finding(4096), Level.WARNING, "4096"),
        (machine.open_files_finding(1 << 20), Level.OK, "1048576"),
        (machine.cores_finding(cores=2, nodes=3), Level.WARNING, "2 available for 3 nodes"),
        (machine.cores_finding(cores=4, nodes=3), Level.OK, "4"),
        (machine.space_finding(HERE, GB // 2), Level.PROBLEM, "0.5 GB"),
        (machine.space_finding(HERE, 2 * GB), Level.WARNING, "2.0 GB"),
        (machine.space_finding(HERE, 50 * GB), Level.OK, "50.0 GB"),
        (machine.file_system_finding(HERE, "tmpfs"), Level.WARNING, "in memory"),
        (machine.file_system_finding(HERE, "nfs4"), Level.WARNING, "network file system"),
        (machine.file_system_finding(HERE, "ext4"), Level.OK, "ext4"),
        (machine.sync_finding(median_ms=0.4, longest_ms=9), Level.OK, "0.40 ms"),
        (machine.sync_finding(median_ms=40, longest_ms=90), Level.WARNING, "every write waits"),
        (next(data_findings(STOPPED, "c", "")), Level.OK, "format 5"),
        (next(data_findings(STOPPED | {"format": 99}, "c", "")), Level.PROBLEM, "storage format 99"),
        (next(data_findings(STOPPED, "other", "")), Level.PROBLEM, "belongs to cluster c"),
        (next(data_findings(STOPPED | {"node": "n2"}, "c", "")), Level.PROBLEM, "belongs to node n2"),
        (next(data_findings(STOPPED | {"findings": ["bad"]}, "c", "")), Level.PROBLEM, "bad"),
        (next(data_findings(STOPPED | {"name": "n1.lost-1"}, "c", "")), Level.WARNING, "set aside"),
    ],
)
def test_each_doctor_check_reports_the_right_severity_and_message(
    finding: DoctorFinding, level: Level, expected: str
) -> None:
    assert finding.level is level
    assert expected in finding.text
    assert bool(finding.advice) is (level is not Level.OK)


@pytest.mark.parametrize(
    ("marker", "tool"),
    [("uv-receipt.toml", "uv tool"), ("pipx_metadata.json", "pipx"), (".installed", "make"), ("other", "/py -m pip")],
)
def test_advice_to_reinstall_names_the_tool_that_made_the_environment(tmp_path: Path, marker: str, tool: str) -> None:
    (tmp_path / marker).touch()
    advice = installation.reinstall_advice("/py", tmp_path)
    assert (advice.startswith(f"`{tool} "), "/py" in advice) == (True, True)


def test_allowed_package_versions_honour_environment_markers() -> None:
    lines = ["A_b==1; python_version < '3'", "a-b==2; python_version >= '3'", "c>=1", "d==1; extra == 'dev'", "c<3"]
    assert installation.allowed_versions(lines) == {"a-b": "==2", "c": ">=1,<3"}


def test_only_port_conflicts_that_would_block_startup_are_reported() -> None:
    busy = {SETTINGS.nodes[0].port, SETTINGS.routers[0].http_port}

    def port_text(running: frozenset[str], *, is_new: bool) -> str:
        return port_finding(SETTINGS, running, lambda _, port: port not in busy, is_new=is_new, option="").text

    assert port_text(frozenset(), is_new=False).count("(") == 2
    # `up` would choose another port for the node, not for clients.
    assert "r1.http_port" in port_text(frozenset(), is_new=True)
    assert "n1.port" not in port_text(frozenset(), is_new=True)
    assert port_text(frozenset(("n1", "r1")), is_new=False).startswith("free")


def test_doctor_accepts_this_installation_and_reports_a_damaged_directory(tmp_path: Path) -> None:
    data = tmp_path / "data"
    result = run_trizone("doctor", "--data", data, "--config", ROOT / "none.yaml", "--json")
    found = {finding["about"]: finding for finding in json.loads(result.out)["findings"]}
    assert {found[about]["level"] for about in ("packages", "engine", "data")} == {"ok"}
    assert list(tmp_path.iterdir()) == []
    (data / "nodes" / "n1").mkdir(parents=True)
    (data / "run").mkdir()
    (data / "cluster.yaml").write_text("nodes: 5\n")
    os.chmod(data, 0o755)
    result = run_trizone("doctor", "--data", data)
    assert result.code == 1
    for expected in ("problem  settings", "cluster-id is missing", f"next: chmod 700 {data}", "there is no store in"):
        assert expected in result.out
