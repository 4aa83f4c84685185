"""Finds the cluster's current nodes, even if the founding nodes were replaced, from a saved list and by polling.

Invariants: nothing is polled while the router reaches a majority of the AZs. The list is saved only when it changes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import grpc.aio
from google.protobuf.message import DecodeError

from router import limits
from router.routing.known_nodes import KnownNodes
from runtime.logs import get_logger
from wire import catalog_pb2, data_pb2
from wire.http2.unary import UnaryChannel
from wire.services import ADMIN_STATUS

log = get_logger()


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeSources:
    """Where a process learns about nodes that are not in its settings, before any node has sent it a catalog."""

    # The last list that was saved; empty if there is none.
    saved: catalog_pb2.Catalog
    # Stores the list for the next start. None in a worker process, because its router saves the list.
    save: Callable[[catalog_pb2.Catalog], Awaitable[None]] | None = None
    # Additional addresses to poll.
    seeds: Sequence[str] = ()
    open_channel: Callable[[str], grpc.aio.Channel | UnaryChannel] = UnaryChannel


class Discovery:
    def __init__(self, sources: NodeSources, known: KnownNodes, cluster_id: str) -> None:
        self._sources = sources
        self._known = known
        self._cluster_id = cluster_id
        self._is_unsaved = asyncio.Event()
        self._foreign: set[str] = set()
        known.update(sources.saved)

    def nodes_changed(self) -> None:
        self._is_unsaved.set()

    async def keep_saving(self) -> None:
        """Save the list after each change, one write at a time, until cancelled."""
        while self._sources.save is not None:
            await self._is_unsaved.wait()
            self._is_unsaved.clear()
            await self._sources.save(self._known.record())

    async def poll_nodes(self, is_connected: Callable[[], bool], found: Callable[[catalog_pb2.Catalog], None]) -> None:
        """Until cancelled, poll all known addresses while not `is_connected`, and pass their layouts to `found`.

        The router's links to the nodes cannot do this, because a link accepts only the node that it expects at an
        address.
        """
        interval_s = limits.DISCOVERY_INTERVAL_MS / 1000
        if not self._sources.seeds:
            # The links usually connect in the meantime.
            await asyncio.sleep(interval_s)
        while True:
            if is_connected():
                await asyncio.sleep(interval_s)
                continue
            known = self._known
            addresses = dict.fromkeys([*self._sources.seeds, *known.addresses.values(), *known.founders.values()])
            await asyncio.gather(asyncio.sleep(interval_s), *(self._query(address, found) for address in addresses))

    async def _query(self, address: str, found: Callable[[catalog_pb2.Catalog], None]) -> None:
        channel = self._sources.open_channel(address)
        try:
            call = channel.unary_unary(
                ADMIN_STATUS,
                request_serializer=data_pb2.StatusRequest.SerializeToString,
                response_deserializer=data_pb2.NodeStatus.FromString,
            )
            status = await call(data_pb2.StatusRequest(), timeout=limits.DISCOVERY_CALL_MS_MAX / 1000)
        except grpc.aio.AioRpcError, DecodeError, UnicodeError:  # UnicodeError: a malformed host name
            return
        finally:
            await channel.close()
        if status.cluster_id == self._cluster_id:
            found(status.layout)
        elif address not in self._foreign:
            self._foreign.add(address)
            log.warning("address_of_another_cluster", address=address)
