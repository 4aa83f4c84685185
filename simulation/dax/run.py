"""One run of a cache cluster: requests under faults, recovery, the checks of the history, and the scenarios."""

from collections.abc import Iterator
from contextlib import contextmanager

from dax.cache import doubts
from simulation.base.dax_plan import DaxPlan, draw_plan
from simulation.base.trace import Trace
from simulation.base.world import World
from simulation.cluster.assembly import cluster_settings
from simulation.dax.clients import DaxClients
from simulation.dax.database import Database
from simulation.dax.faults import FAULT_S_MAX, DaxFaults
from simulation.dax.history import History
from simulation.dax.model import LATE_S_MAX, Conditions, ModelDatabase
from simulation.dax.nodes import CacheCluster, CacheProcess
from simulation.dax.scenarios import Scenarios
from simulation.dax.stored import StoredDatabase, draw_storage, storage_knobs
from simulation.report import Report, new_report

_WATCH_S = 0.1
# Measured from the end of the last fault. The wait for writes with unknown outcomes is added to it.
_RECOVERY_S_MAX = 30.0


class DaxRun:
    def __init__(self, seed: int, trace: Trace | None = None, *, splits: bool | None = None) -> None:
        """`splits` forces or forbids splits of the storage cluster, if the seed has one."""
        self.world = world = World(seed, trace)
        self.plan = plan = draw_plan(seed, world.random_stream("dax/plan"))
        self._history = History(world, plan.doubt_s)
        self._conditions = Conditions()
        self._database: Database
        if plan.is_stored:
            storage = draw_storage(world)
            self._history.applies_late = storage.is_strong
            self._database = StoredDatabase(world, storage, splits, self._applied)
            self.knobs = self._database.cluster.knobs
        else:
            self.knobs = storage_knobs(world)
            self._database = ModelDatabase(world, plan, cluster_settings(self.knobs), self._conditions, self._applied)
        self._cluster = CacheCluster(world, plan, self._database, self._history)
        self._clients = DaxClients(self._cluster)
        self._faults = DaxFaults(self._cluster, self._conditions)

    def execute(self) -> None:
        """Run the faults, the recovery and the scenarios, and check the history after each. Raises Violation."""
        with _short_doubts(self.plan):
            self._run_faults()
            self._history.check()
            self._recover()
            self._history.check()
            self._check_entries()
            self._run_scenarios()
            self._history.check()
        if isinstance(self._database, StoredDatabase):
            self._database.check()

    def _run_faults(self) -> None:
        world, plan = self.world, self.plan
        self._database.start()
        for node_id in plan.node_ids:
            self._cluster.start(node_id)
        self._watch_leaders()
        self._database.begin_faults()
        self._faults.begin()
        # Requests continue while the last faults end.
        self._clients.begin(plan.faults_s + FAULT_S_MAX / 2)
        world.run_until(world.now + plan.faults_s)
        self._database.end_faults()
        world.run_until(max(world.now, self._faults.over_s + LATE_S_MAX))

    def _watch_leaders(self) -> None:
        self._cluster.leader()
        self.world.at(_WATCH_S, self._watch_leaders)

    def _applied(self, key: str, value: str) -> None:
        """Record a write that the table has applied, and check that no node has its key cached.

        The only exception is a leader that holds a write ticket for the key.
        """
        # A storage cluster may apply a transaction after it has been acknowledged and cached.
        if self._history.applied(key, value) and not self.plan.is_stored:
            for process in self._cluster.processes.values():
                cached = self._clients.cached(process, key)
                if cached is not None and not process.has_write_ticket(self._clients.cache_key(key)):
                    raise self.world.violation(f"{process.node_id} caches {key} = {cached!r} during a write")

    def _recover(self) -> None:
        world = self.world
        ends_s = world.now + _RECOVERY_S_MAX + 2 * self.plan.doubt_s
        while pending_work := self._pending_work():
            if world.now > ends_s:
                raise world.violation(f"the cache cluster does not recover: {pending_work}")
            world.run_until(world.now + 0.5)

    def _pending_work(self) -> str:
        """Describe why the cluster is not yet quiescent, or return an empty string."""
        cluster, node_ids = self._cluster, self.plan.node_ids
        if (leader := cluster.leader()) is None or len(cluster.processes) < len(node_ids):
            return "a node is down, or there is no leader"
        for process in cluster.processes.values():
            status = process.node.status()
            if not status.is_caching or status.leader_id != leader.node_id or list(status.live_nodes) != node_ids:
                return f"{process.node_id} reports {status}"
            if leftovers := _leftovers(process, len(node_ids) - 1):
                return f"{process.node_id} still has {leftovers}"
        if len(cluster.network.open_ends) != 2 * (len(node_ids) - 1):
            return f"{len(cluster.network.open_ends)} ends of links are open"
        return "keys are in doubt" if leader.node.state.doubts.listed(leader.clock.monotonic()) else ""

    def _check_entries(self) -> None:
        for process in self._cluster.processes.values():
            for key in self._clients.keys:
                if (value := self._clients.cached(process, key)) is not None:
                    self._history.check_settled(process.node_id, key, value)

    def _run_scenarios(self) -> None:
        scenarios = Scenarios(self._cluster, self._clients)
        scenarios.bypass_stays_unseen_until_the_ttl()
        scenarios.idle_cluster_writes_nothing()
        if not self.plan.is_stored:
            scenarios.hits_continue_during_an_outage(self._conditions)
        if self.plan.ends_with_cut_leader and not self.plan.is_stored:
            scenarios.leader_without_a_database_gives_way(self._conditions)
        else:
            scenarios.caches_outlive_a_failover()

    def report(self, violation: str) -> Report:
        report, counts = new_report(self.world, self.plan, violation), self._clients.counts
        report.faults = dict(sorted(self._faults.counts.items()))
        report.of_kind = {"cached_reads": counts["cached_reads"], "takeovers": self._cluster.takeovers}
        report.of_kind["relayed_links"] = self._cluster.network.relayed_links
        if isinstance(self._database, StoredDatabase):
            self._database.add_to(report)
        report.answered, report.refused, report.unknown = counts["answered"], counts["refused"], counts["unknown"]
        return report

    def end(self) -> None:
        self._cluster.end()
        if isinstance(self._database, StoredDatabase):
            self._database.end()


def _leftovers(process: CacheProcess, replicas: int) -> list[str]:
    """Return the kinds of state that the node still holds although it should be idle."""
    session, leader = process.node.state.session, process.node._election._leader
    found: dict[str, object] = {"requests": process.requests, "calls": session is not None and session._awaited}
    if leader is not None:
        found["tickets"] = leader._coordinator._tickets._keys
        found["waiting writes"] = leader._members._waiting
        found["former members"] = len(leader._members.by_name) != replicas
    return [name for name, left in found.items() if left]


@contextmanager
def _short_doubts(plan: DaxPlan) -> Iterator[None]:
    constants = vars(doubts)
    before = {name: constants[name] for name in ("DOUBT_S", "KEYS_MAX")}
    constants.update(DOUBT_S=plan.doubt_s, KEYS_MAX=plan.doubted_keys_max)
    try:
        yield
    finally:
        constants.update(before)
