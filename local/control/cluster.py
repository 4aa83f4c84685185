"""Applies faults to one cluster, and waits until they have taken effect or ended.

Invariant: changing a delay or a throttle needs a majority of nodes. Without one, the change is postponed until the
majority is back.
"""

import signal
from collections.abc import Mapping
from contextlib import closing, nullcontext, suppress
from typing import Final

import grpc

from local.base.errors import EXIT_USAGE, CommandError
from local.base.processes import ProcessTable, send
from local.clients.console_api import ConsoleApi, best_api
from local.clients.faults import FaultClient, FaultError
from local.clients.frequent_probe import FrequentProbe
from local.clients.node_admin import COMMAND_TIMEOUT_S, Operator
from local.clients.status_probe import node_channels, query_routers
from local.control.faults import Delay, FaultEffect, rules_of
from local.control.throttles import Throttles
from local.control.waiting import TIMEOUT_S, Waiter
from local.data_dir.folder import ClusterFolder
from local.scaling.splits import hash_of_key, layout_to_split, split_progress, start_split
from local.status.member_discovery import Surveyor
from local.supervision.supervisor import Supervisor
from runtime.clock import SystemClock
from topology.settings.certificates import operator_certificates
from topology.status.snapshot import Snapshot
from wire import catalog_pb2, data_pb2
from wire.fault_rules import RulesByNode
from wire.services import ADMIN_TRANSFER

STATUS_TIMEOUT_S: Final = 5.0
# A node responds first, and stalls this much later (node.faults.injector). It cannot report that it has stalled.
STALL_START_S: Final = 0.05
_REPLACE: Final = "start a new cluster"
_TUNABLES: Final = {"replicas": catalog_pb2.REPLICA_DELAY_MS, "streams": catalog_pb2.STREAM_DELAY_MS}


class ControlledCluster:
    """One cluster, with open connections to its nodes. Must be closed. Methods raise CommandError."""

    def __init__(self, folder: ClusterFolder, supervisor: Supervisor, waiter: Waiter) -> None:
        self.folder = folder
        self.settings = folder.settings()
        self.supervisor = supervisor
        self.throttles = Throttles(folder)
        self._waiter = waiter
        self._cluster_id = folder.cluster_id()
        self._members = self._first_members = folder.members()
        self._certificates = operator_certificates(self.settings)
        self._applied = FaultEffect()
        self._rule_ids: dict[str, set[str]] = {}
        self._has_shifted_clock = False
        self._delays_ms: Mapping[Delay, int] = {}
        self._probe = FrequentProbe(self.settings, self._cluster_id)

    @property
    def processes(self) -> frozenset[str]:
        return frozenset(self.settings.zones)

    def reload(self) -> None:
        """Pick up the nodes and routers that the `trizone` command has added or removed."""
        if (members := self.folder.members()) != self._members:
            self._members, self.settings = members, self.folder.settings()
            self._probe.close()
            self._probe = FrequentProbe(self.settings, self._cluster_id)

    def close(self) -> None:
        self._signal(self._applied.paused, signal.SIGCONT)
        self._probe.close()

    # --- observing

    def snapshot(self) -> Snapshot:
        """Return the statuses of the nodes that respond and are not in a zone that is cut off."""
        statuses = self._probe.statuses(STATUS_TIMEOUT_S, self._applied.paused)
        return Snapshot(status for status in statuses if status.az not in self._applied.cut_zones)

    def require_majority(self, action: str) -> None:
        if not self.snapshot().has_majority:
            where = f" in {self.settings.regions.own}" if self.settings.regions.own else ""
            message = f"cannot {action}: a majority of the nodes{where} is down or cut off"
            raise CommandError(message, hint="heal those faults first")

    def _will_recover(self) -> bool:
        """Whether the reachable nodes can resume service. A rule set by `trizone fault` may prevent that."""
        snapshot, own = self.snapshot(), rules_of(self._applied, self.settings)
        has_other_rules = any(len(status.faults) > len(own[node]) for node, status in snapshot.statuses.items())
        return snapshot.has_majority and not (has_other_rules or self._applied.drops_responses or self._applied.rules)

    def leader(self) -> str:
        """The node that leads the most data partitions, once the elections are over."""
        self.require_majority("find the leader")
        self._waiter.until(lambda: self.snapshot().missing_leaders())
        return self.snapshot().main_leader

    def catch_up(self, *, indexes: bool = True) -> None:
        """Wait until replicas and global indexes have every acknowledged write, unless they are delayed on purpose."""
        if not self._will_recover():
            return
        if indexes and "indexes" not in self._delays_ms:
            self._waiter.until(lambda: self.snapshot().missing_index_updates())
        if "replicas" not in self._delays_ms and not self.settings.replication.replica_delay_ms:
            log_ends = self.snapshot().log_ends()
            # While a rule holds the followers back, the leaders serve all other reads.
            self._waiter.until(lambda: "" if (now := self.snapshot()).is_held else now.missing_entries(log_ends))

    def release_followers(self) -> None:
        """Remove the delay that keeps followers behind for an injected stale read, if that delay is set."""
        if (snapshot := self.snapshot()).is_held and snapshot.has_majority:
            with self._operator() as operator:
                operator.tune(catalog_pb2.REPLICA_DELAY_MS, None)

    def await_catalog(self) -> None:
        """Wait until all nodes have the newest catalog.

        Routers need no separate wait, because a node sends them the new catalog before any later response.
        """
        version = max((status.catalog_version for status in self.snapshot().statuses.values()), default=0)
        self._waiter.until(lambda: self.snapshot().missing_catalog(version))

    @property
    def is_serving(self) -> bool:
        """Whether the cluster has a running router and a majority in every partition."""
        running = self.supervisor.running()
        return any(router.id in running for router in self.settings.routers) and self.snapshot().has_majority

    def api(self) -> ConsoleApi:
        """Connect to the admin port of a serving router. Raises NoResponse and Refused."""
        return best_api(self.settings, self._cluster_id, TIMEOUT_S)

    def api_of(self, router: str) -> ConsoleApi:
        """The admin port of this router. Raises NoResponse and Refused."""
        return ConsoleApi(self.settings, self.settings.router(router), self._cluster_id, STATUS_TIMEOUT_S)

    # --- changing

    def apply(self, fault: FaultEffect) -> None:
        """Replace the applied fault with `fault`, and wait until the cluster has recovered as far as `fault` allows."""
        before, self._applied = self._applied, fault
        repaired = before.failing - fault.failing
        self._signal(before.paused - fault.paused, signal.SIGCONT)
        self.supervisor.kill_some(sorted((fault.killed - before.killed) | repaired))
        self.start((before.killed | repaired) - fault.killed)
        self._signal(fault.paused, signal.SIGSTOP)
        self._set_rules(fault)
        if self._will_recover():
            self._await_service()
        if self.snapshot().has_majority:
            self._set_delays(fault.delays_ms)
        if (fault.throttles or self.throttles.has_any) and self.is_serving and not fault.drops_responses:
            self.throttles.set_only(fault.throttles)

    def send_once(self, rules: RulesByNode) -> None:
        """Send rules to those of their nodes that are running and not paused."""
        nodes = (self.supervisor.running() - self._applied.paused) & rules.keys()
        if rules and not nodes:
            raise CommandError(f"{', '.join(rules)}: down or paused", hint="heal those faults first")
        for node in nodes:
            with self._fault_client(node) as client:
                client.set(rules[node], keep=True)
        if any(rule.machine.stall_ms for node in nodes for rule in rules[node]):
            start_s = SystemClock.monotonic() + STALL_START_S
            self._waiter.until(lambda: "the stall has not begun" if SystemClock.monotonic() < start_s else "")

    def _signal(self, names: frozenset[str], number: signal.Signals) -> None:
        for record in ProcessTable(self.folder.run_path).live(names):
            send(record, number)

    def start(self, names: frozenset[str]) -> None:
        if names:
            self.supervisor.start_some(sorted(names))

    def expire_items(self) -> int:
        self.require_majority("expire items")
        with self._operator() as operator:
            return operator.sweep()

    def split(self, partition: int | None, region: str, table: str | None, key: str) -> int:
        """Split a partition, at a key if `table` is given. Returns the child's id once it serves requests."""
        self.require_majority("split a partition")
        surveyor = Surveyor(self.folder)
        first_hash = b"" if table is None else hash_of_key(self.folder, region, table, key)
        split = start_split(surveyor, layout_to_split(surveyor), partition, first_hash)
        if split.is_repeat:
            text = f"cannot split at this key: partition {split.child} already starts there"
            raise CommandError(text, hint="use another key", exit_code=EXIT_USAGE)

        def missing() -> str:
            state = split_progress(surveyor.poll(), split)
            return "" if state.is_complete else state.obstacle or f"partition {split.parent} is moving"

        self._waiter.until(missing)
        self.await_catalog()
        if self._will_recover():
            self._await_service()
        self.catch_up(indexes=False)
        return split.child

    def repair(self, *, is_strict: bool) -> None:
        """End all faults, including those that were injected with the `trizone` command.

        With `is_strict`, raises CommandError if the cluster cannot be returned to its initial state.
        """
        self._signal(self._applied.paused, signal.SIGCONT)
        if self._applied.failing:
            self.supervisor.kill_some(sorted(self._applied.failing))
        if is_strict and self._has_shifted_clock:
            raise CommandError("the clock of a node was changed", hint=_REPLACE)
        if is_strict and self._members != self._first_members:
            raise CommandError("the nodes, routers or partitions have changed", hint=_REPLACE)
        was_broken = self._applied != FaultEffect(cluster=self._applied.cluster)
        self._applied, self._rule_ids = FaultEffect(), {}
        snapshot = self.snapshot()
        # Reading the process table is slow, and a process that is connected is running.
        is_connected = len(snapshot.statuses) == len(self.settings.nodes) and not was_broken
        is_connected = is_connected and not snapshot.missing_connections(len(self.settings.routing_zones))
        down = frozenset[str]() if is_connected and is_strict else self.processes - self.supervisor.running()
        if is_strict and any(one.parent or one.split.child for one in snapshot.layout.partitions):
            raise CommandError("a partition was split", hint=_REPLACE)
        if silent := sorted({node.id for node in self.settings.nodes} - snapshot.statuses.keys() - down):
            raise CommandError(f"node {silent[0]} is not responding", hint=_REPLACE)
        faulty = [node for node, status in snapshot.statuses.items() if status.faults]
        for node in faulty:
            with self._fault_client(node) as client:
                # Timestamps never go back, so a clock that was ahead would affect all later tests.
                if is_strict and any(one.rule.machine.clock_offset_ms for one in client.describe().faults):
                    raise CommandError(f"the clock of node {node} was changed", hint=_REPLACE)
                client.clear()
        if was_broken or down or faulty or snapshot.missing_leaders() or snapshot.misplaced_leaders():
            self.start(down)
            self._await_service()
            self._set_delays({})
            self.catch_up(indexes=False)

    def _set_rules(self, fault: FaultEffect) -> None:
        new = rules_of(fault, self.settings)
        for node in sorted((self.supervisor.running() - fault.paused) & new.keys()):
            ids = {rule.id for rule in new[node]}
            ended, self._rule_ids[node] = self._rule_ids.get(node, ids) - ids, ids
            self._has_shifted_clock |= any(rule.machine.clock_offset_ms for rule in new[node])
            if ended or new[node]:
                # A node whose disk is failing can exit at any moment.
                with (
                    suppress(FaultError) if node in fault.failing else nullcontext(),
                    self._fault_client(node) as client,
                ):
                    # Rules that were set before are set again, because a restarted node has lost them.
                    client.set(new[node], keep=True)
                    if ended:
                        client.clear(ended)

    def _set_delays(self, delays_ms: Mapping[Delay, int]) -> None:
        """Change the delays that differ. Each call returns only once every node and router uses the new value."""
        for kind in sorted({*delays_ms, *self._delays_ms}):
            if (delay_ms := delays_ms.get(kind)) != self._delays_ms.get(kind):
                with self._operator() as operator:
                    if kind == "indexes":
                        operator.set_index_delay(delay_ms or 0)
                    else:
                        operator.tune(_TUNABLES[kind], delay_ms)
        self._delays_ms = delays_ms

    def _await_service(self) -> None:
        """Wait until the preferred leaders lead their partitions, and every running router can write."""
        running = self.supervisor.running()
        routers = [router for router in self.settings.routers if router.id in running]
        router_count = len(running & self.settings.routing_zones.keys())

        def missing() -> str:
            snapshot = self.snapshot()
            if reason := snapshot.missing_leaders() or snapshot.missing_connections(router_count):
                return reason
            # The nodes would otherwise transfer leadership a few seconds later, in the middle of the test.
            for partition, preferred in snapshot.misplaced_leaders().items():
                self._transfer(partition, snapshot.leaders[partition], preferred)
                return f"partition {partition} is not led by its preferred leader {preferred}"
            responses = query_routers(routers, self._cluster_id, certificates=self._certificates)
            return ", ".join(f"router {one.router_id}: {one.reason}" for one in responses if not one.takes_writes)

        self._waiter.until(missing)

    def _transfer(self, partition: int, leader: str, target: str) -> None:
        request = data_pb2.TransferRequest(partition=partition, target=target)
        # The caller checks the result, and tries again.
        with closing(node_channels([self.settings.node(leader)], self._certificates)) as nodes, suppress(grpc.RpcError):
            nodes[leader].start(ADMIN_TRANSFER, request, data_pb2.TransferReply, COMMAND_TIMEOUT_S).result()

    def _operator(self) -> Operator:
        nodes = [self.settings.node(node) for node in self.snapshot().statuses]
        return Operator(nodes, self.folder.commands, certificates=self._certificates)

    def _fault_client(self, node: str) -> FaultClient:
        return FaultClient(self.settings.node(node).address, self.folder.fault_token(), self._certificates)
