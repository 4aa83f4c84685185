"""The matrix's row for DAX: one fault hits one of three cache nodes or a link between them, and is never healed.

Invariants: every request through a healthy cache node succeeds, no cache serves a stale value, there are at most
TAKEOVERS_MAX takeovers, and each healthy node completes a write at least every GAP_S_MAX, or FAILOVER_GAP_S_MAX if a
node has failed. From _SETTLE_S after the fault, GAP_S_MAX applies in every run. The database is the model.
"""

import math
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import combinations, permutations

from dynamo.errors import DynamoError
from simulation.base.dax_plan import draw_plan
from simulation.base.log_events import captured_logs
from simulation.base.trace import Trace
from simulation.base.world import Violation, World
from simulation.batch.outcome import SeedOutcome
from simulation.cluster.assembly import cluster_settings
from simulation.dax.clients import DaxClients
from simulation.dax.history import History
from simulation.dax.model import Conditions, ModelDatabase
from simulation.dax.nodes import CacheCluster, CacheProcess
from simulation.dax.stored import storage_knobs
from simulation.matrix.faults import GAP_S_MAX

FAULTS = ("node-killed", "node-paused", "node-isolated", "link-cut", "link-cut-one-way", "link-slow", "node-slow")
# The replicas wait 2 s for a silent leader and probe it for 1 s, twice if it has changed the record in the meantime.
# Its successor then waits 2 s for the lease to end.
FAILOVER_GAP_S_MAX = 8.0
TAKEOVERS_MAX = 2
# The first node starts before the others, and so is the leader.
_NODES = ("d1", "d2", "d3")
_KEYS = 4
_LOAD_S = 2.0
_SETTLE_S = 10.0
_OBSERVED_S = 30.0
_REQUEST_INTERVAL_S = 0.2
# Longer than a run.
_FOREVER_S = 3600.0


def victims(fault: str) -> list[tuple[str, ...]]:
    """Return the nodes or links that the fault can hit. d1 is the leader."""
    if fault.startswith("node"):
        return [(node_id,) for node_id in _NODES]
    return list(permutations(_NODES, 2) if fault == "link-cut-one-way" else combinations(_NODES, 2))


class _Run:
    def __init__(self, seed: int, trace: Trace | None) -> None:
        self.world = world = World(seed, trace)
        plan = replace(
            draw_plan(seed, world.random_stream("dax/plan")),
            is_stored=False,
            nodes=len(_NODES),
            clock_drift=0.0,
            link_latency_s=0.001,
            database_latency_s=0.005,
            doubt_s=math.inf,
        )
        self._history, self._conditions = History(world, plan.doubt_s), Conditions()
        database = ModelDatabase(world, plan, cluster_settings(storage_knobs(world)), self._conditions, self._applied)
        self._cluster = CacheCluster(world, plan, database, self._history)
        self._clients = DaxClients(self._cluster)
        # By healthy node: when it last completed a write.
        self._written_s: dict[str, float] = {}
        self._gap_s_max = GAP_S_MAX
        self._settled_s = math.inf
        self._failure = ""
        self.longest_gap_s = 0.0
        # The longest write through a healthy node that began after the cluster had time to settle.
        self.settled_write_s = 0.0

    @property
    def takeovers(self) -> int:
        """The number of takeovers after the first leader's."""
        return self._cluster.takeovers - 1

    def close(self) -> None:
        self._cluster.end()

    def _applied(self, key: str, value: str) -> None:
        self._history.applied(key, value)

    def execute(self, fault: str, victim: tuple[str, ...], delay_s: float) -> None:
        """Raises Violation."""
        world = self.world
        for node_id in _NODES:
            self._cluster.start(node_id)
            world.run_until(world.now + 0.5 + world.random_stream(f"start/{node_id}").random())
        self._written_s = dict.fromkeys(_NODES, world.now)
        self._send_all(0)
        world.run_until(world.now + _LOAD_S + world.random_stream("fault").random())
        world.trace_event(f"fault injected: {fault} {victim}")
        self._inject(fault, victim, delay_s)
        self._settled_s = world.now + _SETTLE_S
        world.run_until(world.now + _OBSERVED_S)
        self._history.check()

    def _inject(self, fault: str, victim: tuple[str, ...], delay_s: float) -> None:
        cluster, links = self._cluster, [victim] if fault == "link-cut-one-way" else list(permutations(victim, 2))
        if fault.startswith("node"):
            del self._written_s[victim[0]]
            self._gap_s_max = FAILOVER_GAP_S_MAX
            links = [link for link in permutations(_NODES, 2) if victim[0] in link]
        if fault == "node-killed":
            cluster.kill(victim[0], _FOREVER_S)
        elif fault == "node-paused":
            cluster.processes[victim[0]].life.pause(_FOREVER_S)
        elif fault == "node-slow":
            self._conditions.delay_s[victim[0]] = delay_s
        for path in (cluster.network.paths[source, target] for source, target in links):
            if fault.endswith("slow"):
                path.slow_until_s, path.slow_s = _FOREVER_S, delay_s
            elif fault not in ("node-killed", "node-paused"):
                path.cut_until_s = _FOREVER_S

    def _send_all(self, number: int) -> None:
        """Check the invariants, and send requests through every node without waiting for earlier responses."""
        self._cluster.leader()
        for node_id in self._written_s:
            self._note_gap(node_id)
        if self._failure:
            raise self.world.violation(self._failure)
        if self.takeovers > TAKEOVERS_MAX:
            raise self.world.violation(f"the cache's leader has changed {self.takeovers} times")
        for index, process in enumerate(self._cluster.processes.values()):
            process.begin(partial(self._send_one, process, f"k{(number + index) % _KEYS}"))
        self.world.at(_REQUEST_INTERVAL_S, partial(self._send_all, number + 1))

    async def _send_one(self, process: CacheProcess, key: str) -> None:
        node_id, began_s = process.node_id, self.world.now
        try:
            await self._clients.write(process, "put", [key])
            if node_id in self._written_s:
                self._note_gap(node_id)
                self._written_s[node_id] = self.world.now
                if began_s >= self._settled_s:
                    self.settled_write_s = max(self.settled_write_s, self.world.now - began_s)
            await self._clients.read(process, [key])
        except DynamoError as error:
            if node_id in self._written_s:
                self._failure = f"a request through the healthy cache node {node_id} failed: {error.code}"

    def _note_gap(self, node_id: str) -> None:
        gap_s = self.world.now - self._written_s[node_id]
        self.longest_gap_s = max(self.longest_gap_s, gap_s)
        if gap_s > (self._gap_s_max if self._written_s[node_id] < self._settled_s else GAP_S_MAX):
            self._failure = f"no write through {node_id} has succeeded for {gap_s:.1f} s"


def run(fault: str, victim: tuple[str, ...], delay_s: float, seed: int, trace: Trace | None = None) -> SeedOutcome:
    """Run one case. `delay_s` is the one-way delay of a slow link, or of all traffic of a slow node."""
    violation = ""
    with captured_logs(), closing(_Run(seed, trace)) as case:
        try:
            case.execute(fault, victim, delay_s)
        except Violation as error:
            violation = str(error)
        counts = {
            "gap_ms": round(1000 * case.longest_gap_s),
            "terms": case.takeovers,
            "settled_write_ms": round(1000 * case.settled_write_s),
        }
    return SeedOutcome(seed=seed, violation=violation, virtual_s=case.world.now, counts=counts)
