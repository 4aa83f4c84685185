"""Stream readers across splits on real processes: the API, functions, Kinesis, and the current and the released SDK."""

import asyncio
import json
import os
import subprocess
import sys
import threading
from base64 import b64decode
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
import trizone
from in_process_cli import run_trizone
from refusals import refused
from stream_reader import StreamReader

from dynamo.streams.iterators import decode_iterator, encode_iterator
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

ROOT = Path(__file__).parents[2]
RELEASED = "df8d258"
TABLE = "Orders"
KINESIS_ARN = "arn:aws:kinesis:us-east-1:000000000000:stream/changes"
KEYS = [str(number) for number in range(40)]
ROUNDS = [0, 1, 2, 3]
Json = dict[str, Any]

FUNCTION = """
import json, pathlib

def handler(event, context):
    with pathlib.Path(__file__).with_suffix(".jsonl").open("a") as file:
        for record in event["Records"]:
            item = record["dynamodb"]["NewImage"]
            file.write(json.dumps([item["pk"]["S"], int(item["n"]["N"])]) + "\\n")
            file.flush()
    return {"state": {}}
"""
READ_WITH_RELEASED_SDK = """
import datetime, itertools, json, sys, trizone

def read(db, count, options):
    if options.get("start") == "now":
        options["start"] = datetime.datetime.now()
    try:
        return [(one.key["pk"], one.new["n"]) for one in itertools.islice(db.changes("Orders", **options), count)]
    except trizone.errors.TrizoneError as error:
        return str(error)

assert trizone.__file__.startswith(sys.argv[1])
with trizone.Client(sys.argv[2]) as db:
    print(json.dumps([read(db, *case) for case in json.loads(sys.argv[3])], default=int))
"""


class Kinesis(HTTPServer):
    """Accepts every record."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), PutRecords)
        self.records: list[Json] = []


class PutRecords(BaseHTTPRequestHandler):
    server: Kinesis

    def do_POST(self) -> None:
        entries = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["Records"]
        self.server.records += [json.loads(b64decode(entry["Data"])) for entry in entries]
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps({"Records": [{}] * len(entries)}).encode())


@dataclass
class Scenario:
    """A table whose items were all written in four rounds, separated by a rollover and two splits."""

    cluster: LocalCluster
    db: trizone.Client
    functions: Path
    # For each round, the checkpoint just before it.
    checkpoints: list[str]

    def run(self, *arguments: object) -> str:
        ended = run_trizone(*arguments, "--data", self.cluster.data)
        assert ended.code == 0, ended.err
        return ended.out

    def write(self) -> None:
        self.checkpoints.append(self.db.changes(TABLE, start="latest").open().checkpoint)
        self.db.batch_write(TABLE, [{"pk": key, "n": len(self.checkpoints) - 1} for key in KEYS])

    def read(self, **options: Any) -> list[int]:
        return rounds_of(pairs(self.db.changes(TABLE, follow=False, **options)))


def pairs(changes: Iterable[trizone.Change]) -> list[tuple[str, int]]:
    return [(change.key["pk"], change.new["n"]) for change in changes]


def rounds_of(seen: Iterable[tuple[str, int]]) -> list[int]:
    """The rounds that were seen for each item, which must be the same for all items."""
    by_key: dict[str, list[int]] = {key: [] for key in KEYS}
    for key, number in seen:
        by_key[key].append(number)
    assert all(numbers == by_key["0"] for numbers in by_key.values()), by_key
    return by_key["0"]


def destination_status(db: trizone.Client) -> str:
    described = db.call("DescribeKinesisStreamingDestination", {"TableName": TABLE})
    return described["KinesisDataStreamDestinations"][0]["DestinationStatus"]


def rounds_in(records: Iterable[Json]) -> list[int]:
    images = [record["dynamodb"]["NewImage"] for record in records]
    return rounds_of((image["pk"]["S"], int(image["n"]["N"])) for image in images)


@pytest.fixture(scope="module")
def kinesis() -> Iterator[Kinesis]:
    with Kinesis() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture(scope="module")
def scenario(
    make_cluster: Callable[..., LocalCluster], kinesis: Kinesis, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Scenario]:
    endpoint = f"http://127.0.0.1:{kinesis.server_port}"
    cluster = make_cluster(overrides={"partitions": {"count": 1}, "kinesis": {"endpoint": endpoint}})
    with trizone.Client(cluster.settings.routers[0].grpc_address, timeout_s=30) as db:
        db.create_table(TABLE, "pk", stream="NEW_AND_OLD_IMAGES")
        db.wait_active(TABLE)
        db.call("EnableKinesisStreamingDestination", {"TableName": TABLE, "StreamArn": KINESIS_ARN})
        wait_until(lambda: destination_status(db) == "ACTIVE", timeout_s=30, what="the destination")
        scenario = Scenario(cluster, db, tmp_path_factory.mktemp("functions"), [])
        for name, options in (("lanes", ("--lanes", 3)), ("windows", ("--tumbling-window", 60))):
            (scenario.functions / f"{name}.py").write_text(FUNCTION)
            scenario.run("trigger", "add", TABLE, f"{scenario.functions / name}.py:handler", *options)
        scenario.write()
        scenario.run("stream", "rollover", TABLE)
        scenario.write()
        child = cluster.split(1)
        scenario.write()
        cluster.split(child)
        scenario.write()
        yield scenario


def test_a_split_closes_a_shard_and_gives_it_two_children(scenario: Scenario) -> None:
    reader = StreamReader(scenario.cluster.endpoint(), TABLE)
    shards = reader.describe()["Shards"]
    ids = [shard["ShardId"] for shard in shards]
    assert [int(shard_id[-8:], 16) for shard_id in ids] == [1, 1, 1, 2, 2, 3]
    assert [shard.get("ParentShardId") for shard in shards] == [None, ids[0], ids[1], ids[1], ids[3], ids[3]]
    ranges = {shard["ShardId"]: shard["SequenceNumberRange"] for shard in shards}
    for shard in shards[1:]:
        parent_end = int(ranges[shard["ParentShardId"]]["EndingSequenceNumber"])
        assert int(shard["SequenceNumberRange"]["StartingSequenceNumber"]) > parent_end
    assert reader.describe(ShardFilter={"Type": "CHILD_SHARDS", "ShardId": ids[1]})["Shards"] == shards[2:4]
    assert [reader.describe(Limit=1, ExclusiveStartShardId=start)["Shards"][0] for start in ids[:-1]] == shards[1:]
    assert rounds_in(reader.all_records()) == ROUNDS
    # Unlike the SDK, other clients also request LATEST of a closed shard.
    assert "NextShardIterator" not in reader.client.get_records(ShardIterator=reader.iterator(shards[1], "LATEST"))
    (listed,) = json.loads(scenario.run("stream", "list", "--json"))["streams"]
    assert (listed["shards"], listed["open_shards"]) == (6, 3)


@pytest.mark.parametrize("partition", [0, 4])
def test_shard_of_a_nonexistent_partition_is_refused(scenario: Scenario, partition: int) -> None:
    reader = StreamReader(scenario.cluster.endpoint(), TABLE)
    shard = reader.describe()["Shards"][-1]
    with refused(message_part="Shard does not exist"):
        reader.iterator({"ShardId": f"{shard['ShardId'][:-8]}{partition:08x}"})
    misplaced = decode_iterator(reader.iterator(shard), 0)._replace(partition=partition)
    with refused(message_part="Invalid ShardIterator"):
        reader.drain(encode_iterator(misplaced, 1 << 60))


@pytest.mark.parametrize("name", ["lanes", "windows"])
def test_trigger_function_gets_every_record_in_order_across_splits(scenario: Scenario, name: str) -> None:
    path = scenario.functions / f"{name}.jsonl"
    count = len(KEYS) * len(ROUNDS)
    wait_until(lambda: path.exists() and path.read_text().count("\n") >= count, timeout_s=60, what="all records")
    assert rounds_of(map(json.loads, path.read_text().splitlines())) == ROUNDS


@pytest.mark.usefixtures("scenario")
def test_a_kinesis_destination_gets_every_record_in_order(kinesis: Kinesis) -> None:
    wait_until(lambda: len(kinesis.records) >= len(KEYS) * len(ROUNDS), timeout_s=60, what="all records")
    assert rounds_in(kinesis.records) == ROUNDS


def test_sdk_reads_all_child_shards_from_any_starting_position(scenario: Scenario) -> None:
    assert scenario.read() == scenario.read(start=datetime(2001, 1, 1, tzinfo=UTC)) == ROUNDS
    assert [scenario.read(checkpoint=start) for start in scenario.checkpoints] == [ROUNDS[first:] for first in ROUNDS]
    written_at = list(scenario.db.changes(TABLE, checkpoint=scenario.checkpoints[-1], follow=False))[-1].time
    wait_until(lambda: datetime.now(UTC) > written_at + timedelta(seconds=2), timeout_s=10, what="a later second")
    assert scenario.read(start="latest") == scenario.read(start=datetime.now(UTC)) == []
    seen, checkpoint = [], None
    for _ in range(10):
        changes = scenario.db.changes(TABLE, checkpoint=checkpoint, follow=False)
        seen += islice(changes, 17)
        checkpoint = changes.checkpoint
    assert rounds_of(pairs(seen)) == ROUNDS


def test_old_sdk_reads_a_stream_across_splits_or_is_told_to_upgrade(scenario: Scenario, tmp_path: Path) -> None:
    packed = subprocess.run(["git", "archive", RELEASED, "client"], cwd=ROOT, capture_output=True, check=False)
    if packed.returncode:
        pytest.skip(f"this checkout has no commit {RELEASED}")
    subprocess.run(["tar", "-x", "-C", tmp_path], input=packed.stdout, check=True)
    before, after = scenario.checkpoints[1], scenario.checkpoints[3]
    working = [(160, {}), (120, {"checkpoint": before}), (None, {"checkpoint": after, "follow": False})]
    unsupported = [{"start": "latest"}, {"start": "now"}, {"follow": False}, {"checkpoint": before, "follow": False}]
    cases = json.dumps(working + [(1, options) for options in unsupported])
    address, sdk = scenario.cluster.settings.routers[0].grpc_address, str(tmp_path / "client")
    command = [sys.executable, "-P", "-c", READ_WITH_RELEASED_SDK, sdk, address, cases]
    results = json.loads(subprocess.check_output(command, env=os.environ | {"PYTHONPATH": sdk}, timeout=60))
    assert [rounds_of(result) for result in results[:3]] == [ROUNDS, ROUNDS[1:], ROUNDS[3:]]
    assert all(error.endswith("upgrade this client") for error in results[3:]), results[3:]


def test_stream_reader_starts_at_latest_even_if_a_shard_splits_meanwhile(scenario: Scenario) -> None:
    """The last test, because it changes the cluster."""

    def write_and_split() -> None:
        scenario.cluster.split(1)
        scenario.write()

    async def open_latest() -> str:
        steps = [write_and_split]
        async with trizone.AsyncClient(scenario.cluster.settings.routers[0].grpc_address, timeout_s=30) as db:

            async def call_hook(operation: str, request: Json) -> Json:
                response = await db.call(operation, request)
                if steps and operation == "DescribeStream" and "Limit" not in request:
                    await asyncio.to_thread(steps.pop())
                return response

            changes = trizone.Changes(call_hook, TABLE, start="latest", checkpoint=None, follow=False, patience_s=30)
            return (await changes.open()).checkpoint

    latest = asyncio.run(open_latest())
    scenario.write()
    assert scenario.read(checkpoint=latest) == [5]
