"""A trigger resumes from its checkpoint whichever process is killed, and unneeded processes exit."""

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import psutil
import pytest
from in_process_cli import run_on

from local.base.processes import identify
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

until = partial(wait_until, timeout_s=60)
FUNCTION = """
import os, subprocess

def handler(event, context):
    if os.path.exists("hang"):
        child = subprocess.Popen(["sleep", "300"])
        os.remove("hang")
        child.wait()
    with open("seen", "a") as file:
        file.writelines(record["dynamodb"]["NewImage"]["n"]["N"] + "\\n" for record in event["Records"])
"""
# Its state is larger than an item.
WINDOWED_FUNCTION = """
import os, time

def handler(event, context):
    if os.path.exists("hang") and event["Records"]:
        os.remove("hang")
        time.sleep(300)
    seen = event["state"].get("seen", []) + [record["dynamodb"]["NewImage"]["n"]["N"] for record in event["Records"]]
    if event["isFinalInvokeForWindow"]:
        with open("seen", "a") as file:
            print(*seen, file=file)
    return {"state": {"ballast": "x" * 600_000, "seen": seen}}
"""


class Workload:
    """Writes increasing numbers to one item. A trigger's function appends them to the file `seen`."""

    def __init__(self, cluster: LocalCluster, directory: Path, table: str = "numbers") -> None:
        self.cluster, self.directory, self.table, self.written = cluster, directory, table, 0
        cluster.wait_preferred()
        self.db = cluster.dynamodb(retries=True)
        make_table(self.db, table)
        (directory / "note.py").write_text(FUNCTION)

    def trigger(self, *arguments: object) -> dict[str, Any]:
        return json.loads(run_on(self.cluster, "trigger", *arguments, "--json").out or "{}")

    def descendants(self, *routers: str) -> list[psutil.Process]:
        """The routers' descendant processes, starting with the worker."""
        return [child for name in routers for child in psutil.Process(self.cluster.pid(name)).children(recursive=True)]

    def write(self) -> None:
        self.db.put_item(TableName=self.table, Item={"pk": {"S": "a"}, "n": {"N": str(self.written)}})
        self.written += 1

    def hang(self) -> None:
        """Make the function hang, and return while its call is in flight."""
        (self.directory / "hang").touch()
        self.write()
        until(lambda: not (self.directory / "hang").exists(), what="the function hangs")

    def check_delivery(self) -> str:
        """Write, check that every number was delivered exactly once, and return the router whose worker delivers."""
        self.write()

        def worker() -> str:
            status = self.trigger("show", "note")
            return status["worker"] if status.get("delivered") == self.written else ""

        owner = until(worker, what="all records are delivered")
        assert (self.directory / "seen").read_text().split() == [str(number) for number in range(self.written)]
        return owner


def wait_gone(processes: list[psutil.Process]) -> None:
    until(lambda: not any(identify("", process.pid) for process in processes), what=f"{processes} have ended")


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    return make_cluster(routers=2, overrides={"partitions": {"count": 1}, "timeouts": {"operation_ms": 1500}})


def test_kinesis_destination_fails_to_enable_without_an_endpoint(cluster: LocalCluster) -> None:
    db, arn = cluster.dynamodb(retries=True), "arn:aws:kinesis:us-east-1:000000000000:stream/changes"
    make_table(db, "lonely")
    db.enable_kinesis_streaming_destination(TableName="lonely", StreamArn=arn)
    (destination,) = db.describe_kinesis_streaming_destination(TableName="lonely")["KinesisDataStreamDestinations"]
    assert destination["DestinationStatus"] == "ENABLE_FAILED"
    assert "kinesis.endpoint" in destination["DestinationStatusDescription"]


def test_tumbling_window_state_survives_the_loss_of_its_worker(cluster: LocalCluster, tmp_path: Path) -> None:
    workload = Workload(cluster, tmp_path, "windowed")
    (tmp_path / "note.py").write_text(WINDOWED_FUNCTION)
    assert workload.trigger("add", workload.table, tmp_path / "note.py", "--tumbling-window", 900, "--timeout", 300)
    workload.write()
    owner = until(lambda: (row := workload.trigger("show", "note"))["delivered"] and row["worker"], what="a state")
    workload.hang()
    cluster.kill(owner)
    cluster.start_process(owner)
    workload.write()
    until(lambda: workload.trigger("show", "note").get("delivered") == 3, what="another worker continues")
    workload.db.delete_table(TableName=workload.table)
    until(lambda: workload.trigger("show", "note")["state"] == "Disabled", what="the stream has ended")
    # In more than one line only if a window happened to end during the test.
    assert (tmp_path / "seen").read_text().split() == ["0", "1", "2"]
    assert workload.trigger("remove", "note")
    until(lambda: not workload.descendants("r1", "r2"), what="idle workers have exited")


def test_trigger_resumes_after_any_process_is_killed(cluster: LocalCluster, tmp_path: Path) -> None:
    workload = Workload(cluster, tmp_path)
    assert (workload.trigger(), workload.descendants("r1", "r2")) == ({"triggers": []}, [])
    assert workload.trigger("add", "numbers", tmp_path / "note.py", "--timeout", 300)

    owner = workload.check_delivery()
    workload.hang()
    processes = workload.descendants(owner)
    assert "sleep" in [process.name() for process in processes]
    processes[0].kill()
    wait_gone(processes)

    owner = workload.check_delivery()
    workload.hang()
    processes = workload.descendants(owner)
    cluster.kill(owner)
    wait_gone(processes)
    cluster.start_process(owner)

    # A suspended worker loses its lease, and delivers nothing when it resumes.
    owner = workload.check_delivery()
    worker, *functions = workload.descendants(owner)
    worker.suspend()
    cluster.kill(cluster.leader(1))
    assert workload.check_delivery() != owner
    worker.resume()
    wait_gone(functions)
    assert workload.check_delivery() != owner

    workload.hang()
    processes = workload.descendants("r1", "r2")
    for name in sorted(cluster.supervisor.running()):
        cluster.kill(name)
    wait_gone(processes)
    cluster.start()
    cluster.wait_preferred()
    workload.check_delivery()

    assert workload.trigger("disable", "note")
    until(lambda: not workload.descendants("r1", "r2"), what="idle workers have exited")
    workload.write()
    assert workload.trigger("enable", "note")
    workload.check_delivery()
    processes = workload.descendants("r1", "r2")
    cluster.stop()
    wait_gone(processes)
