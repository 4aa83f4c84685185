"""`trizone stream` on a real cluster, and the warnings of `trizone status` about a full stream history."""

import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from itertools import count

import pytest
import trizone
from in_process_cli import CommandResult, run_trizone
from refusals import refusal

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("cli")]

CONTROL_CHARACTERS = "\x1b[2J\x9b\x7f\u202e\n[red]é"


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    cluster = make_cluster(overrides={"streams": {"node_bytes_max": 1 << 20}})
    # Sizes and warnings come from the leaders, so leadership must be stable.
    cluster.wait_preferred()
    return cluster


@pytest.fixture(scope="module")
def db(cluster: LocalCluster) -> Iterator[trizone.Client]:
    with trizone.Client(cluster.settings.routers[0].grpc_address) as client:
        for table in ("Orders", "Live", "Plain"):
            client.create_table(table, "pk", stream=None if table == "Plain" else "NEW_AND_OLD_IMAGES")
            client.wait_active(table)
        client.put_item("Orders", {"pk": "a", "all": [1, None, True, b"x", {"a b": {2}}]})
        client.put_item("Orders", {"pk": "a", CONTROL_CHARACTERS: CONTROL_CHARACTERS})
        yield client


@pytest.fixture
def stream(cluster: LocalCluster, db: trizone.Client) -> Callable[..., CommandResult]:
    return lambda *arguments: run_trizone("stream", *arguments, "--data", cluster.data)


@pytest.mark.fast
def test_tail_prints_records_as_text_or_as_api_json(stream: Callable[..., CommandResult], db: trizone.Client) -> None:
    first, second = stream("tail", "Orders", "--no-follow").out.splitlines()
    assert first.endswith('Z  INSERT  pk="a"  new {all=[1, null, true, base64:eA==, {"a b"=<<2>>}]}')
    assert second.endswith(r'="\u001b[2J\u009b\u007f\u202e\n[red]é"}')
    lines = stream("tail", "Orders", "--from-start", "--no-follow", "--json").out.splitlines()
    assert list(map(json.loads, lines)) == [change.record for change in db.changes("Orders", follow=False)]
    assert all(line.isprintable() for line in (second, *lines))


@pytest.mark.parametrize(("end", "code"), [("Ctrl-C", 130), ("closed pipe", 1)])
def test_tail_follows_new_records_and_exits_silently_when_stopped(
    cluster: LocalCluster, db: trizone.Client, end: str, code: int
) -> None:
    db.put_item("Live", {"pk": "before"})
    command = [sys.executable, "-P", "-m", "trizone_server", "stream", "tail", "Live", "--data", cluster.data]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as tail:
        try:
            assert "following Live" in tail.stderr.readline()
            db.put_item("Live", {"pk": end})
            assert end in tail.stdout.readline()
            if end == "Ctrl-C":
                tail.send_signal(signal.SIGINT)
            else:
                tail.stdout.close()
                db.delete_item("Live", {"pk": end})
            assert (tail.wait(30), tail.stderr.read()) == (code, "")
        finally:
            tail.kill()


def test_shard_rollover_command_waits_until_the_new_shards_exist(
    stream: Callable[..., CommandResult], cluster: LocalCluster
) -> None:
    partitions = cluster.settings.partitions.count
    assert stream("rollover", "Orders").out == f"{partitions} shards of Orders rolled over\n"
    listed = json.loads(stream("list", "--json").out)
    live, orders = listed["streams"][:2]
    assert (orders["status"], orders["shards"], orders["open_shards"]) == ("ENABLED", 2 * partitions, partitions)
    assert 0 < live["size_bytes"] + orders["size_bytes"] == sum(row["history_bytes"] for row in listed["partitions"])
    assert "of 1.0 MB" in stream("list").out


@pytest.mark.fast
def test_stream_list_reports_unread_shards(stream: Callable[..., CommandResult], db: trizone.Client) -> None:
    def unread() -> list[str]:
        return next(row for row in json.loads(stream("--json").out)["streams"] if row["arn"] == arn)["unread_shards"]

    def read(shard: str) -> None:
        start = {"StreamArn": arn, "ShardId": shard, "ShardIteratorType": "LATEST"}
        db.call("GetRecords", db.call("GetShardIterator", start))

    db.create_table("Skipped", "pk", stream="KEYS_ONLY")
    db.wait_active("Skipped")
    arn = db.describe_table("Skipped")["LatestStreamArn"]
    first, *others = unread()
    assert "warning" not in stream("list").out, "a stream without any consumer causes no warning"
    read(first)
    assert unread() == others
    assert "warning: no consumer reads 5 of the 6 open shards of Skipped" in stream("list").out
    for shard in others:
        read(shard)
    assert unread() == []


def test_stream_delay_hides_recent_records(stream: Callable[..., CommandResult], db: trizone.Client) -> None:
    shard_id = next(iter(db.changes("Orders"))).shard_id
    start = {"StreamArn": db.describe_table("Orders")["LatestStreamArn"], "ShardIteratorType": "TRIM_HORIZON"}
    iterator = db.call("GetShardIterator", start | {"ShardId": shard_id})
    assert "600000 ms" in stream("delay", "600000").out
    wait_until(lambda: not db.call("GetRecords", iterator)["Records"], timeout_s=30, what="the records to be hidden")
    assert stream("delay", "--setting").out == "no delay\n"
    wait_until(lambda: db.call("GetRecords", iterator)["Records"], timeout_s=30, what="the records to appear")


@pytest.mark.parametrize(
    ("line", "code", "text"),
    [
        ("tail Plain", 1, "has no stream"),
        ("tail Ordrs", 1, "table 'Ordrs' not found in us-east-1; did you mean \"Orders\"?"),
        ("tail Orders --region us-east-2", 1, "table 'Orders' not found in us-east-2, but it exists in us-east-1"),
        ("tail a?", 2, "error"),
        ("rollover Plain", 1, "has no enabled stream"),
        ("rollover Absent", 1, "table 'Absent' not found"),
        ("rollover a?", 2, "error"),
        ("list --region a/b", 2, "region"),
        ("delay", 2, "--setting"),
        ("retention 5000 --setting", 2, "--setting"),
        ("retention 5", 2, "1000"),
    ],
)
def test_invalid_stream_command_reports_the_cause(
    stream: Callable[..., CommandResult], line: str, code: int, text: str
) -> None:
    result = stream(*line.split())
    assert (result.code, result.out) == (code, "")
    assert text in result.err


def test_stream_list_for_a_misspelt_region_is_empty_and_suggests_the_closest_region(
    stream: Callable[..., CommandResult],
) -> None:
    result = stream("list", "--region", "us-east1", "--json")
    assert (result.code, json.loads(result.out)["streams"]) == (0, [])
    assert 'did you mean "us-east-1"?' in result.err


def test_trigger_add_with_a_misspelt_table_suggests_the_closest_table_name(
    cluster: LocalCluster, db: trizone.Client
) -> None:
    error = refusal(run_trizone, "trigger", "add", "Ordrs", "http://127.0.0.1:9", "--data", cluster.data)
    assert 'did you mean "Orders"?' in error.usage_message


def test_status_warns_as_the_stream_history_nears_and_reaches_its_limit(
    cluster: LocalCluster, db: trizone.Client
) -> None:
    def status() -> str:
        return run_trizone("status", "--data", cluster.data).out

    def is_throttled() -> bool:
        try:
            db.within(2).put_item("Live", {"pk": "large", "n": next(numbers)})
        except trizone.errors.ThrottlingException:
            return True
        except trizone.errors.OutcomeUnknown:
            pass  # the deadline expired during the last attempt
        return False

    numbers, share = count(), (1 << 20) // cluster.settings.partitions.count
    assert "stream records" not in status()
    db.put_item("Live", {"pk": "large", "text": "x" * (share * 85 // 100)})
    assert "% of their limit on n" in status()
    wait_until(is_throttled, timeout_s=30, what="a throttled write")
    assert "have reached their limit; writes to tables with a stream are rejected" in status()


@pytest.mark.fast
def test_region_pause_delay_and_resume_refuse_a_misspelt_region(cluster: LocalCluster, db: trizone.Client) -> None:
    def region(line: str) -> CommandResult:
        return run_trizone("region", *line.split(), "--data", cluster.data)

    with trizone.Client(cluster.settings.routers[0].grpc_address, region="us-west-1") as west:
        west.create_table("Western", "pk")
        west.wait_active("Western")
        for line in ("pause us-east-1 us-west1", "delay us-west1 us-east-1 1s", "resume us-east-1 us-west1"):
            result = region(line)
            assert (result.code, result.out) == (2, "")
            assert "region 'us-west1' is not configured and has no table; did you mean \"us-west-1\"?" in result.err
        assert region("pause us-east-1 us-west-1").code == 0
        shown = run_trizone("status", "--json", "--data", cluster.data)
        assert "the link between us-east-1 and us-west-1 is paused" in json.loads(shown.out)["warnings"]
        west.delete_table("Western")
        wait_until(lambda: region("pause us-east-1 us-west-1").code == 2, timeout_s=30, what="the table's deletion")
    assert region("resume us-east-1 us-west-1").code == 0, "a pause can always be ended"
