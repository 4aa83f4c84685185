"""`trizone chaos run` with an application, with a load test, and on a cluster that is already running."""

import json
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import psutil
import pytest
from table_builder import create_table

from chaos.saved import LOG_BYTES_MAX
from chaos.targets.base import TargetError
from chaos.targets.running import RunningTarget
from local.base.processes import identify, module_command
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(240),
    pytest.mark.rotating("chaos", "cli/chaos", "examples/orders", separate=True),
]

EXAMPLE = Path(__file__).parents[2] / "examples" / "orders"
TABLES = ("--tables", EXAMPLE / "template.yaml")
ORDERS = (sys.executable, EXAMPLE / "orders.py")
SCENARIO = """\
name: short
about: A few faults, and little traffic.
seconds: 2
workload: {probes: {writes: 2, reads: 2, eventual: 2}, tables: {step_ms: 600000}}
faults: [%s]
"""
LONG_FAULTS = "{fault: kill, victim: n1, at: 0, for: 200}, {fault: pause, victim: n2, at: 0.1, for: 200}"
ONE_REQUEST = "import boto3; boto3.client('dynamodb').list_tables()"
USERS_TABLES = ["changing-0", "chaos"]


@contextmanager
def started(directory: Path, faults: str | None, *arguments: object) -> Iterator[subprocess.Popen[str]]:
    """Start a run of SCENARIO with `faults`. If that is None, the first argument names the scenario."""
    if faults is not None:
        (directory / "short.yaml").write_text(SCENARIO % faults)
        arguments = (directory / "short.yaml", *arguments)
    command = module_command(
        "trizone_server", "chaos", "run", "--json", "--report", str(directory), *map(str, arguments)
    )
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def result_of(directory: Path, faults: str | None, *arguments: object) -> dict[str, Any]:
    with started(directory, faults, *arguments) as process:
        output, errors = process.communicate()
    assert [line.split()[0] for line in errors.splitlines()] == ["console", "data"], errors
    result = json.loads(output)
    assert process.returncode == (0 if result["passed"] else 1)
    return result


def failed_checks(result: dict[str, Any]) -> list[str]:
    return [verdict["name"] for verdict in result["verdicts"] if not verdict["held"]]


def successes(result: dict[str, Any], kind: str) -> int:
    return sum(sample["ok"] for sample in result["samples"] if sample["kind"] == kind)


def test_example_app_with_retries_survives_the_loss_of_an_az(tmp_path: Path) -> None:
    # This is the first fault of az-lost-and-back, shortened.
    fault = "{fault: kill, victim: az of leader of partition 3, at: 0, for: 1}"
    result = result_of(tmp_path, fault, *TABLES, "--", *ORDERS, 8)
    # A busy machine may take longer to restart the AZ than the application runs.
    assert failed_checks(result) in ([], ["schedule completed"])
    assert (result["broke"], len(result["faults"])) == ("", 1)
    assert (tmp_path / result["traffic_file"]).read_text().startswith("placed ")
    assert successes(result, "application") > 0


def test_example_app_without_retries_fails_when_an_az_is_lost(tmp_path: Path) -> None:
    result = result_of(tmp_path, None, "az-lost-and-back", *TABLES, "--", "env", "AWS_MAX_ATTEMPTS=1", *ORDERS)
    assert "application" in failed_checks(result)
    assert (result["application_verdict"], result["correctness"]) == ("failed", "undecided")
    assert result["application"]["failed_by_faults"] > 0
    assert result["faults"]
    assert "botocore." in (tmp_path / result["traffic_file"]).read_text()
    assert "logs/n1.log" in result["logs"]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    settings = {"fault_injection": {"enabled": True}, "partitions": {"count": 2}}
    with closing(LocalCluster(tmp_path_factory.mktemp("running"), overrides=settings)) as cluster:
        cluster.start()
        for table in USERS_TABLES:
            create_table(cluster.dynamodb(), table)
        yield cluster


@pytest.fixture
def running(cluster: LocalCluster) -> Iterator[tuple[object, ...]]:
    """The options that select the cluster. Afterwards, it must be healthy and have only its own, empty tables."""
    yield "--against", "running", "--data", cluster.data
    cluster.wait_whole(timeout_s=60)
    client = cluster.dynamodb(retries=True)
    wait_until(lambda: client.list_tables()["TableNames"] == USERS_TABLES, timeout_s=30, what="the tables are deleted")
    assert [client.scan(TableName=table)["Count"] for table in USERS_TABLES] == [0, 0]


def test_chaos_run_can_load_test_an_already_running_cluster(running: tuple[object, ...], tmp_path: Path) -> None:
    workload = tmp_path / "small.yaml"
    workload.write_text("name: small\nabout: Reads a few items.\nrecords: 20\noperations: {read: 1}\n")
    result = result_of(tmp_path, "{fault: kill, victim: n1, at: 0, for: 0.1}", *running, "--load", workload)
    assert result["passed"], result
    assert successes(result, "load") > 0
    last_second = max(sample["at_s"] for sample in result["samples"] if sample["kind"] == "load")
    assert last_second + 1 >= result["faults"][-1]["ended_s"]
    assert any(verdict["detail"].endswith("compared on n1, n2, n3") for verdict in result["verdicts"])
    assert (tmp_path / result["traffic_file"]).exists()


def test_run_fails_if_the_application_exits_before_the_fault_schedule_ends(
    running: tuple[object, ...], tmp_path: Path
) -> None:
    code = f"print('x' * {LOG_BYTES_MAX}, 'end'); {ONE_REQUEST}"
    result = result_of(tmp_path, LONG_FAULTS, *running, "--", sys.executable, "-c", code)
    assert (result["passed"], failed_checks(result)) == (False, ["schedule completed"])
    assert successes(result, "application") == result["application"]["count"] == 1
    output = (tmp_path / result["traffic_file"]).read_text()
    assert (len(output), output[-4:]) == (LOG_BYTES_MAX, "end\n")


def test_chaos_run_refuses_to_seed_a_table_that_already_exists(running: tuple[object, ...], tmp_path: Path) -> None:
    seed = tmp_path / "template.yaml"
    seed.write_text((EXAMPLE / "template.yaml").read_text().replace("orders", "chaos"))
    assert "table chaos already exists" in result_of(tmp_path, "", *running, "--tables", seed, "--", "true")["broke"]


def test_result_is_printed_if_it_cannot_be_saved(running: tuple[object, ...], tmp_path: Path) -> None:
    (tmp_path / "history.jsonl").mkdir()
    with started(tmp_path, "", *running, "--", "true") as process:
        output, errors = process.communicate()
    assert process.returncode == 1
    assert f"cannot save the results in {tmp_path}: Is a directory" in errors
    result = json.loads(output)
    assert "without sending a request" in result["broke"]
    assert (result["application_verdict"], result["expectations"]) == ("undecided", [])
    assert not list(tmp_path.glob("*.part"))


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=["SIGTERM", "SIGKILL"])
def test_killing_a_chaos_run_stops_the_application_and_restores_the_cluster(
    number: int, cluster: LocalCluster, running: tuple[object, ...], tmp_path: Path
) -> None:
    pid_file = tmp_path / "pid"
    script = 'sleep 200 & echo $! > "$0"; "$1" -c "$2"; wait'
    command = "sh", "-c", script, pid_file, sys.executable, ONE_REQUEST
    with started(tmp_path, LONG_FAULTS, *running, *TABLES, "--", *command) as process:
        victim = psutil.Process(cluster.pid("n2"))
        wait_until(lambda: victim.status() == psutil.STATUS_STOPPED, timeout_s=90, what="n2 is paused")
        process.send_signal(number)
        assert process.communicate()[0] == ""
    wait_until(lambda: not identify("child", int(pid_file.read_text())), timeout_s=30, what="the child has exited")


def test_cleanup_deletes_test_tables_even_if_a_killed_node_cannot_restart(
    cluster: LocalCluster, running: tuple[object, ...]
) -> None:
    target = RunningTarget(ClusterFolder(cluster.data))
    target.start()
    target.claim_tables("us-east-1", "claimed")
    create_table(cluster.dynamodb(), "claimed")
    target.kill(["n3"])
    with socket.create_server(target.grpc_address("n3")), pytest.raises(TargetError, match="n3"):
        target.close()
    cluster.start()


def test_cleanup_does_not_restart_processes_that_the_user_stopped(
    cluster: LocalCluster, running: tuple[object, ...]
) -> None:
    target = RunningTarget(ClusterFolder(cluster.data))
    target.start()
    cluster.kill("n3")
    target.close()
    assert "n3" not in cluster.supervisor.running()
    cluster.start()

    target.start()
    target.kill(["n1"])
    cluster.supervisor.kill_all()
    with pytest.raises(TargetError, match="was shut down"):
        target.close()
    assert not cluster.supervisor.running()
    cluster.start()
