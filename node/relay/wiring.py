"""Puts together a node's detours and its relay methods, for real and simulated processes alike."""

from collections.abc import Callable
from typing import Any

import grpc.aio

from node.hosting.host import NodeHost
from node.membership.founding import FirstDirectories
from node.relay.messages import MessageRelay
from node.relay.service import RelayService
from runtime.clock import Clock
from runtime.tasks import TaskOwner
from wire import services
from wire.data_pb2 import NodeReport, RelayHello, RouterFrame
from wire.detours import Detours
from wire.http2.unary import UnaryChannel
from wire.replication_pb2 import PartitionFrame


class NodeRelay:
    def __init__(
        self,
        host: NodeHost,
        cluster_id: str,
        directories: FirstDirectories,
        clock: Clock,
        open_channel: Callable[[str], grpc.aio.Channel | UnaryChannel],
        tasks: TaskOwner,
        shape: Callable[[str, Any], Any] = lambda _node_id, call: call,
    ) -> None:
        """`shape` wraps each stream to another node, for fault injection."""
        node_id = host.settings.node_id
        self.detours = Detours(
            RelayHello(sender=node_id, cluster_id=cluster_id),
            services.RELAY_NODE,
            addresses=lambda: host.directory.peers,
            neighbors=lambda: host.manager.connected_peers,
            open_channel=open_channel,
            tasks=tasks,
            shape=shape,
        )
        self._messages = MessageRelay(host, self.detours, directories, clock.monotonic, tasks)
        self._service = RelayService(node_id, cluster_id, self.detours)

    def handlers(
        self, pipe: services.StreamHandler, report: services.UnaryHandler
    ) -> dict[str, services.StreamHandler]:
        """Return the relay handlers by path, given the handlers of router streams and of node reports."""
        for_routers = {services.DATA_PIPE: (RouterFrame.FromString, pipe)}
        for_nodes = {
            services.CONTROL_REPORTS: (NodeReport.FromString, services.repeated(report)),
            services.PARTITION_MESSAGES: (PartitionFrame.FromString, services.repeated(self._messages.receive)),
        }
        return {
            services.RELAY_ROUTER: self._service.handler(for_routers),
            services.RELAY_NODE: self._service.handler({**for_routers, **for_nodes}),
        }
