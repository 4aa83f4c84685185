"""One wrong clock or one slow commit neither expires an item early nor ends a tumbling window twice."""

import json
from typing import Any

import pytest
from scripted_cluster import Json, ScriptedCluster, StartCluster, kill
from table_builder import table_definition

from services.jobs.client import LocalClient
from services.jobs.context import Context
from services.jobs.kinds import Kind
from services.jobs.leases import Lease
from services.jobs.table import Job
from services.triggers import specs
from services.triggers.batches import DeliveryPolicy
from services.triggers.consumer import StreamConsumer
from services.triggers.shards import Delivery
from services.triggers.status import TriggerStatus
from services.triggers.window_states import WindowStates
from services.triggers.windows import Windows
from simulation.base.knobs import Fault
from simulation.base.loop import run_on
from simulation.cluster.jobs import Workers
from simulation.workloads.function import RecordingFunction

pytestmark = pytest.mark.simulation

TABLE = "Notes"
HOUR_MS = 3_600_000
WINDOW_MS = 10_000


def start_expiring(start_cluster: StartCluster, **knobs: Any) -> ScriptedCluster:
    cluster = start_cluster(partitions=1, faults=(Fault.CLOCK_JUMP,), ttl_sweep_interval_ms=1000, **knobs)
    cluster.create_table(TABLE)
    enabled = {"Enabled": True, "AttributeName": "expires"}
    cluster.request("UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=enabled)
    return cluster


def survivors_of_a_sweep(cluster: ScriptedCluster) -> list[str]:
    """Write an expired item and one that has a minute left. Return what remains once the first has been deleted."""

    def keys() -> list[str]:
        return [item["k"]["S"] for item in cluster.request("Scan", TableName=TABLE, ConsistentRead=True)["Items"]]

    now_s = cluster.routers["r2"].clock.wall_ms() // 1000
    for key, expires_s in (("live", now_s + 60), ("expired", now_s - 60)):
        cluster.request("PutItem", TableName=TABLE, Item={"k": {"S": key}, "expires": {"N": str(expires_s)}})
    cluster.poll_until(lambda: "expired" not in keys())
    return keys()


def test_leader_that_starts_with_a_clock_that_is_ahead_deletes_only_expired_items(start_cluster: StartCluster) -> None:
    cluster = start_expiring(start_cluster)
    leader = cluster.machines[cluster.leaders()[1]]
    leader.clock.jump(HOUR_MS)
    leader.crash(power_loss=False)
    cluster.settle()
    assert cluster.leaders()[1] == leader.node_id
    assert survivors_of_a_sweep(cluster) == ["live"]


def test_lasting_jump_of_the_leaders_clock_deletes_only_expired_items_while_a_node_is_down(
    start_cluster: StartCluster,
) -> None:
    cluster = start_expiring(start_cluster)
    leader = cluster.machines[cluster.leaders()[1]]
    leader.process.expiry_clock._confirm_jump_s = 1.0
    leader.clock.jump(HOUR_MS)
    kill(cluster, min(cluster.machines.keys() - {leader.node_id}))
    cluster.run_for(5.0)
    assert cluster.leaders()[1] == leader.node_id
    assert survivors_of_a_sweep(cluster) == ["live"]


def test_follower_whose_clock_is_behind_does_not_delay_expiry(start_cluster: StartCluster) -> None:
    cluster = start_expiring(start_cluster)
    cluster.machines[min(cluster.machines.keys() - {cluster.leaders()[1]})].clock.jump(-HOUR_MS)
    assert survivors_of_a_sweep(cluster) == ["live"]


class Counter:
    """A trigger that counts the records of each window, on a cluster of its own."""

    def __init__(self, start_cluster: StartCluster) -> None:
        self.cluster = cluster = start_cluster(partitions=1, faults=(Fault.CLOCK_JUMP,))
        self.totals: list[int] = []
        stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        created = cluster.request("CreateTable", **table_definition(TABLE, "k", StreamSpecification=stream))
        cluster.settle()
        cluster.workers = Workers(cluster, jobs={specs.MAPPING: Kind(self._run)})
        cluster.start_workers()
        arn, router = created["TableDescription"]["LatestStreamArn"], cluster.routers["r2"].process
        spec = specs.DEFAULTS | {"EventSourceArn": arn, "StartingPosition": "TRIM_HORIZON"}
        job = Job(specs.MAPPING, "counter", spec, {"checkpoints": {}})

        async def add() -> None:
            await run_on(router.loop, router.core.cluster.jobs.add(job))

        cluster.complete(add())
        self.leader = cluster.machines[cluster.leaders()[1]]
        cluster.run_for(3.0)
        cluster.run_for((WINDOW_MS - self.leader.clock.wall_ms() % WINDOW_MS) / 1000 + 2.0)

    async def _run(self, context: Context, lease: Lease) -> None:
        policy, status = DeliveryPolicy(tumbling_ms=WINDOW_MS), TriggerStatus(lease.job, context.clock)
        receiver, states = RecordingFunction(self.cluster.context), WindowStates(context.client)
        windows = Windows(lease.job, policy, states, status, context.clock, self._invoke, receiver.report)
        await StreamConsumer(Delivery(context, lease, policy, receiver, status, windows)).run()

    async def _invoke(self, encoded: bytes) -> bytes:
        event = json.loads(encoded)
        total = event["state"].get("total", 0) + len(event["Records"])
        if event["isFinalInvokeForWindow"]:
            self.totals.append(total)
        return json.dumps({"state": {"total": total}}).encode()

    def run_until_left(self, left_ms: int) -> None:
        self.cluster.run_for((WINDOW_MS - left_ms - self.leader.clock.wall_ms() % WINDOW_MS) / 1000)


def put(key: str) -> Json:
    return {"TableName": TABLE, "Item": {"k": {"S": key}}}


@pytest.mark.parametrize("offset_ms", [HOUR_MS, -HOUR_MS])
def test_window_ends_once_and_on_time_whatever_the_routers_clocks_show(
    start_cluster: StartCluster, offset_ms: int
) -> None:
    counter = Counter(start_cluster)
    cluster = counter.cluster
    for router in cluster.routers.values():
        router.clock.jump(offset_ms)
    cluster.request("PutItem", **put("first"))
    counter.run_until_left(3000)
    cluster.request("PutItem", **put("second"))
    cluster.run_for(5.0)
    assert counter.totals == [2]


def test_window_waits_for_a_write_that_commits_long_after_its_end(start_cluster: StartCluster) -> None:
    counter = Counter(start_cluster)
    cluster = counter.cluster
    cluster.request("PutItem", **put("first"))
    counter.run_until_left(50)
    for machine in cluster.machines.values():
        machine.slow_down_syncs(0.5, 4.0)
    cluster.spawn(cluster.clients.send("r2", "PutItem", put("slow"), 60.0))
    cluster.run_for(WINDOW_MS / 1000)
    assert counter.totals == [2]


def test_window_waits_for_the_rest_of_a_row_that_a_lagging_replica_lacks(
    monkeypatch: pytest.MonkeyPatch, start_cluster: StartCluster
) -> None:
    counter, call, records = Counter(start_cluster), LocalClient.call, []

    async def lag_after_one_record(client: LocalClient, operation: str, **request: Any) -> Json:
        if operation != "GetRecords":
            return await call(client, operation, **request)
        if records:
            return {"Records": [], "NextShardIterator": request["ShardIterator"]}
        page = await call(client, operation, Limit=1, **request)
        records.extend(page["Records"])
        return page

    with monkeypatch.context() as patch:
        patch.setattr(LocalClient, "call", lag_after_one_record)
        counter.cluster.run_for(1.0)
        counter.cluster.request("TransactWriteItems", TransactItems=[{"Put": put(key)} for key in "ab"])
        counter.cluster.run_for(WINDOW_MS / 1000 + 2.0)
    counter.cluster.run_for(2.0)
    assert counter.totals == [2]
