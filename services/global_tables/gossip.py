"""Sends a member's view of the membership to a peer, on every change and periodically to fetch the peer's view."""

import asyncio
from collections.abc import Callable
from typing import Final

from dynamo.errors import DynamoError, service_unavailable
from runtime.logs import get_logger
from services.global_tables.control import send_membership
from services.global_tables.following import replica_table
from services.global_tables.groups import record_peer_message
from services.global_tables.membership import has_hand_over
from services.global_tables.silence import Attempts
from services.jobs.cluster import Cluster
from services.jobs.waiting import take_signal
from topology.catalog.global_tables import find_member, own_member
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

log = get_logger()

IDLE_INTERVAL_S: Final = 5.0
RETRY_S: Final = 0.5


class Gossip:
    """Exchanges membership state with one peer. `find` returns the local table while it belongs to this member."""

    def __init__(self, cluster: Cluster, find: Callable[[], TableInfo | None], peer_id: int) -> None:
        self.has_update = asyncio.Event()
        self.attempts = Attempts()
        self._cluster = cluster
        self._find = find
        self._peer_id = peer_id

    async def run(self) -> None:
        """Exchange state until this member or the peer is gone."""
        while (table := self._find()) is not None and (group := table.global_table) is not None:
            peer = find_member(group, self._peer_id)
            if peer is None or peer.state == pb.MEMBER_GONE:
                return
            began_s = self._cluster.clock.monotonic()
            try:
                peer_view = await self._exchange(table, group, peer)
            except DynamoError as error:
                if not self.attempts.is_failing:
                    log.info("replica_silent", table=table.name, region=peer.region, reason=error.message)
                self.attempts.failed(began_s)
                await take_signal(self.has_update, RETRY_S)
            else:
                self.attempts.succeeded(began_s, peer_view.hand_over_contact_ms)
                await take_signal(self.has_update, RETRY_S if has_hand_over(group) else IDLE_INTERVAL_S)

    async def _exchange(self, table: TableInfo, group: pb.GlobalTable, peer: pb.Member) -> pb.GlobalTable:
        """Send `group` to the peer, then store and return the peer's view. Raises DynamoError."""
        is_new = peer.state == pb.MEMBER_CREATING and not peer.is_copied
        wanted = replica_table(table, group, peer.id) if is_new and own_member(group).is_copied else None
        peer_view = await send_membership(self._cluster, table.name, group, peer, wanted)
        if peer_view is None:
            raise service_unavailable("the replica does not exist in its region")
        # The peer has responded, so it must not count as unreachable even if storing its view fails.
        self.attempts.restart()
        await record_peer_message(self._cluster, self._find() or table, peer.id, peer_view)
        return peer_view
