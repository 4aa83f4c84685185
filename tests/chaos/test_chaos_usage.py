"""`trizone chaos` reports incorrect usage before anything runs, with exit code 2 and no traceback."""

import os
import signal
from pathlib import Path

import pytest
from refusals import refusal

from chaos import scenario_loader
from chaos.runner import Run
from chaos.saved import RunFolder
from chaos.scenario_loader import ScenarioError
from chaos.targets.base import TargetError
from cli.chaos.commands import run as run_command
from cli.chaos.commands import show_report
from scripts import measure_catch_up

pytestmark = pytest.mark.unit

SCENARIO = """\
name: mine
about: Injects one fault.
seconds: 20
workload: {probes: {}}
faults:
  - {fault: kill, victim: any node, at: 1, for: 1, name: first}
"""


@pytest.mark.parametrize("name", ["disk-full", "lost-disk", "corrupted-sst", "corrupted-journal"])
def test_a_scenario_that_needs_local_processes_is_refused_for_containers(name: str, tmp_path: Path) -> None:
    assert "accesses their files" in refusal(run_command, name, against="compose", report=tmp_path / "r").usage_message
    assert not (tmp_path / "r").exists()


def test_scenario_with_a_network_disconnect_requires_containers() -> None:
    mixed = SCENARIO + "  - {fault: mix, at: 2, for: 1, of: [{fault: disconnect, victim: any az}]}\n"
    assert scenario_loader.load(mixed, "mine.yaml").needs_containers
    with pytest.raises(ScenarioError, match="cannot combine faults"):
        scenario_loader.load(mixed + "  - {fault: disk_full, victim: any node, at: 3, for: 1}\n", "mine.yaml")


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("{fault: cut, victim: n1, to: same as nosuch, at: 2, for: 1}", "no earlier fault is named 'nosuch'"),
        ("{fault: mix, at: 2, for: 1, of: [{fault: kill, victim: other than nosuch}]}", "is named 'nosuch'"),
        ("{fault: slow-disk, victim: any router, ms: 5, at: 2, for: 1}", "slow-disk applies only to nodes"),
        ("{fault: damage, victim: r1, file: sst, at: 2}", "damage applies only to nodes, but r1 is a router"),
        ("{fault: mix, at: 2, for: 1, of: [{fault: stall, victim: r2, ms: 9}]}", "stall applies only to nodes"),
    ],
)
def test_invalid_fault_target_in_a_scenario_is_reported_with_its_line_number(line: str, expected: str) -> None:
    with pytest.raises(ScenarioError) as caught:
        scenario_loader.load(f"{SCENARIO}  - {line}\n", "mine.yaml")
    assert str(caught.value).startswith("mine.yaml:7: ")
    assert expected in str(caught.value)


def test_settings_are_checked_before_a_cluster_is_started() -> None:
    with pytest.raises(ScenarioError) as caught:
        scenario_loader.load(f"{SCENARIO}settings:\n  partitions:\n    count: many\n", "mine.yaml")
    assert str(caught.value).startswith("mine.yaml:9: settings.partitions.count: ")
    scenario_loader.load(f"{SCENARIO}settings: {{partitions: {{count: 2}}}}\n", "mine.yaml")


def test_unreadable_or_binary_scenario_file_is_refused(tmp_path: Path) -> None:
    (tmp_path / "bad.yaml").write_bytes(b"name: \xff\xfe\n")
    assert "bad.yaml:1: not valid UTF-8" in refusal(run_command, str(tmp_path / "bad.yaml")).usage_message
    assert "Is a directory" in refusal(run_command, f"{tmp_path}/").usage_message


def test_unusable_report_directory_is_refused_before_the_run(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("x")
    for report in (tmp_path / "file", tmp_path / "file" / "below"):
        assert "cannot save the results" in refusal(run_command, "kill-leader", report=report).usage_message


def test_report_command_refuses_a_file_that_is_not_a_result(tmp_path: Path) -> None:
    (tmp_path / "README.md").write_text("# no result\n")
    (tmp_path / "other.json").write_text('{"format": 1}')
    for path in (tmp_path / "README.md", tmp_path / "other.json", tmp_path):
        message = refusal(show_report, path).usage_message
        assert "pydantic" not in message
        assert str(path) in message


class UnstartableTarget:
    kind = "unstartable"
    members = ()

    def start(self) -> None:
        raise TargetError("it does not start")

    def log_text(self, name: str) -> str:
        return ""

    def close(self) -> None:
        pass


def test_reused_report_directory_drops_the_logs_of_the_previous_run(tmp_path: Path) -> None:
    loaded = scenario_loader.load(SCENARIO, "mine.yaml")

    def run_scenario(log_names: list[str]) -> None:
        run = Run(loaded, 1, UnstartableTarget(), tmp_path, command="again")  # type: ignore[arg-type]
        run._folder.log_names = log_names
        run.run()

    (tmp_path / "logs").mkdir()
    for name in ("r9.log", "mine.log"):
        (tmp_path / "logs" / name).write_text("old")
    run_scenario(["logs/r9.log"])
    assert (tmp_path / "logs" / "r9.log").exists()
    run_scenario([])
    # Only logs that an earlier run has listed are deleted.
    assert os.listdir(tmp_path / "logs") == ["mine.log"]
    assert RunFolder.RESULT in os.listdir(tmp_path)


def test_catch_up_benchmark_removes_its_files_after_sigterm_or_failure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(measure_catch_up.tempfile, "tempdir", str(tmp_path))

    class TerminatedTarget(UnstartableTarget):
        def __init__(self, directory: Path) -> None:
            (directory / "data").mkdir()

        def start(self) -> None:
            os.kill(os.getpid(), signal.SIGTERM)
            signal.pause()

        def close(self) -> None:
            raise TargetError("left behind: n1")

    class FailingTarget(TerminatedTarget):
        def start(self) -> None:
            raise TargetError("it does not start")

        def close(self) -> None:
            pass

    before = signal.getsignal(signal.SIGTERM)
    try:
        monkeypatch.setattr(measure_catch_up, "LocalTarget", TerminatedTarget)
        with pytest.raises(SystemExit) as caught:
            measure_catch_up.app(["--writes", "1"])
        assert caught.value.code
        assert os.listdir(tmp_path) == []
        monkeypatch.setattr(measure_catch_up, "LocalTarget", FailingTarget)
        with pytest.raises(SystemExit) as caught:
            measure_catch_up.app(["--writes", "1"])
        assert caught.value.code == 1
        assert os.listdir(tmp_path) == []
        assert "measurement failed: it does not start" in capsys.readouterr().err
    finally:
        signal.signal(signal.SIGTERM, before)
