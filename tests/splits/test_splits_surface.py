"""What users see of splits: the command, the fixture's method, the status and the console's data."""

import json
import os
import signal
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from in_process_cli import run_trizone
from layouts import layout_of, survey_of
from plugin_helpers import ORDERS, as_a_test, options, order
from pytest_trizone.shared import SharedCluster
from refusals import refused

from cli.partitions import await_split, request_split
from console.history import History, Observation
from console.splits import hash_of, plan_of
from dynamo.keys import KeyAttribute, KeySchema, KeyType, partition_hash
from local.base.errors import EXIT_USAGE, InterruptedByUser
from local.base.invocation import DEFAULT_COMMANDS
from local.base.signals import StopRequests
from local.data_dir.member_record import Members
from local.scaling.splits import Split, choose_point, split_progress
from local.status.cluster_status import ClusterStatus
from local.status.node_changes import is_settled
from local.status.text import split_lines
from testbed.harness.waiting import wait_until
from topology.base.ring import initial_boundaries
from topology.placement import splits
from topology.placement.partition_tree import branches, family_of
from trizone_server.testing import Cluster, TrizoneError
from wire import catalog_pb2 as pb
from wire.levels import LEVEL


def at(byte: int) -> bytes:
    return bytes([byte]).ljust(16, b"\0")


def layout_with(*done: tuple[int, int], planned: tuple[int, int] | None = None) -> pb.Catalog:
    """Four founding partitions after some splits, each given as the parent and the first byte of the child."""
    layout = layout_of(version=1 + 2 * len(done) + bool(planned))
    layout.level = LEVEL
    for partition, first_hash in zip(layout.partitions[1:], initial_boundaries(4), strict=True):
        partition.first_hash = first_hash
    for parent, byte in (*done, *filter(None, [planned])):
        plan = pb.SplitPartition(partition=parent, first_hash=at(byte), count_max=64, reason=pb.SPLIT_BY_SIZE)
        splits.apply(layout, pb.CatalogCommand(split_partition=plan))
        if (parent, byte) != planned:
            child = splits.child_at(layout, parent, at(byte))
            record = pb.SetSplit(parent=parent, child=child, first_hash=at(byte), replicas=["n1", "n2", "n3"])
            splits.apply(layout, pb.CatalogCommand(set_split=record))
    return layout


@pytest.mark.unit
def test_split_partitions_are_shown_as_a_tree_that_covers_the_hash_ring() -> None:
    layout = layout_with((1, 0x20), (1, 0x10), (6, 0x18), (5, 0x30))
    survey = survey_of(layout, leaderless=[5])
    family = family_of(layout, survey.statuses.values())
    lines = branches(family)
    assert [(lines[member.id], member.id, member.range_text) for member in family] == [
        ("", 1, "00000000-0fffffff"),
        ("├", 6, "10000000-17ffffff"),
        ("│└", 7, "18000000-1fffffff"),
        ("└", 5, "20000000-2fffffff"),
        (" └", 8, "30000000-3fffffff"),
        ("", 2, "40000000-7fffffff"),
        ("", 3, "80000000-bfffffff"),
        ("", 4, "c0000000-ffffffff"),
    ]
    assert sum(member.share for member in family) == 1
    assert [member.id for member in family if member.size_bytes is None] == [5]
    assert Members().with_layout(layout, ()).added_partitions == (5, 6, 7, 8)


@pytest.mark.unit
@pytest.mark.parametrize(
    ("partition", "first_hash", "expected"),
    [
        pytest.param(1, b"", (1, at(0x10)), id="the middle of what is left"),
        pytest.param(None, b"", (2, at(0x60)), id="the widest partition"),
        pytest.param(None, at(0x21), (5, at(0x21)), id="the owner of the key"),
        pytest.param(None, at(0x20), (1, at(0x20)), id="a retry"),
        pytest.param(1, at(0x20), (1, at(0x20)), id="a retry that names the parent"),
    ],
)
def test_manual_split_cuts_at_the_given_key_or_else_at_the_partition_midpoint(
    partition: int | None, first_hash: bytes, expected: tuple[int, bytes]
) -> None:
    assert choose_point(layout_with((1, 0x20)), partition, first_hash) == expected


@pytest.mark.unit
@pytest.mark.parametrize(
    ("partition", "first_hash", "message"),
    [(0, b"", "it holds the catalog"), (5, b"", "it does not exist"), (1, at(0x90), "is in partition 3")],
)
def test_split_of_an_invalid_partition_is_a_usage_error(partition: int, first_hash: bytes, message: str) -> None:
    with refused(EXIT_USAGE, message) as found:
        choose_point(layout_with(), partition, first_hash)
    assert found.error.hint


@pytest.mark.unit
def test_split_progress_reports_what_blocks_the_split() -> None:
    split, pending, done = Split(parent=1, child=5), layout_with(planned=(1, 0x20)), layout_with((1, 0x20))
    assert (is_settled(pending), split_progress(survey_of(done), split).is_complete) == (False, True)
    for survey, obstacle in (
        (survey_of(pending, silent=["n1", "n2", "n3"]), "no node is responding"),
        (survey_of(pending, leaderless=[0]), "the catalog has no leader"),
        (survey_of(pending, leaderless=[1]), "partition 1 has no leader"),
        (survey_of(pending), "partition 1 is waiting for open transactions"),
        (survey_of(done, leaderless=[5]), "partition 5 has no leader"),
        (survey_of(layout_with()), "the catalog no longer has this split, because it has lost recent writes"),
    ):
        state = split_progress(survey, split)
        assert (state.is_complete, state.obstacle) == (False, obstacle)
    pending.nodes.add(id="n4", az="az-a", address="127.0.0.1:7104")
    pending.partitions[1].target_replicas.extend(["n4", "n2", "n3"])
    state = split_progress(survey_of(pending), split)
    assert (state.waits_for_move, state.obstacle) == (True, "")


@pytest.mark.unit
def test_ctrl_c_ends_the_wait_and_reports_that_the_split_continues(capsys: pytest.CaptureFixture[str]) -> None:
    survey = survey_of(layout_with(planned=(1, 0x20)))
    surveyor: Any = SimpleNamespace(poll=lambda: survey, folder=SimpleNamespace(commands=DEFAULT_COMMANDS))
    with StopRequests() as stops:
        signal.raise_signal(signal.SIGINT)
        with pytest.raises(InterruptedByUser):
            await_split(surveyor, Split(parent=1, child=5), stops)
    assert "partition 1 will still be split" in capsys.readouterr().err


@pytest.mark.unit
def test_split_command_sends_no_request_if_ctrl_c_is_pressed_first(capsys: pytest.CaptureFixture[str]) -> None:
    def find_operator() -> None:
        signal.raise_signal(signal.SIGINT)
        pytest.fail("the command continued to request the split")

    surveyor: Any = SimpleNamespace(operator=find_operator, folder=SimpleNamespace(commands=DEFAULT_COMMANDS))
    with StopRequests() as stops, pytest.raises(InterruptedByUser):
        request_split(surveyor, layout_with(), 1, b"", stops)
    assert "stopped before the cluster responded" in capsys.readouterr().err


@pytest.mark.unit
def test_the_status_and_the_events_report_splits() -> None:
    pending = layout_with((1, 0x20), planned=(2, 0x50))
    status = ClusterStatus("", "", (), (), (), ranges=tuple(family_of(pending)))
    assert split_lines(status) == [
        "partition 2 is being split because of its size: partition 6 will take the hashes 50000000-7fffffff"
    ]
    history = History("r1")
    traffic = dict.fromkeys(("per_s", "errors_per_s", "p50_ms", "p99_ms", "throttled_per_s"), 0)
    for layout in (layout_with((1, 0x20)), pending, layout_with((1, 0x20), (2, 0x50))):
        rows = [
            {"id": row.id, "leader": "n1", "term": 9 if row.parent else 1, "replicas": []} for row in layout.partitions
        ]
        history.add(Observation(0, [], rows, traffic, layout=layout))
    assert [event["text"] for event in history.to_json()["events"][1:]] == [
        "partition 2 is being split because of its size",
        "partition 2 was split because of its size, creating partition 6",
    ]
    assert history.to_json()["elections"] == 5


@pytest.mark.unit
@pytest.mark.parametrize(("kind", "text", "stored"), [("S", "é", "é"), ("N", "1.50", "1.5"), ("B", "AAE=", "AAE=")])
def test_partition_key_given_on_the_command_line_hashes_like_the_stored_key(
    kind: KeyType, text: str, stored: str
) -> None:
    schema = KeySchema(KeyAttribute("pk", kind), KeyAttribute("sk", "S"), b"secret")
    assert hash_of(schema, text) == partition_hash(schema.item_key_of_key({"pk": {kind: stored}, "sk": {"S": "a"}}))


@pytest.mark.unit
@pytest.mark.parametrize(("kind", "text"), [("S", ""), ("N", "one"), ("B", "?"), ("S", "x" * 2049)], ids=range(4))
def test_error_for_an_invalid_partition_key_names_the_attribute_and_its_type(kind: KeyType, text: str) -> None:
    with refused(message_part=f"partition key pk of type {kind}"):
        hash_of(KeySchema(KeyAttribute("pk", kind)), text)


@pytest.mark.unit
@pytest.mark.parametrize(
    "body", [{"partition": 1}, {"partition": 1, "first_hash": "80"}, {"partition": -1, "first_hash": "8" * 32}]
)
def test_console_refuses_a_split_with_an_invalid_partition_or_split_point(body: dict[str, Any]) -> None:
    with refused(message_part="must be"):
        plan_of(body)


def keys_by_shard(cluster: Cluster, arn: str) -> list[tuple[bool, list[str]]]:
    """For each shard, whether it has a parent, and the keys in its records."""
    streams, found = cluster.streams, []
    for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        start = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
        records = streams.get_records(ShardIterator=start["ShardIterator"])["Records"]
        found.append(("ParentShardId" in shard, [record["dynamodb"]["Keys"]["id"]["S"] for record in records]))
    return sorted(found)


def split_with_the_command(data: Path) -> None:
    def split(*arguments: str) -> Any:
        return run_trizone("partition", "split", *arguments, "--data", data)

    assert split("--at", "orders", "o1").out == "partition 2 already starts at this key; nothing was changed\n"
    report = json.loads(split("2", "--json").out)
    assert (report["changed"], report["child"]["id"], report["child"]["parent"]) == (True, 3, 2)
    assert report["child"]["share"] == pytest.approx(report["parent"]["share"])
    assert split("1").out.startswith("partition 1 was split\npartition 1 keeps the hashes 00000000-")
    for arguments, code, message in (
        (["1"], 1, "next: raise partitions.count_max"),
        (["--at", "order", "o1"], 2, "table 'order' not found"),
        (["--at", "orders", os.fsdecode(b"\xff")], 2, "an argument is not valid UTF-8"),
        ([], 2, "no partition was specified"),
    ):
        result = split(*arguments)
        assert (result.code, message in result.err) == (code, True), result.err

    def status_with_layout() -> Any:
        """On a busy machine, no node may respond within the probe's timeout."""
        status = json.loads(run_trizone("status", "--json", "--data", data).out)
        return status if status["ranges"] else None

    status = wait_until(status_with_layout, timeout_s=30, what="a node to report the ranges")
    assert [(row["id"], row["parent"]) for row in status["ranges"]] == [(1, None), (4, 1), (2, 1), (3, 2)]
    assert "  └ 3" in run_trizone("status", "--data", data).out


@pytest.mark.cluster
def test_pytest_fixture_and_cli_can_split_a_partition_of_a_secure_cluster(tmp_path: Path) -> None:
    config = tmp_path / "cluster.yaml"
    config.write_text("partitions: {count_max: 4}")
    with closing(SharedCluster(options(secure=True, config=config))) as shared:
        with as_a_test(shared) as cluster:
            orders = cluster.resource.create_table(**ORDERS)
            orders.put_item(Item=order("o1"))
            with pytest.raises(TrizoneError, match="table and key together"):
                cluster.split(table="orders")
            assert cluster.split(table="orders", key="o1") == 2
            orders.delete_item(Key={"id": "o1"})
            cluster.settle()
            assert keys_by_shard(cluster, orders.latest_stream_arn) == [(False, ["o1"]), (True, []), (True, ["o1"])]
            split_with_the_command(cluster.data_directory)
        # The next test must not inherit the partitions.
        with as_a_test(shared):
            assert not cluster.data_directory.exists()
