"""Complete runs on real processes that pass, miss an expectation, or are interrupted."""

import json
import os
import pty
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

import pytest
from typer.testing import CliRunner

from chaos import result as results
from chaos import scenario_loader
from chaos.injection import FaultServiceClients
from chaos.result import RunResult
from chaos.runner import Run
from chaos.saved import RunFolder
from chaos.targets.local import LocalTarget
from cli.chaos.commands import settings_of
from cli.history import history
from testbed.harness.cluster import processes_below
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(180),
    pytest.mark.rotating("chaos", "cli/chaos", "testbed/histories", separate=True),
]

ROOT = Path(__file__).parents[2]
# Longer than a test may run. An expectation with this limit holds whenever its value was measured.
UNREACHABLE_MS = 600_000

SCENARIO = """\
name: short
about: Kills the leader of a partition, then isolates another node.
seconds: 5
settings: {partitions: {count: 3}}
workload:
  registers: {clients: 4}
  counters: {clients: 2}
  sets: {clients: 2}
  bank: {clients: 2}
  eventual: {each: 1}
  probes: {}
faults:
  - {fault: kill, victim: leader of partition 3, at: 0.5, for: 1, name: first}
  - {fault: isolate, victim: other than first, at: 3.5, for: 1.5}
expect:
  write_gap_ms: {max: %d}
"""


def run_scenario(tmp_path: Path, text: str, seed: int = 7, *, secure: bool = False) -> tuple[RunResult, Path]:
    scenario = scenario_loader.load(text, "short.yaml")
    target = LocalTarget(tmp_path / "cluster", settings=settings_of(scenario), secure=secure)
    directory = tmp_path / "report"
    run = Run(scenario, seed, target, directory, command="trizone chaos run short", rules=FaultServiceClients(target))
    return run.run(), directory


def test_scenario_runs_on_a_new_cluster_and_saves_its_result(tmp_path: Path) -> None:
    found, directory = run_scenario(tmp_path, SCENARIO % UNREACHABLE_MS)
    assert found.passed, (found.broke, found.expectations, found.verdicts, found.events)
    assert results.load(directory / RunFolder.RESULT) == found
    assert [fault.name for fault in found.faults] == ["kill", "isolate"]
    assert {total.kind for total in found.totals} == {"write", "read", "eventual"}
    assert all(total.ok > 0 for total in found.totals)
    assert {verdict.name for verdict in found.verdicts} >= {"linearizability", "sets", "replicas agree"}
    assert found.leaders
    assert found.samples
    # The kill forces an election in the partitions that the victim led.
    assert any(gap.led_by_victim for gap in found.gaps if gap.fault == 0)
    # Every AZ has readers, and some node served them.
    assert {row.az for row in found.staleness} == {"az-a", "az-b", "az-c"}
    assert all(row.served_by for row in found.staleness)
    assert (directory / RunFolder.HISTORY).stat().st_size > 1000
    assert not processes_below(tmp_path)


SLOW_UNTIL_THE_END = """\
name: short
about: Delays a node until just before the final checks.
seconds: 4
workload: {registers: {clients: 2}}
faults:
  - {fault: delay, victim: n3, ms: 100, at: 0.2, for: 3.7}
"""


def test_replicas_are_compared_on_a_node_that_was_slow_and_has_no_router_in_its_az(tmp_path: Path) -> None:
    scenario = scenario_loader.load(SLOW_UNTIL_THE_END, "short.yaml")
    target = LocalTarget(tmp_path / "cluster", routers=2, settings=settings_of(scenario))
    found = Run(scenario, 7, target, tmp_path / "report", command="", rules=FaultServiceClients(target)).run()
    assert found.passed, found.verdicts
    assert found.cluster.nodes["n3"] not in found.cluster.routers.values()
    assert any(verdict.detail.endswith("compared on n1, n2, n3") for verdict in found.verdicts)


TRANSFERS = f"""\
name: short
about: Kills a router that carries transfers, and then the leader of a partition.
seconds: 6
workload: {{transfers: {{clients: 6, think_ms: 5}}}}
faults:
  - {{fault: kill, victim: r1, at: 1, for: 1}}
  - {{fault: kill, victim: leader of partition 3, at: 3, for: 1}}
expect:
  locked_ms: {{max: {UNREACHABLE_MS}}}
"""


def test_bank_transfers_apply_exactly_once_and_keep_the_total_on_a_secure_cluster(tmp_path: Path) -> None:
    found, directory = run_scenario(tmp_path, TRANSFERS + "settings: {security: {encryption: all}}\n", secure=True)
    assert found.passed, (found.broke, found.expectations, found.verdicts, found.events)
    assert {"transfers happen once", "bank totals"} <= {verdict.name for verdict in found.verdicts}
    done = {total.kind: total.ok for total in found.totals}
    assert done["transfer"] > 0
    assert done["total"] > 0
    assert found.locks is not None
    assert found.locks.seen > 0
    assert found.locks.open_at_end == 0
    assert "Transaction lock duration" in (directory / RunFolder.REPORT).read_text()


def test_missed_expectation_fails_the_run_and_keeps_the_logs(tmp_path: Path) -> None:
    found, directory = run_scenario(tmp_path, SCENARIO.replace("for: 1.5", "for: 0.5") % 1)
    assert not found.passed
    assert [line.name for line in found.expectations if not line.held] == ["write_gap_ms"]
    assert all(verdict.held for verdict in found.verdicts), "only the time limit was missed"
    assert (found.correctness, found.timing) == ("passed", "missed")
    (caught_up,) = (event for event in found.events if "caught up" in event.text)
    (recovery,) = (float(line.measured.split()[0]) for line in found.expectations if line.name == "converged")
    assert recovery == pytest.approx(caught_up.at_s - found.faults[-1].ended_s, abs=0.3)
    assert found.machine_load is not None
    assert 0 < found.machine_load.cpu_percent <= 100
    assert found.machine_load.other_cpu_percent < found.machine_load.cpu_percent, "the cluster's own share is left out"
    assert (directory / "logs" / "n1.log").stat().st_size > 0
    assert not processes_below(tmp_path)


@contextmanager
def long_run(tmp_path: Path, output: IO[bytes]) -> Iterator[subprocess.Popen[bytes]]:
    """Start a run of one minute, which the test must interrupt."""
    path = tmp_path / "short.yaml"
    restoring = SCENARIO.replace("  sets: {clients: 2}", "  transfers: {clients: 1}\n  backups: {every_ms: 2000}")
    path.write_text(restoring.replace("seconds: 5", "seconds: 60") % UNREACHABLE_MS)
    command = [
        sys.executable,
        "-m",
        "trizone_server",
        "chaos",
        "run",
        str(path),
        "--seed",
        "7",
        "--report",
        str(tmp_path / "report"),
    ]
    environment = {**os.environ, "TMPDIR": str(tmp_path), "PYTHONUNBUFFERED": "1", "TERM": "xterm"}
    with subprocess.Popen(command, cwd=ROOT, stdout=output, stderr=output, env=environment) as child:
        output.close()
        try:
            yield child
        finally:
            child.kill()


def assert_saved_and_cleaned_up(tmp_path: Path, *, faults: int) -> None:
    found = json.loads((tmp_path / "report" / RunFolder.RESULT).read_bytes())
    assert found["broke"] == "interrupted"
    assert (tmp_path / "report" / RunFolder.REPORT).exists()
    assert [fault["ended_s"] >= fault["began_s"] for fault in found["faults"]] == [True] * faults
    assert not processes_below(tmp_path)
    assert not list(tmp_path.glob("trizone-chaos-*")), "the cluster's directory is removed"


@pytest.mark.parametrize("is_early", [False, True], ids=["during a fault", "while the cluster starts"])
def test_ctrl_c_heals_all_faults_and_cleans_up(tmp_path: Path, is_early: bool) -> None:
    with long_run(tmp_path, (tmp_path / "output").open("wb")) as child:
        wait_until(
            lambda: (
                b"kill n" in (tmp_path / "output").read_bytes()
                or (is_early and any(tmp_path.glob("trizone-chaos-*/**/n1.log")))
                or child.poll() is not None
            ),
            timeout_s=60,
            what="the cluster starts" if is_early else "the first fault was injected",
        )
        child.send_signal(signal.SIGINT)
        status = child.wait(60)
    text = (tmp_path / "output").read_text()
    assert status == 130, text
    assert "interrupted; partial results are in" in text
    assert "Task was destroyed" not in text
    assert_saved_and_cleaned_up(tmp_path, faults=0 if is_early else 1)


def test_closing_the_terminal_heals_all_faults_and_cleans_up(tmp_path: Path) -> None:
    screen, terminal = pty.openpty()
    with long_run(tmp_path, os.fdopen(terminal, "wb")) as child:
        with os.fdopen(screen, "rb") as lines:
            assert any(b"kill n" in line for line in lines)
        child.send_signal(signal.SIGHUP)
        assert child.wait(60) == 130
    assert_saved_and_cleaned_up(tmp_path, faults=1)


STREAM = """\
name: stream
about: Kills the leader of a partition under a consumer whose shards roll over.
seconds: 4
settings: {streams: {shard_ms: 2000}}
workload:
  streams: {}
faults:
  - {fault: kill, victim: leader of partition 3, at: 1, for: 1}
"""


def test_saved_stream_records_of_a_run_can_be_checked_again(tmp_path: Path) -> None:
    found, directory = run_scenario(tmp_path, STREAM)
    assert found.passed, (found.broke, found.expectations, found.verdicts, found.events)
    assert {verdict.name for verdict in found.verdicts} >= {"chain of images", "every change once"}
    assert "each stream record follows" in (directory / RunFolder.REPORT).read_text(encoding="utf-8")
    assert CliRunner().invoke(history, ["check", str(directory / RunFolder.STREAM)]).exit_code == 0


REPLACEMENT = """\
name: replacement
about: A node is lost and replaced, and then its replacement is replaced and removed.
seconds: 2
settings: {membership: {replace_after_ms: 3000}, partitions: {count: 2}}
workload:
  registers: {clients: 4}
  transfers: {banks: 1, clients: 2}
  eventual: {each: 1}
faults:
  - {fault: lose_node, victim: n2, at: 0}
  - {fault: add_node, name: second, at: 0.5}
  - {fault: add_node, az: az-b, at: 1, when_settled: true}
  - {fault: remove_node, victim: same as second, at: 2}
"""


def test_chaos_result_lists_the_added_nodes_and_the_partition_moves(tmp_path: Path) -> None:
    found, _ = run_scenario(tmp_path, REPLACEMENT)
    assert found.passed, (found.broke, found.expectations, found.verdicts, found.events)
    assert found.added_nodes == {"n4": "az-b", "n5": "az-b"}
    completed = {(move.partition, move.source, move.destination) for move in found.moves if move.outcome == "completed"}
    assert completed == {(partition, *nodes) for partition in (0, 1, 2) for nodes in (("n2", "n4"), ("n4", "n5"))}
    assert any(move.requests for move in found.moves)
    (agreement,) = (verdict for verdict in found.verdicts if verdict.name == "replicas agree")
    assert agreement.detail.endswith("compared on n1, n3, n5")
