"""`trizone stream` on a real cluster, and what `trizone status` says of a full history."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from itertools import count

import pytest
import trizone
from in_process_cli import Ended, run_trizone

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("cli")]

STEERING = "\x1b[2J\x9b\x7f\u202e\n[red]é"


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    made = make_cluster(overrides={"streams": {"node_bytes_max": 1 << 20}})
    # Sizes and warnings are the leaders'.
    made.wait_preferred()
    return made


@pytest.fixture(scope="module")
def db(cluster: LocalCluster) -> Iterator[trizone.Client]:
    with trizone.Client(cluster.settings.routers[0].grpc_address) as client:
        for table in ("Orders", "Live", "Plain"):
            client.create_table(table, "pk", stream=None if table == "Plain" else "NEW_AND_OLD_IMAGES")
            client.wait_active(table)
        client.put_item("Orders", {"pk": "a", "all": [1, None, True, b"x", {"a b": {2}}]})
        client.put_item("Orders", {"pk": "a", STEERING: STEERING})
        yield client


@pytest.fixture
def stream(cluster: LocalCluster, db: trizone.Client) -> Callable[..., Ended]:
    return lambda *words: run_trizone("stream", *words, "--data", cluster.data)


@pytest.mark.fast
def test_tail_prints_records_as_text_and_as_the_api_gives_them(
    stream: Callable[..., Ended], db: trizone.Client
) -> None:
    first, second = stream("tail", "Orders", "--no-follow").out.splitlines()
    assert first.endswith('Z  INSERT  pk="a"  new {all=[1, null, true, base64:eA==, {"a b"=<<2>>}]}')
    assert second.endswith(r'="\u001b[2J\u009b\u007f\u202e\n[red]é"}')
    lines = stream("tail", "Orders", "--from-start", "--no-follow", "--json").out.splitlines()
    assert list(map(json.loads, lines)) == [change.record for change in db.changes("Orders", follow=False)]
    assert all(line.isprintable() for line in (second, *lines))


@pytest.mark.parametrize(("end", "code"), [("Ctrl-C", 130), ("closed pipe", 1)])
def test_tail_follows_from_now_and_ends_quietly(cluster: LocalCluster, db: trizone.Client, end: str, code: int) -> None:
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


def test_rollover_returns_when_the_list_has_the_children(stream: Callable[..., Ended], cluster: LocalCluster) -> None:
    partitions = cluster.settings.partitions.count
    assert stream("rollover", "Orders").out == f"{partitions} shards of Orders rolled over\n"
    listed = json.loads(stream("list", "--json").out)
    live, orders = listed["streams"][:2]
    assert (orders["status"], orders["shards"], orders["open_shards"]) == ("ENABLED", 2 * partitions, partitions)
    assert 0 < live["size_bytes"] + orders["size_bytes"] == sum(row["history_bytes"] for row in listed["partitions"])
    assert "of 1.0 MB" in stream("list").out


@pytest.mark.fast
def test_shards_that_nobody_reads_are_shown(stream: Callable[..., Ended], db: trizone.Client) -> None:
    def unread() -> list[str]:
        return next(one for one in json.loads(stream("--json").out)["streams"] if one["arn"] == arn)["unread_shards"]

    def read(shard: str) -> None:
        start = {"StreamArn": arn, "ShardId": shard, "ShardIteratorType": "LATEST"}
        db.call("GetRecords", db.call("GetShardIterator", start))

    db.create_table("Skipped", "pk", stream="KEYS_ONLY")
    db.wait_active("Skipped")
    arn = db.describe_table("Skipped")["LatestStreamArn"]
    first, *others = unread()
    assert "warning" not in stream("list").out, "a stream without any consumer is no mistake"
    read(first)
    assert unread() == others
    assert "warning: no consumer reads 5 of the 6 open shards of Skipped" in stream("list").out
    for shard in others:
        read(shard)
    assert unread() == []


def test_a_delay_holds_records_back(stream: Callable[..., Ended], db: trizone.Client) -> None:
    shard_id = next(iter(db.changes("Orders"))).shard_id
    start = {"StreamArn": db.describe_table("Orders")["LatestStreamArn"], "ShardIteratorType": "TRIM_HORIZON"}
    iterator = db.call("GetShardIterator", start | {"ShardId": shard_id})
    assert "600000 ms" in stream("delay", "600000").out
    wait_until(lambda: not db.call("GetRecords", iterator)["Records"], timeout_s=30, what="they are hidden")
    assert stream("delay", "--setting").out == "no delay\n"
    wait_until(lambda: db.call("GetRecords", iterator)["Records"], timeout_s=30, what="they are shown")


@pytest.mark.parametrize(
    ("words", "code", "text"),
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
def test_refusals(stream: Callable[..., Ended], words: str, code: int, text: str) -> None:
    ended = stream(*words.split())
    assert (ended.code, ended.out) == (code, "")
    assert text in ended.err


def test_the_list_of_an_unknown_region_is_empty_and_suggests_another(stream: Callable[..., Ended]) -> None:
    ended = stream("list", "--region", "us-east1", "--json")
    assert (ended.code, json.loads(ended.out)["streams"]) == (0, [])
    assert 'did you mean "us-east-1"?' in ended.err


def test_a_trigger_for_a_misspelt_table_names_the_nearest(cluster: LocalCluster, db: trizone.Client) -> None:
    ended = run_trizone("trigger", "add", "Ordrs", "http://127.0.0.1:9", "--data", cluster.data)
    assert (ended.code, 'did you mean "Orders"?' in ended.err) == (2, True)


def test_status_warns_of_a_history_that_is_nearly_full_and_full(cluster: LocalCluster, db: trizone.Client) -> None:
    def status() -> str:
        return run_trizone("status", "--data", cluster.data).out

    def is_refused() -> bool:
        try:
            db.within(2).put_item("Live", {"pk": "large", "n": next(numbers)})
        except trizone.errors.ThrottlingException:
            return True
        except trizone.errors.OutcomeUnknown:
            pass  # the deadline fell into the last try
        return False

    numbers, share = count(), (1 << 20) // cluster.settings.partitions.count
    assert "stream records" not in status()
    db.put_item("Live", {"pk": "large", "text": "x" * (share * 85 // 100)})
    assert "% of their limit on n" in status()
    wait_until(is_refused, timeout_s=30, what="a refusal")
    assert "have reached their limit; writes to tables with a stream are rejected" in status()


@pytest.mark.fast
def test_the_link_of_a_misspelt_region_cannot_be_changed(cluster: LocalCluster, db: trizone.Client) -> None:
    def region(words: str) -> Ended:
        return run_trizone("region", *words.split(), "--data", cluster.data)

    with trizone.Client(cluster.settings.routers[0].grpc_address, region="us-west-1") as west:
        west.create_table("Western", "pk")
        west.wait_active("Western")
        for words in ("pause us-east-1 us-west1", "delay us-west1 us-east-1 1s", "resume us-east-1 us-west1"):
            ended = region(words)
            assert (ended.code, ended.out) == (2, "")
            assert "region 'us-west1' is not configured and has no table; did you mean \"us-west-1\"?" in ended.err
        assert region("pause us-east-1 us-west-1").code == 0
        shown = run_trizone("status", "--json", "--data", cluster.data)
        assert "the link between us-east-1 and us-west-1 is paused" in json.loads(shown.out)["warnings"]
        west.delete_table("Western")
        wait_until(lambda: region("pause us-east-1 us-west-1").code == 2, timeout_s=30, what="the table is gone")
    assert region("resume us-east-1 us-west-1").code == 0, "a pause can always be ended"
