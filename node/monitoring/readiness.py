"""Asks other nodes for their status, to learn whether this node is ready and whether a peer can take over as leader.

Invariant: at most one check of each kind is in flight, however often it is requested.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final

from runtime.tasks import TaskOwner
from topology.status.readiness import reasons_not_ready, router_ids
from wire.data_pb2 import NodeStatus

# How long the result of a peer's check is used.
PEER_CHECK_S: Final = 1.0


class Readiness:
    def __init__(
        self,
        own_status: Callable[[], NodeStatus],
        status_at: Callable[[str], Awaitable[NodeStatus | None]],
        peers: Mapping[str, str],
        remote_peers: Collection[str],
        tasks: TaskOwner,
    ) -> None:
        """`peers`, the addresses by node id, and `remote_peers`, the nodes on other hosts, are live collections."""
        self._own_status = own_status
        self._status_at = status_at
        self._peers = peers
        self._remote_peers = remote_peers
        self._tasks = tasks
        self._check: asyncio.Task[None] | None = None
        self._reasons: list[str] = []
        self._has_routers: dict[str, bool] = {}

    async def reasons(self) -> list[str]:
        """Return the reasons why this node is not ready."""
        if self._check is None or self._check.done():
            self._check = self._tasks.start("readiness", self._check_self())
        await asyncio.shield(self._check)
        return self._reasons

    async def _check_self(self) -> None:
        own = self._own_status()
        replies = await asyncio.gather(*(self._status_of(peer, own) for peer in self._peers))
        self._reasons = list(reasons_not_ready(own, [status for status in replies if status is not None]))

    def routers_reach(self, peer: str) -> bool:
        """Whether all routers of this node are known to be connected to `peer` too. Starts a check if none is recent.

        A peer on another host may have restarted at a new address, which a router's DNS cache does not have yet.
        """
        if peer not in self._remote_peers:
            return True
        if peer not in self._has_routers:
            self._has_routers[peer] = False
            self._tasks.start(f"routers-of:{peer}", self._check_peer(peer))
        return self._has_routers[peer]

    async def _check_peer(self, peer: str) -> None:
        own = self._own_status()
        status = await self._status_of(peer, own)
        self._has_routers[peer] = status is not None and router_ids(own) <= router_ids(status)
        await asyncio.sleep(PEER_CHECK_S)
        del self._has_routers[peer]

    async def _status_of(self, peer: str, own: NodeStatus) -> NodeStatus | None:
        status = await self._status_at(self._peers[peer]) if peer in self._peers else None
        # Another node may have taken over the address.
        return status if status is not None and (status.node_id, status.cluster_id) == (peer, own.cluster_id) else None
