"""A simulated cluster without random faults, in which a test creates one situation step by step."""

import asyncio
import math
from collections.abc import Callable, Coroutine
from dataclasses import replace
from itertools import count, permutations
from typing import Any

from table_builder import GlobalIndex, table_definition

from replication.group import ReplicationSettings
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.cluster.client import _key_and_partition
from simulation.cluster.jobs import Workers
from simulation.safety.transactions import leaders_of
from simulation.scripted.quiet import QuietCluster, quiet_knobs
from simulation.workloads.base import WorkloadContext

Json = dict[str, Any]

# The longest that any step may take, in virtual seconds.
TIMEOUT_S = 60.0
_POLL_S = 0.05


class ScriptedCluster(Cluster):
    """Virtual time passes only inside the methods that wait. They raise Violation if a check fails meanwhile."""

    def __init__(self, **knobs: Any) -> None:
        super().__init__(World(1), replace(quiet_knobs(ReplicationSettings()), **knobs))
        self.workers = Workers(self)
        self.context = WorkloadContext(self.world, self.knobs, self.clients, self.machines, self.checks, self.objects)

    def start_workers(self) -> None:
        self.workers.begin()
        self.workers.heal()

    def end(self) -> None:
        self.workers.end()
        super().end()

    def cut(self, *nodes: str) -> None:
        """Block all traffic between these nodes until it is healed."""
        for pair in permutations(nodes, 2):
            self.network.cut(*pair, math.inf)

    def heal(self, *nodes: str) -> None:
        for pair in permutations(nodes, 2):
            self.network.heal(*pair)

    def run_for(self, seconds: float) -> None:
        self.world.run_until(self.world.now + seconds)

    def run_until(self, condition: Callable[[], object]) -> None:
        """Stop right after the event that makes the condition true."""
        self.world.run_until(self.world.now + TIMEOUT_S, lambda: bool(condition()))
        assert condition(), f"the condition is still false after {TIMEOUT_S:.0f} s"

    def poll_until(self, condition: Callable[[], object]) -> None:
        """Like `run_until`, for conditions that are too expensive to evaluate after every event."""
        deadline = self.world.now + TIMEOUT_S
        while not condition():
            assert self.world.now < deadline, f"the condition is still false after {TIMEOUT_S:.0f} s"
            self.run_for(_POLL_S)

    def settle(self) -> None:
        """Wait until the cluster is quiescent, and has no leadership left to transfer."""
        self.poll_until(lambda: not self.pending_work() and self.leaders() == self._preferred_leaders())

    def leaders(self) -> dict[int, str]:
        """The leader of each partition that has one, including the catalog's."""
        return {partition: leader.node_id for partition, leader in leaders_of(self.machines).items()}

    def _preferred_leaders(self) -> dict[int, str]:
        return {partition.id: partition.preferred_leader for partition in self.newest_catalog().partitions}

    def spawn[Result](self, work: Coroutine[Any, Any, Result]) -> asyncio.Task[Result]:
        """Start a coroutine in the clients' process."""
        return self.clients.loop.create_task(work)

    def complete[Result](self, work: Coroutine[Any, Any, Result]) -> Result:
        task = self.spawn(work)
        self.run_until(task.done)
        return task.result()

    def request(self, action: str, **members: Any) -> Json:
        """Send a request that must succeed to the router r2, and return the response."""
        response = self.complete(self.clients.send("r2", action, members, TIMEOUT_S))
        assert response.is_ok, f"{action} failed with {response.code}"
        return response.body

    def create_table(self, name: str, *indexes: GlobalIndex) -> None:
        """Create a table whose partition key is `k`, and wait until the cluster has settled."""
        self.request("CreateTable", **table_definition(name, "k", *indexes))
        self.settle()

    def key_in(self, partition: int) -> Json:
        keys = ({"k": {"S": f"k{number}"}} for number in count())
        return next(key for key in keys if _key_and_partition({"Key": key}, self.clients._ring)[1] == partition)


StartCluster = Callable[..., ScriptedCluster]


def kill(cluster: ScriptedCluster | QuietCluster, node_id: str) -> None:
    """Crash a node, and keep it from restarting."""
    cluster.machines[node_id].is_kept_down = True
    cluster.machines[node_id].crash(power_loss=False)
