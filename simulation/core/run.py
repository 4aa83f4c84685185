"""One core run: five seconds of frequent faults, splits and moves on nodes without routers.

Invariant: after the faults, every group serves again unless docs/decisions/0012 allows it to stay unavailable.
"""

from collections.abc import Collection
from functools import partial
from itertools import product

from simulation.base.knobs import Encryption
from simulation.base.sampling import with_cache_misses
from simulation.base.situations import GROUP_STOPPED, PAIR_BROKEN
from simulation.base.trace import Trace
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.core.clients import KEYS, CoreClients
from simulation.core.key_changes import encrypt_all
from simulation.core.plan import draw_core_knobs, with_power_cuts
from simulation.faults.injector import Faults
from simulation.liveness.majority import check_service
from simulation.report import Report, new_report
from simulation.safety.disk_contents import DiskContents
from simulation.safety.recoverable import groups_on, has_voter_before_split, may_stop, misses_a_move
from simulation.safety.transactions import leaders_of
from testbed.histories.records import Action
from topology.base.ring import HASH_BYTES
from topology.catalog.state_machine import CatalogState
from topology.placement import splits
from topology.placement.assignment import CATALOG_PARTITION
from topology.status.lost_writes import blocked_partitions
from wire import catalog_pb2 as pb

_SETUP_BOUND_S = 20.0
# Long enough for an interrupted recovery, for declaring a node lost, and for abandoning a stalled move.
_HEALING_BOUND_S = 60.0
# A healed majority must serve for this long without a new term. A move retries its leadership transfer sooner.
_STEADY_S = 2.5
_POLL_S = 0.1
_MOVES_MAX = 2
_LAST_MOVE_PROBABILITY = 0.3
_LAST_MOVE_BOUND_S = 2.0
_MOVE_AFTER_SPLIT_PROBABILITY = 0.5


def _with_table(founding: pb.Catalog) -> pb.Catalog:
    """Add a table with point-in-time recovery enabled, so that replicas have deferred stream rows."""
    state = CatalogState()
    state.apply(pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=founding)))
    recording = pb.Stream(view=pb.StreamView(for_archive=True, defers_rows=True), consumer="archive")
    keys = [pb.KeyAttribute(name=name, type=pb.KEY_S) for name in ("g", "k")]
    table = pb.CreateTable(
        name="core", region="core", partition_key=keys[0], sort_key=keys[1], tables_max=1, streams=[recording]
    )
    state.apply(pb.CatalogCommand(create_table=table))
    return state.catalog


def forgotten_children(cluster: Cluster) -> set[int]:
    """Return the children that a node still has, although the catalog and the parent's leader have lost their split.

    The parent then keeps the range (the known limit "Recovery during a move or a split").
    """
    leaders, listed = leaders_of(cluster.machines), (cluster.newest_catalog() or pb.Catalog()).partitions
    held = {group_id for one in cluster.machines.values() if one.process for group_id in one.process.host.replicas}
    unlisted = held - {partition.id for partition in listed}
    return {
        child
        for child, parent in cluster.checks.ranges.children.items()
        if child in unlisted
        and parent in leaders
        and all(split.child != child for split in leaders[parent].data_states()[parent].lineage.record.children)
    }


class CoreRun:
    def __init__(self, seed: int, trace: Trace | None = None, *, splits: bool | None = None) -> None:
        self.world = world = World(seed, trace)
        knobs = with_power_cuts(draw_core_knobs(world.random_stream("knobs"), splits), world.random_stream("power"))
        self.knobs = with_cache_misses(knobs, seed)
        self.cluster = Cluster(world, self.knobs)
        self.cluster.founding = _with_table(self.cluster.founding)
        self.faults = Faults(self.cluster)
        self.clients = CoreClients(self.cluster)
        self._rng = world.random_stream("core")
        # The groups that may stay without a leader.
        self._stopped: set[int] = set()

    def execute(self) -> None:
        """Run the faults, heal the cluster and check the results. Raises Violation."""
        world, cluster = self.world, self.cluster
        cluster.start()
        world.wait_until_resolved(
            lambda: "" if cluster.newest_catalog() else "there is no catalog", _SETUP_BOUND_S, _POLL_S
        )
        end_s = world.now + self.knobs.faults_end_s
        self._plan_operator()
        if self.knobs.encryption is not Encryption.NONE:
            world.at(self._rng.uniform(0.0, 0.3 * self.knobs.faults_end_s), partial(encrypt_all, cluster, end_s))
        self.clients.work_until(end_s)
        self.faults.begin_faults()
        world.run_until(end_s)
        if self.knobs.machines > 3 and self._rng.random() < _LAST_MOVE_PROBABILITY:
            # A joint membership is brief, so a lasting fault would rarely begin during one by chance.
            self.faults.operator.move()
            world.run_until(end_s + _LAST_MOVE_BOUND_S, lambda: any(self._pairs()))
        # Two replicas with different histories need the third to decide between them.
        if not cluster.checks.may_diverge and (faulty := self.faults.heal_majority()) is not None:
            if {machine.node_id for machine in faulty} in self._pairs():
                cluster.checks.situations.add(PAIR_BROKEN)
            serve = partial(self._retry_until_served, actions=(Action.PUT, Action.READ), when="with a majority healed")
            check_service(cluster, faulty, serve, _STEADY_S)
            cluster.progress.wait_for_progress()
        self.faults.stop()
        if self.knobs.may_lose:
            self._stopped = self._groups_that_may_stop()
        if self._stopped:
            world.trace_event(f"groups that may stay unavailable: {sorted(self._stopped)}")
            cluster.checks.situations.add(GROUP_STOPPED)
        world.wait_until_resolved(self._pending_work, _HEALING_BOUND_S, _POLL_S)
        self._retry_until_served(_HEALING_BOUND_S, (Action.READ,), "after the faults")
        if not self._stopped:
            cluster.check_for_leftover_data(_HEALING_BOUND_S)
            if cluster.checks.may_diverge:
                cluster.checks.check_final_states(one.process for one in cluster.machines.values() if one.process)
        self.clients.check()

    def _pairs(self) -> list[set[str]]:
        """Return the old and the new voter of each group whose leader uses a joint membership."""
        groups = (leader.host.group(group_id) for group_id, leader in leaders_of(self.cluster.machines).items())
        return [set(group.membership.pair) for group in groups if group.membership.pair]

    def _plan_operator(self) -> None:
        """Schedule moves and splits. Their effect is not awaited, because the catalog may lose these requests."""
        rng, operator = self._rng, self.faults.operator
        moves = rng.randint(1, _MOVES_MAX) if self.knobs.machines > 3 else 0
        for request in (*[operator.move] * moves, *[self._split] * self.knobs.splits):
            self.world.at(rng.uniform(0.0, 0.7 * self.knobs.faults_end_s), request)

    def _split(self) -> None:
        if (catalog := self.cluster.newest_catalog()) is not None:
            first_hash = self._rng.choice(list(KEYS.values()))[:HASH_BYTES]
            parent = splits.ring_of(catalog).locate(first_hash)
            self.faults.operator.split(parent, first_hash)
            if self._rng.random() < _MOVE_AFTER_SPLIT_PROBABILITY:
                self.world.at(self._rng.uniform(0.0, 0.15), partial(self.faults.operator.move, parent))

    def _groups_that_may_stop(self) -> set[int]:
        cluster, parents = self.cluster, self.cluster.checks.ranges.children
        disks = {name: DiskContents(one, one.store.crash()) for name, one in cluster.machines.items()}
        stopped = {group for group in (*groups_on(disks), *cluster.placement, *parents) if may_stop(disks, group)}
        stopped.update(child for child in parents if misses_a_move(disks, child))
        if CATALOG_PARTITION in stopped:
            stopped.update(child for child in parents if has_voter_before_split(disks, child, parents))
        return stopped

    def _retry_until_served(self, bound_s: float, actions: tuple[Action, ...], when: str) -> None:
        """Retry each of `actions` on each key until it succeeds.

        A key is skipped if its partition descends from the same initial partition as a stopped group.
        """
        excused = self._excused_founders()
        keys = [key for key in KEYS if self.clients.founder_of(key) not in excused]
        self.world.wait_until_resolved(
            partial(self._retry_failing, keys, actions, self.world.now, when), bound_s, _POLL_S
        )

    def _retry_failing(self, keys: list[str], actions: tuple[Action, ...], since_s: float, when: str) -> str:
        if CATALOG_PARTITION in self._stopped:
            # A recovered partition waits for the catalog.
            waiting = {self.cluster.checks.ranges.founder_of(group_id) for group_id in self._explained_groups()}
            keys = [key for key in keys if self.clients.founder_of(key) not in waiting]
        failing = [pair for pair in product(keys, actions) if not self.clients.has_succeeded(*pair, since_s)]
        for key, action in failing:
            self.clients.call(key, action)
        names = ", ".join(f"{action.value} of {key}" for key, action in failing)
        return f"no {names} succeeds {when}" if failing else ""

    def _excused_founders(self) -> set[int]:
        """Return the initial partitions whose descendants need not recover, because one of those groups has stopped.

        A stopped group may stay leaderless, which blocks its parent's moves and the creation of its children.
        """
        return {self.cluster.checks.ranges.founder_of(group_id) for group_id in self._stopped}

    def _explained_groups(self) -> Collection[int]:
        """Return the groups for which `trizone status` names the way out of their outage."""
        processes = [machine.process for machine in self.cluster.machines.values() if machine.process is not None]
        return blocked_partitions([process.status() for process in processes if process.status is not None], str)

    def _pending_work(self) -> str:
        if self.knobs.may_lose and (forgotten := forgotten_children(self.cluster)):
            self._stopped |= forgotten.intersection(self._explained_groups())
        if not self._stopped:
            return self.cluster.pending_work()
        catalog, leaders = self.cluster.newest_catalog() or pb.Catalog(), leaders_of(self.cluster.machines)
        excused, explained = self._excused_founders(), self._explained_groups()
        for partition in catalog.partitions:
            if partition.id not in leaders and partition.id not in explained:
                return f"group {partition.id} has no leader, and the status names no way out"
            if self.cluster.checks.ranges.founder_of(partition.id) in excused:
                continue
            if partition.id not in leaders:
                return f"group {partition.id} has no leader"
            is_healed = not partition.target_replicas and set(partition.replicas) <= self.cluster.machines.keys()
            if CATALOG_PARTITION not in self._stopped and not is_healed:
                return f"partition {partition.id} is not healed, although only {sorted(self._stopped)} have stopped"
        return ""

    def report(self, violation: str) -> Report:
        report = new_report(self.world, self.knobs, violation)
        report.add_cluster(self.cluster, self.faults)
        report.undecided = self.clients.undecided
        return report

    def end(self) -> None:
        self.cluster.end()
