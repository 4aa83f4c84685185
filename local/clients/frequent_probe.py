"""Polls the nodes' status over long-lived streams, which is much cheaper than local.clients.status_probe."""

import asyncio

import grpc.aio

from runtime.listening import reachable_host
from topology.base.addresses import join_address
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from wire.data_pb2 import NodeStatus, StatusRequest
from wire.http2.unary import RepeatedCall, UnaryChannel
from wire.services import ADMIN_STATUSES


class FrequentProbe:
    """Polls the nodes' status cheaply enough to run between tests.

    It is not thread-safe, and must be closed. The nodes must run the same Trizone version as this process.
    """

    def __init__(self, settings: ClusterSettings, cluster_id: str) -> None:
        certificates = operator_certificates(settings)
        self._cluster_id = cluster_id
        # The loop runs only during a call, so a node may close an idle connection. The next call opens a new one.
        self._loop = asyncio.new_event_loop()
        self._channels = {
            node.id: UnaryChannel(join_address(reachable_host(node.host), node.port), certificates)
            for node in settings.nodes
        }
        self._calls = {
            node_id: RepeatedCall(channel, ADMIN_STATUSES, StatusRequest.SerializeToString, NodeStatus.FromString)
            for node_id, channel in self._channels.items()
        }

    def statuses(self, timeout_s: float, skipped: frozenset[str] = frozenset()) -> list[NodeStatus]:
        """Return the statuses of the nodes that respond within the timeout."""
        tasks = [self._loop.create_task(self._query(node, timeout_s)) for node in self._calls if node not in skipped]
        return [status for status in self._loop.run_until_complete(asyncio.gather(*tasks)) if status] if tasks else []

    async def _query(self, node_id: str, timeout_s: float) -> NodeStatus | None:
        try:
            status: NodeStatus = await self._calls[node_id](StatusRequest(), timeout_s)
        except grpc.aio.AioRpcError:
            return None
        return status if (status.node_id, status.cluster_id) == (node_id, self._cluster_id) else None

    def close(self) -> None:
        for channel in self._channels.values():
            self._loop.run_until_complete(channel.close())
        self._loop.close()
