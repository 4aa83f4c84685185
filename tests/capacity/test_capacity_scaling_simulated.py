"""Auto scaling by two routers of a simulated cluster, on virtual time."""

import asyncio
from collections.abc import Coroutine, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest
from table_builder import provisioned, table_definition

from access.callers import UNRESTRICTED
from dynamo.arns import table_arn
from dynamo.errors import DynamoError
from replication.group import ReplicationSettings
from services.auto_scaling.calls import ScalingCall
from services.auto_scaling.changes import plan_target
from services.auto_scaling.endpoint import HANDLERS
from services.auto_scaling.scaler import Scaler
from services.auto_scaling.targets import CONFIGURATION, Address, Target, target_of
from services.auto_scaling.tracking import Decision
from services.capacity.recorder import Recorder
from services.global_tables.groups import new_group, plan_joining
from services.jobs.client import LocalClient
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.cluster.router import REGION
from simulation.scripted.quiet import quiet_knobs
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2 as pb

pytestmark = [
    pytest.mark.simulation,
    pytest.mark.rotating("router/capacity", "services/auto_scaling", "services/capacity", "services/cloudwatch"),
]

WRITES = Address("music", "", "Write")
PERIODS = {"scaling_period_s": 1, "scale_in_periods": 4, "save_interval_ms": 500}


class Bench:
    """The table `music` has 2 write units, and a policy for 50%."""

    def __init__(self, *, throttling: bool) -> None:
        self.world = World(1)
        self.database = Cluster(self.world, replace(quiet_knobs(ReplicationSettings()), timer_interval_s=0.05))
        capacity = CapacitySettings(throttling=throttling, burst_s=1, **PERIODS)
        for machine in self.database.routers.values():
            machine.settings = machine.settings.model_copy(update={"capacity": capacity})
        self.database.start()
        self.world.run_until(60, lambda: self.world.now > 0.2 and not self.database.pending_work())
        for name in self.database.routers:
            self.run(name, self._start(name))
        self.run("r1", self._create())

    def core(self, router: str) -> Any:
        return self.database.routers[router].process.core

    def spawn(self, router: str, work: Coroutine) -> asyncio.Task:
        return self.database.routers[router].process.loop.create_task(work)

    def run(self, router: str, work: Coroutine) -> None:
        task = self.spawn(router, work)
        self.world.run_until(self.world.now + 60, task.done)
        task.result()

    def wait(self, seconds: float) -> None:
        self.run("r2", asyncio.sleep(seconds))

    async def _start(self, router: str) -> None:
        self.core(router).cluster.part(Recorder).start()
        self.core(router).cluster.part(Scaler).follow_catalog()

    async def create_table(self, region: str) -> None:
        cluster = self.core("r1").cluster
        definition = table_definition("music", **provisioned(read=1, write=2))
        await LocalClient(self.core("r1").operations, region).call("CreateTable", **definition)
        await cluster.wait_for(lambda: (region, "music") in cluster.copy.tables.active, 30_000)

    async def _create(self) -> None:
        await self.create_table(REGION)
        cluster = self.core("r1").cluster
        tracking = {"TargetValue": 50, "PredefinedMetricSpecification": {"PredefinedMetricType": WRITES.metric}}
        request = {"ResourceId": WRITES.resource_id, "ScalableDimension": WRITES.dimension, CONFIGURATION: tracking}
        request |= {"MinCapacity": 2, "MaxCapacity": 1000, "PolicyName": "p", "PolicyType": "TargetTrackingScaling"}
        for operation in ("RegisterScalableTarget", "PutScalingPolicy"):
            await HANDLERS[operation](ScalingCall(cluster, UNRESTRICTED, REGION, operation, request))

    async def write(self, router: str, seconds: int, region: str = REGION) -> None:
        """Write ten units in the middle of every second."""
        core = self.core(router)
        client, item = LocalClient(core.operations, REGION), {"pk": {"S": "a"}, "text": {"S": "x" * 2000}}
        for _ in range(seconds):
            await asyncio.sleep((1400 - core.cluster.clock.wall_ms() % 1000) / 1000)
            for _ in range(5):
                with suppress(DynamoError):
                    await client.call("PutItem", TableName=table_arn(region, "music"), Item=item)

    def write_through_both(self, seconds: int) -> None:
        other = self.spawn("r1", self.write("r1", seconds))
        self.run("r2", self.write("r2", seconds))
        self.world.run_until(self.world.now + 60, other.done)

    def target(self) -> Target:
        return target_of(self.core("r2").copy.tables.find(REGION, "music"), WRITES)

    def scale(self, *, capacity: int, clock_ahead_ms: int) -> None:
        cluster, target = self.core("r2").cluster, self.target()
        change = plan_target(
            target, target.stored, cluster.clock.wall_ms() + clock_ahead_ms, Decision(capacity, "test")
        )
        self.run("r2", cluster.change_table(target.table, lambda _table: change))

    def is_scaling(self, router: str) -> bool:
        loop = self.database.routers[router].process.loop
        return any(task.get_name() == "auto-scaling" for task in asyncio.all_tasks(loop))


@pytest.fixture
def bench(request: pytest.FixtureRequest) -> Iterator[Bench]:
    bench = Bench(throttling=getattr(request, "param", False))
    yield bench
    bench.database.end()


def test_auto_scaling_runs_once_across_routers_and_survives_a_router_crash(bench: Bench) -> None:
    assert not any(map(bench.is_scaling, ("r1", "r2")))
    bench.write_through_both(6)
    assert [activity.after for activity in bench.target().activities] == [40]
    assert bench.is_scaling("r2")
    bench.database.routers["r1"].crash()
    bench.wait(16)
    assert bench.target().capacity == 2
    assert not bench.is_scaling("r2")
    bench.run("r2", bench.write("r2", 6))
    assert bench.target().capacity == 20


def test_a_router_keeps_scaling_after_its_clock_is_set_back(bench: Bench) -> None:
    clock = bench.database.routers["r2"].clock
    clock.jump(3_600_000)
    bench.run("r2", bench.write("r2", 1))
    bench.wait(2)
    clock.jump(-3_600_000)
    bench.run("r2", bench.write("r2", 6))
    assert bench.target().capacity == 20


def test_auto_scaling_raises_capacity_even_if_the_last_change_is_future_dated(bench: Bench) -> None:
    bench.scale(capacity=4, clock_ahead_ms=3_600_000)
    bench.write_through_both(6)
    assert [activity.after for activity in bench.target().activities] == [4, 40]


@pytest.mark.parametrize("clock_ahead_ms", [500, 3_600_000])
def test_clock_skew_does_not_block_scale_in(bench: Bench, clock_ahead_ms: int) -> None:
    quiet_s = PERIODS["scale_in_periods"] * PERIODS["scaling_period_s"]
    bench.wait(2 * quiet_s)
    bench.scale(capacity=40, clock_ahead_ms=clock_ahead_ms)
    bench.wait(quiet_s)
    assert bench.target().capacity == 40
    bench.wait(quiet_s)
    assert bench.target().capacity == 2


@pytest.mark.parametrize("bench", [True], ids=["throttling"], indirect=True)
def test_throttled_table_scales_out_in_steps_to_its_demand(bench: Bench) -> None:
    bench.write_through_both(18)
    steps = [activity.after for activity in bench.target().activities]
    assert steps[0] < 20
    assert steps[-1] == 40


def test_auto_scaling_of_an_idle_replica_accounts_for_writes_in_other_regions(bench: Bench) -> None:
    async def join() -> None:
        cluster = bench.core("r2").cluster
        units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 500}
        await cluster.client.call("UpdateTable", TableName=table_arn(REGION, "music"), ProvisionedThroughput=units)
        group = new_group(cluster, REGION)
        group.members.add(id=2, region="eu-west-1", state=pb.MEMBER_ACTIVE, is_copied=True)
        await cluster.change_table(bench.target().table, lambda table: plan_joining(cluster, table, group))

    # Without workers there is no replication, so an ordinary table stands in for the replica.
    bench.run("r1", bench.create_table("eu-west-1"))
    writing = bench.spawn("r2", bench.write("r2", 9, "eu-west-1"))
    bench.wait(4)
    bench.run("r2", join())
    bench.world.run_until(bench.world.now + 60, writing.done)
    assert bench.target().capacity == 20
    bench.run("r2", bench.core("r2").cluster.client.call("DeleteTable", TableName=table_arn("eu-west-1", "music")))
    bench.wait(10)
    assert bench.target().capacity == 20
