"""Injects the faults of a DAX run at random times. Every fault heals automatically."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from simulation.base.dax_plan import DaxFault
from simulation.dax.model import Conditions
from simulation.dax.nodes import CacheCluster

# Three ranges: shorter than a lease, about as long as a lease, and longer than a failover.
_DURATIONS_S = ((0.05, 1.0), (1.0, 3.0), (3.0, 8.0))
FAULT_S_MAX = 8.0
_LEADER_PROBABILITY = 0.5
_LATE_WRITES_S = 0.5
# The delay of a slow link is log-uniform in this range.
_SLOW_S_MIN, _SLOW_S_MAX = 0.05, 5.0


class DaxFaults:
    """The fault injector. `conditions` affects only the model database; a storage cluster injects its own faults."""

    def __init__(self, cluster: CacheCluster, conditions: Conditions) -> None:
        self.counts: Counter[str] = Counter()
        self._cluster = cluster
        self._conditions = conditions
        self._world = cluster.world
        self._plan = cluster.plan
        self._rng = cluster.world.random_stream("dax/faults")
        self._ends_s = 0.0

    @property
    def over_s(self) -> float:
        return self._ends_s + FAULT_S_MAX

    def begin(self) -> None:
        self._ends_s = self._world.now + self._plan.faults_s
        self._cluster.network.loss_at_close = 0.3
        self._world.at(self._plan.faults_s, self._end)
        self._inject_soon()

    def _end(self) -> None:
        self._cluster.network.loss_at_close = 0.0

    def _inject_soon(self) -> None:
        # Some faults hit while the cluster is still recovering from the previous one.
        interval_s = self._rng.choice((0.3, self._plan.fault_interval_s, self._plan.fault_interval_s))
        self._world.at(self._rng.expovariate(1 / interval_s), self._inject)

    def _inject(self) -> None:
        if self._world.now >= self._ends_s:
            return
        rng, leader = self._rng, self._cluster.leader()
        fault, seconds = rng.choice(self._plan.faults), rng.uniform(*rng.choice(_DURATIONS_S))
        is_leader = leader is not None and rng.random() < _LEADER_PROBABILITY
        node_id = leader.node_id if leader is not None and is_leader else rng.choice(self._plan.node_ids)
        self._world.trace_event(f"fault {fault.value} at {node_id} for {seconds:.3f} s")
        self.counts[fault.value] += 1
        self._break_nodes(fault, node_id, seconds)
        self._break_links(fault, node_id, self._world.now + seconds)
        self._break_database(fault, node_id, self._world.now + seconds)
        self._inject_soon()

    def _break_nodes(self, fault: DaxFault, node_id: str, seconds: float) -> None:
        cluster, rng = self._cluster, self._rng
        process = cluster.processes.get(node_id)
        match fault:
            case DaxFault.KILL | DaxFault.POWER_LOSS:
                cluster.kill(node_id, seconds, is_silent=fault is DaxFault.POWER_LOSS)
            case DaxFault.STOP:
                cluster.stop(node_id, seconds)
            case DaxFault.KILL_ALL | DaxFault.STOP_ALL:
                end: Callable[[str, float], None] = cluster.kill if fault is DaxFault.KILL_ALL else cluster.stop
                for one in self._plan.node_ids:
                    end(one, rng.uniform(0.0, seconds))
            case DaxFault.LATE_WRITES:
                self._conditions.late_until_s = self._world.now + _LATE_WRITES_S
                self._world.at(_LATE_WRITES_S, partial(rng.choice((cluster.kill, cluster.stop)), node_id, seconds / 4))
            case DaxFault.PAUSE if process is not None:
                process.life.pause(seconds)
            case DaxFault.CLOCK_RATE if process is not None:
                process.clock.change_rate()
            case DaxFault.FLUSH if process is not None:
                process.begin(process.flush)

    def _break_links(self, fault: DaxFault, node_id: str, until_s: float) -> None:
        network = self._cluster.network
        pairs = [pair for one in self._plan.node_ids if one != node_id for pair in ((node_id, one), (one, node_id))]
        paths = [network.paths[pair] for pair in pairs]
        match fault:
            case DaxFault.RESET:
                network.reset(node_id)
            case DaxFault.CUT if paths:
                self._rng.choice(paths).cut_until_s = until_s
            case DaxFault.SLOW_LINK if paths:
                path = self._rng.choice(paths)
                path.slow_until_s, path.slow_s = (
                    until_s,
                    _SLOW_S_MIN * (_SLOW_S_MAX / _SLOW_S_MIN) ** self._rng.random(),
                )
            case DaxFault.ISOLATE:
                for path in paths:
                    path.cut_until_s = until_s
            case DaxFault.CONGESTION:
                for path in paths:
                    path.congested_until_s = until_s

    def _break_database(self, fault: DaxFault, node_id: str, until_s: float) -> None:
        conditions = self._conditions
        match fault:
            case DaxFault.DATABASE_SLOW:
                conditions.slow_until_s = until_s
            case DaxFault.DATABASE_FLAKY:
                conditions.flaky_until_s = until_s
            case DaxFault.DATABASE_CUT:
                conditions.cut_until_s[node_id] = until_s
            case DaxFault.RECORD_READ_ONLY:
                conditions.read_only_until_s[node_id] = until_s
            case DaxFault.DATABASE_DOWN:
                conditions.cut_until_s = dict.fromkeys(self._plan.node_ids, until_s)
