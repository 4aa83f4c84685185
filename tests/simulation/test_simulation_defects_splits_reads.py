"""Seeded defects of reads that follow a split: eventual reads, colocated reads, and the SDK's stream reader.

Random seeds rarely reach them, so these runs follow a script and have no other faults. The catalog is not notified of
the split, and a router learns of it only from MOVED.
"""

import asyncio
from collections.abc import Callable
from contextlib import aclosing
from typing import Any

import pytest
import trizone
from defect_support import Defect, Patch, assert_detected, name_of, until
from trizone import positions, streams

from node.hosting.colocated_reads import ColocatedReads
from node.machine.lineage import Lineage
from node.reads.eventual import EventualReads
from simulation import run
from simulation.base.knobs import ROUTERS
from simulation.safety.transactions import leaders_of
from topology.settings.cluster import StreamSettings
from wire import data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", separate=True)]

Json = dict[str, Any]
TABLE = "scripted"
# The split moves k2, k4, k8 and k9, so the child gets the last writes.
KEYS = [f"k{number}" for number in range(10)]
# The node in the AZ of the router that reads.
NODE, READER = "n2", "r2"
PARENT = 1


class Script(run.Run):
    """One partition, one table, and no requests except those of `play`."""

    def execute(self) -> None:
        self.cluster.start()
        (user,) = self.workloads
        self.workloads.complete({user: self._set_up_and_play()}, 30.0, "finish the script")

    async def _set_up_and_play(self) -> None:
        (user,) = self.workloads
        view = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        await user.make_table(TABLE, ("k",), StreamSpecification=view)
        for router_id in ROUTERS:
            await user.send_until_ok(router_id, "GetItem", address(KEYS[0]))
        await self.play()

    async def play(self) -> None:
        raise NotImplementedError

    async def call(self, action: str, request: Json, router_id: str = READER) -> Json:
        response = await self.cluster.clients.send(router_id, action, request)
        if not response.is_ok:
            raise self.world.violation(f"{action} fails: {response}")
        return response.body

    async def write(self, value: str) -> None:
        """Give every key a value, through the router that does not read."""
        for key in KEYS:
            await self.call("PutItem", {"TableName": TABLE, "Item": {"k": {"S": key}, "v": {"S": value}}}, "r1")

    async def split(self) -> None:
        await self.faults._splitter._request_split(
            data_pb2.SplitRequest(partition=PARENT, first_hash=b"\x80".ljust(16, b"\0"))
        )
        await until(lambda: self.cluster.checks.ranges.children)

    def expect(self, what: str, items: list[Json], value: str) -> None:
        found = sorted((item["k"]["S"], item["v"]["S"]) for item in items if item)
        if found != [(key, value) for key in KEYS]:
            raise self.world.violation(f"{what} returns {found}")


def address(key: str) -> Json:
    return {"TableName": TABLE, "Key": {"k": {"S": key}}}


class AfterASnapshot(Script):
    """A parent that shares its prefix still sees the moved rows. This one gets a snapshot, which lacks them."""

    async def split_without_the_node(self) -> None:
        machine = self.cluster.machines[NODE]
        await self.lead_at("n1")
        machine.crash(power_loss=False, restart_after_s=1e6)
        # The leader keeps more of its log for a follower until it counts as absent.
        replicator = self.cluster.machines["n1"].process.host.group(PARENT).leader.replicator
        await until(lambda: replicator.follower_indexes()[1])
        for value in ("old", "older", "new"):
            await self.write(value)
        await self.split()
        machine.start()
        await until(lambda: machine.process.data_states()[PARENT].lineage.splits)
        assert not machine.process.data_states()[PARENT].lineage.is_shared, "the node has replayed the log instead"
        await self.lead_at(NODE)
        # Until the router has connected to the node again, and knows that it leads.
        await asyncio.sleep(1.0)

    async def lead_at(self, node_id: str) -> None:
        while (leader := leaders_of(self.cluster.machines).get(PARENT)) is None or leader.node_id != node_id:
            if leader is not None:
                leader.post(lambda host=leader.host: host.start_transfer(PARENT, node_id))
            await asyncio.sleep(0.1)


class EventualRead(AfterASnapshot):
    async def play(self) -> None:
        await self.split_without_the_node()
        self.expect("GetItem", [(await self.call("GetItem", address(key))).get("Item") for key in KEYS], "new")


class ColocatedRead(AfterASnapshot):
    async def play(self) -> None:
        await self.split_without_the_node()
        response = await self.call("TransactGetItems", {"TransactItems": [{"Get": address(key)} for key in KEYS]})
        self.expect("TransactGetItems", [entry.get("Item") for entry in response["Responses"]], "new")


class StreamFromLatest(Script):
    async def play(self) -> None:
        await self.split()
        await self.write("old")
        changes = trizone.Changes(self.call, TABLE, start="latest", checkpoint=None, follow=True, patience_s=1)
        await changes.open()
        await self.write("new")
        async with aclosing(aiter(changes)) as reader:
            self.expect("the stream", [(await anext(reader)).record["dynamodb"]["NewImage"] for _ in KEYS], "new")


class StreamToItsEnd(Script):
    async def play(self) -> None:
        await self.split()
        await self.write("new")
        changes = trizone.Changes(self.call, TABLE, start="oldest", checkpoint=None, follow=False, patience_s=1)
        self.expect("the stream", [change.record["dynamodb"]["NewImage"] async for change in changes], "new")


def _without_range_check(patch: Patch, owner: type, name: str) -> None:
    original = getattr(owner, name)

    def unchecked(*arguments: Any) -> Any:
        with Patch.context() as inner:
            inner.setattr(Lineage, "has_moved", lambda _self, _key: False)
            return original(*arguments)

    patch.setattr(owner, name, unchecked)


def read_moved_keys_eventually(patch: Patch) -> None:
    """A parent serves the eventual reads that an old map sends to it."""
    _without_range_check(patch, EventualReads, "_serve")


def read_moved_keys_in_one_round(patch: Patch) -> None:
    """A node reads the items of a TransactGetItems from the partitions that an old map names."""
    _without_range_check(patch, ColocatedReads, "_settled_item")


def query_only_the_root_shards_for_their_ends(patch: Patch) -> None:
    """The SDK treats LATEST of the oldest shard as the end of all its branches."""

    async def shards_and_ends(self: streams.Stream) -> tuple[list[positions.Shard], dict[str, int]]:
        shards = await self.shards()
        latest = await self._iterators(positions.roots(shards), "LATEST")
        # The router marks these iterators with another version, so that the released SDK refuses them.
        return shards, streams._numbers_before({key: text.replace("|2|", "|1|") for key, text in latest.items()})

    patch.setattr(streams.Stream, "_shards_and_ends", shards_and_ends)


def scripted(defect: Callable[[Patch], None], script: type[Script], found_as: str) -> Defect:
    shape = {"partitions": 1, "splits": 1, "split_report_delay_s": 1e6, "streams": StreamSettings(), "uses_sdk": False}
    timing = {"sync_s": 0.001, "slow_sync_probability": 0.0, "replica_delay_ms": 0, "client_timeout_s": 4.0}
    return Defect(
        defect=defect,
        found_as=found_as,
        prepare=lambda patch: patch.setattr(run, "Run", script),
        overrides=shape | timing,
        replication={"log_entries_kept": 2},
    )


CASES = [
    scripted(read_moved_keys_eventually, EventualRead, "GetItem returns"),
    scripted(read_moved_keys_in_one_round, ColocatedRead, "TransactGetItems returns"),
    scripted(query_only_the_root_shards_for_their_ends, StreamFromLatest, "the stream returns .*old"),
    scripted(query_only_the_root_shards_for_their_ends, StreamToItsEnd, "the stream returns"),
]


@pytest.mark.parametrize("case", CASES, ids=name_of)
def test_simulation_detects_injected_bugs_in_reads_after_a_partition_split(monkeypatch: Patch, case: Defect) -> None:
    assert_detected(monkeypatch, case)
