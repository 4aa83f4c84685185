"""Adds, drains and removes nodes, and permanently loses machines, while other faults are injected.

Nodes join and leave through the same calls as in a real cluster, and simulation.cluster.placement_checks checks the
result. A machine is lost only if every group can survive the loss, and a founding zone that has no node left gets a new
one, so the cluster can always return to three replicas of every partition.
"""

import asyncio
import contextlib
from collections.abc import Callable

from node.hosting.node_directory import store_nodes
from node.membership.joining import join
from simulation.base.knobs import ROUTERS, ZONES, NodeChange
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.cluster.machine import CLUSTER_ID
from simulation.cluster.placement_checks import pending_node_changes
from simulation.faults.moves import Operator
from topology.placement import nodes
from wire import catalog_pb2 as pb
from wire import data_pb2, services

# Seconds at pace 1.
_POLL_S = 0.05
_FINISH_BOUND_S = 30.0
# Added to `_FINISH_BOUND_S` for the membership timers, which do not scale with the pace.
_TIMERS_S = 30.0
_FOUNDING_ZONES = sorted(set(ZONES.values()))
_NEW_ZONE = "az-d"
# Clock speeds on other hosts. They exceed the drift that leases allow, but heartbeats and reports still work.
_OTHER_SPEEDS = (0.7, 1.5)


def run_while_shrinking(
    world: World, bound_s: float, *, is_done: Callable[[], bool], remaining: Callable[[], int]
) -> None:
    """Run until `is_done`, or until `remaining` has not fallen in a period of `bound_s`.

    Copies are rate-limited, so the time that a drain needs depends on how much data the run has written.
    """
    while True:
        before = remaining()
        world.run_until(world.now + bound_s, is_done)
        if is_done() or remaining() >= before:
            return


class NodeChanges:
    """Carries out a seed's node changes. A change begins without waiting for the previous change's moves."""

    def __init__(self, cluster: Cluster, operator: Operator, can_survive_loss: Callable[[], bool]) -> None:
        self.joins = self.drains = self.losses = 0
        self._cluster = cluster
        self._knobs = cluster.knobs
        self._operator = operator
        self._can_survive_loss = can_survive_loss
        self._draw = cluster.world.random_stream("nodes")
        self._task: asyncio.Task[None] | None = None
        self._is_stopped = False
        # False while only a majority is healed, which must then serve without any further fault.
        self.may_restart_all = True
        self._waiting_for = ""
        self._catalog = pb.Catalog()

    def begin(self) -> None:
        if self._knobs.node_changes:
            self._cluster.clients.begin(self._start)

    def _start(self) -> None:
        self._task = asyncio.get_running_loop().create_task(self._run(), name="node changes")

    def stop(self) -> None:
        """Start no further changes, except that the first change always runs."""
        self._is_stopped = True

    def finish(self, world: World) -> None:
        """Run the world until the change in progress is complete and all nodes have settled. Raises Violation."""
        if self._task is None:
            return
        bound_s = _FINISH_BOUND_S * self._knobs.pace + _TIMERS_S
        run_while_shrinking(world, bound_s, is_done=self._task.done, remaining=self._replicas_to_evacuate)
        if not self._task.done():
            raise self._cluster.world.violation(f"the nodes have not settled in {bound_s:.0f} s: {self._waiting_for}")
        self._task.result()

    async def _run(self) -> None:
        changes = self._knobs.node_changes
        for number, change in enumerate(changes):
            await self._until(lambda: "" if self._catalog.version else "there is no catalog")
            await asyncio.sleep(self._draw.uniform(0.0, self._knobs.faults_end_s / (len(changes) + 2)))
            if number and self._is_stopped:
                break
            self._cluster.world.trace_event(f"node change starts: {change.value}")
            await self._apply_change(change)
            await self._fill_zones()
        await self._until(lambda: "" if self._is_stopped else "faults are still being injected")
        # A request that timed out can still take effect, and leave a zone without a node.
        while reason := self._pending_work():
            await self._fill_zones()
            await self._end_outage()
            await self._wait(reason)
        self._reseed_routers()

    async def _apply_change(self, change: NodeChange) -> None:
        draw = self._draw
        match change:
            case NodeChange.JOIN:
                await self._join(draw.choice((*_FOUNDING_ZONES, _NEW_ZONE)))
            case NodeChange.REMOVE:
                await self._drain(self._pick(), pb.REMOVE_NODE)
            case NodeChange.DRAIN:
                node_id = self._pick()
                if await self._drain(node_id, pb.DRAIN_NODE) and draw.random() < 0.6:
                    await self._until(lambda: "draining" if self._holds(node_id) and not self._is_stopped else "")
                    await self._set(node_id, draw.choice((pb.RESUME_NODE, pb.REMOVE_NODE)))
            case NodeChange.CANCELLED_DRAIN:
                node_id = self._pick()
                await self._drain(node_id, draw.choice((pb.DRAIN_NODE, pb.REMOVE_NODE)))
                await self._pause()
                await self._set(node_id, pb.RESUME_NODE)
            case NodeChange.LOSE:
                await self._lose()
            case NodeChange.REPLACE_FOUNDERS:
                await self._replace_founders()

    # ------------------------------------------------------------------ the changes
    async def _join(self, az: str) -> None:
        cluster, draw = self._cluster, self._draw
        self.joins += 1
        # Long leases are documented to need clocks of equal speed on all hosts.
        is_other_host = not self._knobs.replication.read_lease and draw.random() < 0.5
        address = f"127.0.{self.joins if is_other_host else 0}.1:{7300 + self.joins}"
        wanted = pb.Node(az=az, address=address, disk_id=f"disk-{self.joins}")
        self._waiting_for = f"a node cannot join in {az}"
        layout = None
        while layout is None:
            seeds = [machine.address for machine in draw.sample([*cluster.machines.values()], 2)]
            # The process may be killed while it joins, and is then started again.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(draw.choice((0.02, 3.0)) * self._knobs.pace):
                    layout = await join(wanted, CLUSTER_ID, seeds, cluster.pipes.open_channel(cluster.clients))
        (node,) = (one for one in layout.nodes if one.disk_id == wanted.disk_id)
        cluster.world.trace_event(f"{node.id} joins in {az} at {address}")
        machine = cluster.add_machine(node, draw.choice(_OTHER_SPEEDS) if is_other_host else 1.0)
        machine.clock.jump(cluster.clock_offset_ms)
        machine.has_power = cluster.routers[ROUTERS[0]].has_power
        store_nodes(machine.store, layout)
        machine.store.write_batch()
        machine.store.sync()
        cluster.world.at(draw.uniform(0.0, draw.choice((0.1, 3.0))), machine.start)

    async def _drain(self, node_id: str, change: pb.NodeChange) -> bool:
        """Drain or remove a node. If the request is refused, add a node to the same zone and retry once."""
        is_accepted = await self._set(node_id, change)
        if not is_accepted and (node := nodes.find(self._catalog, node_id)) is not None:
            await self._join(node.az)
            is_accepted = await self._set(node_id, change)
        self.drains += is_accepted
        return is_accepted

    async def _lose(self) -> None:
        await self._until(lambda: "" if self._is_stopped or self._can_survive_loss() else "a group is degraded")
        if self._is_stopped:
            return
        node_id = self._pick()
        self.losses += 1
        self._cluster.machines[node_id].retire()
        await self._pause()
        if self._draw.random() < 0.5:
            await self._drain(node_id, pb.REMOVE_NODE)

    async def _replace_founders(self) -> None:
        cluster, founders = self._cluster, self._knobs.nodes
        for az in _FOUNDING_ZONES:
            await self._join(az)
        for node_id in self._draw.sample(founders, len(founders)):
            while not await self._drain(node_id, pb.REMOVE_NODE):
                await self._pause()
        await self._until(lambda: self._pending_work() or "unknown" if cluster.machines.keys() & founders else "")
        if not self.may_restart_all:
            self._reseed_routers()
            await self._until(lambda: "" if self.may_restart_all else "only a majority is healed")
        cluster.world.trace_event("all founding nodes have been replaced, and every process restarts")
        for machine in cluster.machines.values():
            machine.crash(power_loss=True)
        for router in cluster.routers.values():
            router.crash()
        self._reseed_routers()

    def _reseed_routers(self) -> None:
        """Restart a router with --join if all the nodes in its saved list have been replaced."""
        machines = self._cluster.machines
        for router in self._cluster.routers.values():
            known = {node.id for node in router.saved_nodes.nodes} or set(self._knobs.nodes)
            if known.isdisjoint(machines):
                router.seeds = [machine.address for machine in machines.values()]
                router.crash()

    async def _fill_zones(self) -> None:
        for az in _FOUNDING_ZONES:
            self._poll()
            leaving = {one.id for one in self._catalog.nodes if one.state in (pb.NODE_DRAINING, pb.NODE_LEAVING)}
            leaving.update(self._catalog.former_nodes)
            if not any(one.az == az and one.node_id not in leaving for one in self._cluster.machines.values()):
                await self._join(az)

    async def _end_outage(self) -> None:
        """Remove a lost machine if so many are gone that the cluster does not replace them automatically."""
        present = [node for node in self._catalog.nodes if not node.lost]
        gone = [node for node in present if node.id not in self._cluster.machines]
        if nodes.is_outage(gone, len(present)) and all(node.state != pb.NODE_LEAVING for node in gone):
            await self._drain(gone[0].id, pb.REMOVE_NODE)

    async def _set(self, node_id: str, change: pb.NodeChange) -> bool:
        """Request a node change until the catalog's leader responds. Returns whether the change was accepted."""
        request, name = pb.ChangeNode(node_id=node_id, change=change), pb.NodeChange.Name(change)
        while True:
            for target in list(self._cluster.machines):
                reply = await self._operator.call(target, services.ADMIN_SET_NODE, request, data_pb2.NodeReply)
                if reply is not None and (reply.accepted or reply.reason):
                    self._cluster.world.trace_event(f"operator requests {name} {node_id}: {reply.reason or 'accepted'}")
                    return reply.accepted
            await self._wait(f"there is no response to {name} {node_id}")

    # ------------------------------------------------------------------ watching the cluster
    def _pick(self) -> str:
        return self._draw.choice(list(self._cluster.machines))

    def _holds(self, node_id: str) -> bool:
        return bool(nodes.held_by(self._catalog, node_id))

    def _replicas_to_evacuate(self) -> int:
        departing = (one for one in self._catalog.nodes if not nodes.is_serving(one))
        return sum(len(nodes.held_by(self._catalog, one.id)) for one in departing)

    def _pending_work(self) -> str:
        self._poll()
        down = [node_id for node_id, machine in self._cluster.machines.items() if machine.process is None]
        return f"{down[0]} is down" if down else pending_node_changes(self._catalog, self._cluster.machines)

    def _poll(self) -> None:
        """Refresh the catalog, and switch off removed nodes that have no peer left to notify them of their removal."""
        machines = self._cluster.machines
        self._catalog = max(self._catalog, self._cluster.newest_catalog() or self._catalog, key=lambda one: one.version)
        members = {node.id for node in self._catalog.nodes if node.id in machines}
        for machine in [machines[node_id] for node_id in self._catalog.former_nodes if node_id in machines]:
            if machine.process is not None and members.isdisjoint(machine.process.host.directory.peers):
                machine.retire()

    async def _wait(self, reason: str) -> None:
        self._waiting_for = reason
        await asyncio.sleep(_POLL_S * self._knobs.pace)
        self._poll()

    async def _until(self, obstacle: Callable[[], str]) -> None:
        while reason := obstacle():
            await self._wait(reason)

    async def _pause(self) -> None:
        await asyncio.sleep(self._draw.uniform(0.0, self._draw.choice((0.05, 0.5))) * self._knobs.pace)
