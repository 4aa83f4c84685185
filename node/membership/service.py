"""The calls that change the cluster's nodes: Control.Join and Admin.SetNode. Only the catalog's leader accepts them.

The catalog's other replicas forward a join once, because the new node's own link to the leader may be cut.
Invariant: retrying a call is harmless, regardless of the outcome of the first attempt.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import grpc.aio

from node.hosting.host import NodeHost
from node.membership.joining import CALL_TIMEOUT_S, JoinFailed, OpenChannel, call_node
from node.membership.planner import refusal
from topology.placement import nodes
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2, levels, services

Context = grpc.aio.ServicerContext[Any, Any]

# The new node must still get this node's own reply, which lists the other nodes that it can try.
FORWARD_TIMEOUT_S: Final = CALL_TIMEOUT_S / 2


class MembershipService:
    def __init__(
        self,
        host: NodeHost,
        cluster_id: str,
        commit: Callable[[catalog_pb2.CatalogCommand, Context], Awaitable[None]],
        open_channel: OpenChannel,
        shape_call: Callable[[str, Any], Any] | None = None,
    ) -> None:
        """`commit` commits a command to the catalog, or aborts the call. `shape_call` injects faults into a call."""
        self._host = host
        self._cluster_id = cluster_id
        self._commit = commit
        self._open_channel = open_channel
        self._shape_call = shape_call or (lambda _node_id, call: call)

    async def join(self, request: data_pb2.JoinRequest, context: Context) -> data_pb2.NodeReply:
        """Add a node. The caller finds its assigned id in the reply's layout, by its disk id."""
        if request.cluster_id != self._cluster_id:
            reason = f"the node belongs to cluster {request.cluster_id}, but this is cluster {self._cluster_id}"
            return data_pb2.NodeReply(reason=reason)
        if too_old := levels.join_refusal(request.level, self._host.level):
            return data_pb2.NodeReply(reason=too_old)
        reply = await self._apply(catalog_pb2.CatalogCommand(add_node=catalog_pb2.AddNode(node=request.node)), context)
        if not request.forwarded_by and reply.leader in self._host.directory.peers:
            request.forwarded_by, address = self._host.settings.node_id, self._host.directory.peers[reply.leader]
            call = partial(call_node, timeout_s=FORWARD_TIMEOUT_S, shape=partial(self._shape_call, reply.leader))
            with suppress(JoinFailed):
                reply = await call(self._open_channel, address, services.CONTROL_JOIN, request, type(reply)) or reply
        return reply

    async def set_node(self, request: catalog_pb2.ChangeNode, context: Context) -> data_pb2.NodeReply:
        """Start draining or removing a node, or return it to service."""
        if request.change not in (catalog_pb2.DRAIN_NODE, catalog_pb2.REMOVE_NODE, catalog_pb2.RESUME_NODE):
            return data_pb2.NodeReply(reason="a node can only be drained, removed or resumed")
        return await self._apply(catalog_pb2.CatalogCommand(change_node=request), context)

    async def _apply(self, command: catalog_pb2.CatalogCommand, context: Context) -> data_pb2.NodeReply:
        catalog, group = self._host.catalog, self._host.replicas.groups.get(CATALOG_PARTITION)
        if catalog is None:
            return data_pb2.NodeReply()
        if group is None or not group.is_ready_leader:
            leader = (group.leader_id if group is not None else None) or ""
            return data_pb2.NodeReply(leader=leader, layout=nodes.layout_of(catalog))
        if not (reason := refusal(catalog, command)):
            await self._commit(command, context)
            catalog = self._host.catalog or catalog
            # A concurrent command may have been applied first. If this command took effect, it still passes the check.
            reason = refusal(catalog, command)
        return data_pb2.NodeReply(accepted=not reason, reason=reason, layout=nodes.layout_of(catalog))
