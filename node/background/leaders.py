"""Leadership where the placement wants it, and the catalog's first entry.

Runs on every node, started by node.process. A leadership goes to the node that the partition prefers once that one has
been connected and caught up for a while. Invariant: a transfer pauses writes for a moment, so it is rare and never
repeated in a hurry; it moves nothing while a preferred leader is unwell. A new group that no router uses yet has no
writes to pause, so its first leader hands over at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from node.background.moves import preferred_leader
from node.host import NodeHost
from runtime.clock import Clock
from runtime.logs import get_logger
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, log_pb2

log = get_logger()

CHECK_INTERVAL_S = 0.25
# While every partition led here is led by the node that it prefers.
QUIET_INTERVAL_S = 0.5
# A leader keeps what it leads at least this long, and a preferred leader must have been connected this long.
SETTLED_S = 2.0
# After a transfer that did not happen.
RETRY_S = 5.0


class LeaderDaemon:
    """One node's part in keeping leaders where the catalog prefers them."""

    def __init__(
        self,
        host: NodeHost,
        clock: Clock,
        bootstrap: catalog_pb2.Catalog,
        is_connected: Callable[[str], bool],
    ) -> None:
        self._host = host
        self._clock = clock
        self._bootstrap = bootstrap
        self._is_connected = is_connected
        self._settled_since: dict[int, float] = {}
        self._not_before: dict[int, float] = {}
        self.draining = False

    async def run(self) -> None:
        """Check until cancelled."""
        quiescence_seen = 0
        while True:
            is_settled = self._host.catalog_version > 0 and not self._settled_since
            await asyncio.sleep(QUIET_INTERVAL_S if is_settled else CHECK_INTERVAL_S)
            before, quiescence_seen = quiescence_seen, self._host.quiescence.number
            if is_settled and before > 0 and before == quiescence_seen:
                continue
            self._bootstrap_catalog()
            if not self.draining:
                self.transfer()

    def _bootstrap_catalog(self) -> None:
        """The first leader of an empty catalog writes the cluster's description into it."""
        if self._host.catalog_version or CATALOG_PARTITION not in self._host.replicas:
            return
        partition = self._host.replicas[CATALOG_PARTITION]
        if partition.group.is_ready_leader:
            command = catalog_pb2.CatalogCommand()
            command.bootstrap.catalog.CopyFrom(self._bootstrap)
            partition.propose_own(log_pb2.LogEntry(catalog_commands=[command]))
            self._host.wake(CATALOG_PARTITION)

    def transfer(self) -> None:
        """Start the transfers to preferred leaders that are due."""
        now = self._clock.monotonic()
        # Before there is a catalog the settings say who is preferred.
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
            )
            if not wants_to_move:
                self._settled_since.pop(group_id, None)
                continue
            since = self._settled_since.setdefault(group_id, now)
            is_unused = group.term == 1 and not self._host.sessions
            if (is_unused or now - since >= SETTLED_S) and now >= self._not_before.get(group_id, 0.0):
                log.info("leadership_hand_over", partition=group_id, target=preferred)
                self._not_before[group_id] = now + RETRY_S
                self._host.start_transfer(group_id, preferred)
