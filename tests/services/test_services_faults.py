"""A trigger goes on where it was, whatever is killed, and no process is there without need."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import psutil
import pytest
from in_process_cli import run_trizone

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
        file.writelines(one["dynamodb"]["NewImage"]["n"]["N"] + "\\n" for one in event["Records"])
"""
# Its state is larger than an item.
WINDOWED_FUNCTION = """
import os, time

def handler(event, context):
    if os.path.exists("hang") and event["Records"]:
        os.remove("hang")
        time.sleep(300)
    seen = event["state"].get("seen", []) + [one["dynamodb"]["NewImage"]["n"]["N"] for one in event["Records"]]
    if event["isFinalInvokeForWindow"]:
        with open("seen", "a") as file:
            print(*seen, file=file)
    return {"state": {"ballast": "x" * 600_000, "seen": seen}}
"""


class Story:
    """Numbers written to one item, and a function that notes them."""

    def __init__(self, cluster: LocalCluster, folder: Path, table: str = "numbers") -> None:
        self.cluster, self.folder, self.table, self.written = cluster, folder, table, 0
        cluster.wait_preferred()
        self.db = cluster.dynamodb(retries=True)
        make_table(self.db, table)
        (folder / "note.py").write_text(FUNCTION)

    def trigger(self, *words: object) -> dict[str, Any]:
        return json.loads(run_trizone("trigger", *words, "--json", "--data", self.cluster.data).out or "{}")

    def below(self, *routers: str) -> list[psutil.Process]:
        """The worker first."""
        return [one for name in routers for one in psutil.Process(self.cluster.pid(name)).children(recursive=True)]

    def write(self) -> None:
        self.db.put_item(TableName=self.table, Item={"pk": {"S": "a"}, "n": {"N": str(self.written)}})
        self.written += 1

    def hang(self) -> None:
        """Return in the middle of a call."""
        (self.folder / "hang").touch()
        self.write()
        until(lambda: not (self.folder / "hang").exists(), what="the function hangs")

    def goes_on(self) -> str:
        """Nothing is lost, and nothing before a checkpoint has come again; the router whose worker did it."""
        self.write()

        def worker() -> str:
            shown = self.trigger("show", "note")
            return shown["worker"] if shown.get("delivered") == self.written else ""

        owner = until(worker, what="all is delivered")
        assert (self.folder / "seen").read_text().split() == [str(number) for number in range(self.written)]
        return owner


def wait_gone(processes: list[psutil.Process]) -> None:
    until(lambda: not any(identify("", one.pid) for one in processes), what=f"{processes} have ended")


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    return make_cluster(routers=2, overrides={"partitions": {"count": 1}, "timeouts": {"operation_ms": 1500}})


def test_kinesis_without_an_endpoint_fails_with_the_reason(cluster: LocalCluster) -> None:
    db, arn = cluster.dynamodb(retries=True), "arn:aws:kinesis:us-east-1:000000000000:stream/changes"
    make_table(db, "lonely")
    db.enable_kinesis_streaming_destination(TableName="lonely", StreamArn=arn)
    (one,) = db.describe_kinesis_streaming_destination(TableName="lonely")["KinesisDataStreamDestinations"]
    assert one["DestinationStatus"] == "ENABLE_FAILED"
    assert "kinesis.endpoint" in one["DestinationStatusDescription"]


def test_the_state_of_a_tumbling_window_outlives_its_worker(cluster: LocalCluster, tmp_path: Path) -> None:
    story = Story(cluster, tmp_path, "windowed")
    (tmp_path / "note.py").write_text(WINDOWED_FUNCTION)
    assert story.trigger("add", story.table, tmp_path / "note.py", "--tumbling-window", 900, "--timeout", 300)
    story.write()
    owner = until(lambda: (row := story.trigger("show", "note"))["delivered"] and row["worker"], what="a state")
    story.hang()
    cluster.kill(owner)
    cluster.start_process(owner)
    story.write()
    until(lambda: story.trigger("show", "note").get("delivered") == 3, what="another worker continues")
    story.db.delete_table(TableName=story.table)
    until(lambda: story.trigger("show", "note")["state"] == "Disabled", what="the stream has ended")
    # In more than one line only if a window happened to end during the test.
    assert (tmp_path / "seen").read_text().split() == ["0", "1", "2"]
    assert story.trigger("remove", "note")
    until(lambda: not story.below("r1", "r2"), what="workers without work have left")


def test_a_trigger_outlives_every_process(cluster: LocalCluster, tmp_path: Path) -> None:
    story = Story(cluster, tmp_path)
    assert (story.trigger(), story.below("r1", "r2")) == ({"triggers": []}, [])
    assert story.trigger("add", "numbers", tmp_path / "note.py", "--timeout", 300)

    owner = story.goes_on()
    story.hang()
    family = story.below(owner)
    assert "sleep" in [one.name() for one in family]
    family[0].kill()
    wait_gone(family)

    owner = story.goes_on()
    story.hang()
    family = story.below(owner)
    cluster.kill(owner)
    wait_gone(family)
    cluster.start_process(owner)

    # A worker that is silent loses its lease, and delivers nothing when it wakes up.
    owner = story.goes_on()
    worker, *functions = story.below(owner)
    worker.suspend()
    cluster.kill(cluster.leader(1))
    assert story.goes_on() != owner
    worker.resume()
    wait_gone(functions)
    assert story.goes_on() != owner

    story.hang()
    family = story.below("r1", "r2")
    for name in sorted(cluster.supervisor.running()):
        cluster.kill(name)
    wait_gone(family)
    cluster.start()
    cluster.wait_preferred()
    story.goes_on()

    assert story.trigger("disable", "note")
    until(lambda: not story.below("r1", "r2"), what="workers without work have left")
    story.write()
    assert story.trigger("enable", "note")
    story.goes_on()
    family = story.below("r1", "r2")
    cluster.stop()
    wait_gone(family)
