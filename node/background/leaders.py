"""Transfers leadership to each partition's preferred leader, and writes the catalog's first entry. Runs on every node.

Invariant: a transfer briefly pauses writes, so it starts only after the target has been connected and caught up for
SETTLED_S, and is retried at most every RETRY_S. A new group on a node without routers has no writes to pause, so its
first leader skips the SETTLED_S wait. A transfer also waits until the routers can reach the target, and until
its backlog fits into one round trip.
"""

import asyncio
from collections.abc import Callable

from node.background.move_steps import preferred_leader
from node.hosting.host import NodeHost
from replication.raft.replica import RaftReplica
from runtime.clock import Clock
from runtime.logs import get_logger
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, log_pb2

log = get_logger()

CHECK_INTERVAL_S = 0.25
# Used while no transfer is pending.
QUIET_INTERVAL_S = 0.5
# How long the preferred leader must have been connected and caught up before a transfer.
SETTLED_S = 2.0
# The delay before a failed transfer is retried.
RETRY_S = 5.0


def has_backlog(group: RaftReplica, peer: str) -> bool:
    """Whether sending `peer` the rest of the log takes several round trips, and so may outlast a transfer's pause."""
    progress = None if group.leader is None else group.leader.replicator.followers.get(peer)
    return progress is not None and progress.windows_unsent(group.journal.entries, group.parts.settings) > 1


class LeaderDaemon:
    def __init__(
        self,
        host: NodeHost,
        clock: Clock,
        bootstrap: catalog_pb2.Catalog,
        is_connected: Callable[[str], bool],
        routers_reach: Callable[[str], bool] = lambda _peer: True,
    ) -> None:
        self._host = host
        self._clock = clock
        self._bootstrap = bootstrap
        self._is_connected = is_connected
        self._routers_reach = routers_reach
        self._settled_since: dict[int, float] = {}
        self._not_before: dict[int, float] = {}
        self.draining = False

    async def run(self) -> None:
        quiescence_seen = 0
        while True:
            # A slow node can recover without ending this node's quiescence.
            is_waiting = bool(self._settled_since) or any(self._host.latency_watch.latencies.slow)
            is_settled = self._host.catalog_version > 0 and not is_waiting
            await asyncio.sleep(QUIET_INTERVAL_S if is_settled else CHECK_INTERVAL_S)
            before, quiescence_seen = quiescence_seen, self._host.quiescence.number
            if is_settled and before > 0 and before == quiescence_seen:
                continue
            self._bootstrap_catalog()
            if not self.draining:
                self.transfer()

    def _bootstrap_catalog(self) -> None:
        """Propose the initial catalog if this node leads the catalog's group and the catalog is still empty."""
        if self._host.catalog_version or CATALOG_PARTITION not in self._host.replicas:
            return
        partition = self._host.replicas[CATALOG_PARTITION]
        if partition.group.is_ready_leader:
            command = catalog_pb2.CatalogCommand()
            command.bootstrap.catalog.CopyFrom(self._bootstrap)
            partition.propose_own(log_pb2.LogEntry(catalog_commands=[command]))
            self._host.wake(CATALOG_PARTITION)

    def transfer(self) -> None:
        """Start a leadership transfer in each partition whose preferred leader is ready to take over."""
        now = self._clock.monotonic()
        # Until the catalog exists, the preferred leaders come from the settings.
        catalog = self._host.catalog or self._bootstrap
        for partition in catalog.partitions:
            group_id = partition.id
            if group_id not in self._host.replicas:
                continue
            group = self._host.group(group_id)
            preferred = preferred_leader(partition, group.membership)
            wants_to_move = (
                group.is_ready_leader
                and bool(preferred)
                and preferred != self._host.settings.node_id
                and self._is_connected(preferred)
                and group.is_nearly_caught_up(preferred)
                and preferred not in group.parts.latencies.slow
            )
            if not wants_to_move:
                self._settled_since.pop(group_id, None)
                continue
            since = self._settled_since.setdefault(group_id, now)
            is_unused = group.term == 1 and not self._host.sessions
            is_due = (is_unused or now - since >= SETTLED_S) and now >= self._not_before.get(group_id, 0.0)
            if is_due and self._routers_reach(preferred) and not has_backlog(group, preferred):
                log.info("leadership_hand_over", partition=group_id, target=preferred)
                self._not_before[group_id] = now + RETRY_S
                self._host.start_transfer(group_id, preferred, f"{preferred} is the preferred leader", is_optional=True)
