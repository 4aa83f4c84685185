"""The client port of a cache node: wiring, start and stop. Owned by server.dax_process.

Invariant: before a node closes this port, the other nodes drop it from their `endpoints` replies, so that clients close
their connections to it themselves. The JavaScript clients hang on a pooled connection that the server has closed.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from dax.cache.links import HEARTBEAT_S
from dax.cache.node import CacheNode
from dax.cache.state import NodeState
from dax.operations.methods import methods_of
from dax.serving.connection import DaxConnection
from dax.serving.endpoints import Endpoints, addresses_of
from dax.serving.limits import BUFFERED_BYTES_MAX
from dax.serving.permissions import Permissions
from dax.serving.responder import Responder
from dax.serving.server import DaxServer
from dynamo.errors import DynamoError
from router.access.files import AccessFiles
from router.access.gate import Gate
from router.http.server import Dispatching
from runtime.logs import get_logger
from runtime.memory import MemoryBudget
from runtime.tasks import TaskOwner
from services.jobs.cluster import Cluster
from services.jobs.waiting import take_signal
from topology.settings.cluster import ClusterSettings
from topology.settings.dax import CacheNodeSettings
from wire.listening_sockets import ListeningSockets
from wire.tls import Certificates

log = get_logger()

# Clients ask for the endpoints every 4 s, and other nodes learn of a draining one within two heartbeats.
REDISCOVERY_S: Final = 4.1 + 2 * HEARTBEAT_S
# The rest of the drain time is for requests in progress.
_REDISCOVERY_SHARE_MAX: Final = 0.92
_POLL_S: Final = 0.05
_COUNT_LISTS_INTERVAL_S: Final = 5.0


class DaxListener:
    """A cache node's client port. Create it on the running event loop. The constructor can raise CertificateProblem."""

    def __init__(
        self,
        settings: ClusterSettings,
        own: CacheNodeSettings,
        node: CacheNode,
        *,
        cluster: Cluster,
        operations: Dispatching,
        reaches_majority: Callable[[], bool],
        memory: MemoryBudget,
        access: AccessFiles | None,
        certificates: Certificates | None,
        tasks: TaskOwner,
    ) -> None:
        self._own = own
        self._state = node.state
        self._methods = methods_of(node, cluster, operations, reaches_majority, tasks, memory)
        self._endpoints = Endpoints(settings.dax, node.state, partial(cluster.offload, addresses_of))
        permissions = None
        if access is not None:
            gate = Gate(access, cluster.clock, is_tls=certificates is not None)
            permissions = Permissions(settings.dax, gate, cluster.authorizer)
        self.server = DaxServer(
            responder=Responder(
                self._methods, self._endpoints, cluster.clock, cluster.services.new_uuid, cluster.offload
            ),
            permissions=permissions,
            caches=node.caches,
            copy=cluster.copy,
            clock=cluster.clock,
            tasks=tasks,
            buffers=MemoryBudget(min(BUFFERED_BYTES_MAX, memory.bytes_max)),
            connections_max=settings.limits.connections_max,
            shared_region=settings.shared_region,
        )
        tls = None if certificates is None else certificates.server("dax", "none")
        self._sockets = ListeningSockets(partial(DaxConnection, self.server), tls)

    @property
    def connections(self) -> int:
        return len(self.server.connections)

    @property
    def attribute_lists(self) -> int:
        """The number of attribute lists in the cluster, as of a few seconds ago."""
        return self._methods.attribute_lists.count

    async def start(self) -> None:
        """Start listening. Raises OSError if the port is in use."""
        tasks = self.server.tasks
        for node in self._endpoints.named_nodes:
            tasks.start(f"resolve-{node.id}", self._endpoints.keep_resolved(node))
        tasks.start("count-attribute-lists", self._keep_counting_lists())
        await self._sockets.open(self._own.bind_host, self._own.port)

    async def stop(self, drain_ms: int) -> None:
        """Drain and close the connections within `drain_ms`. Call this before the node leaves the cache cluster."""
        await drain(self.server, self._state, self._sockets, drain_ms / 1000)

    async def _keep_counting_lists(self) -> None:
        while True:
            with suppress(DynamoError):
                await self._methods.attribute_lists.refresh_count()
            await asyncio.sleep(_COUNT_LISTS_INTERVAL_S)


async def drain(server: DaxServer, state: NodeState, sockets: ListeningSockets, drain_s: float) -> None:
    """Let clients move to other nodes, finish the requests in progress, and close all connections."""
    state.is_draining = True
    moved_s = server.clock.monotonic() + min(REDISCOVERY_S, drain_s * _REDISCOVERY_SHARE_MAX)
    try:
        async with asyncio.timeout(drain_s):
            while server.has_clients and _has_staying_peers(state) and server.clock.monotonic() < moved_s:
                await take_signal(server.connection_ended, _POLL_S)
            sockets.close()
            for connection in list(server.connections):
                connection.drain()
            while server.connections:
                await take_signal(server.connection_ended, _POLL_S)
    except TimeoutError:
        log.warning("drain_timed_out", connections=len(server.connections))
    sockets.close()
    for connection in [*server.connections, *server.refused]:
        connection.abort()


def _has_staying_peers(state: NodeState) -> bool:
    """Whether other cache nodes will keep serving after this one stops.

    False without a leader, because `live_nodes` is then stale and the whole cluster is probably stopping.
    """
    return bool(state.leader_id) and any(node_id != state.node_id for node_id in state.live_nodes)
