"""The client side of joining: fetches the cluster's status from any node, then asks the catalog's leader for admission.

Invariant: the request carries the disk id, so a retry after a lost response or a crash does not add a second node.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, Final

import grpc
import grpc.aio

from wire import catalog_pb2, data_pb2, services
from wire.http2.client import TLS_ERROR
from wire.http2.unary import UnaryChannel
from wire.levels import LEVEL

CALL_TIMEOUT_S: Final = 2.0
RETRY_S: Final = 0.1

OpenChannel = Callable[[str], grpc.aio.Channel | UnaryChannel]


class JoinFailed(Exception):
    """This node cannot become or remain a member. The message gives the reason."""


async def call_node(
    open_channel: OpenChannel,
    address: str,
    path: str,
    request: Any,
    reply_type: Any,
    tls_errors: dict[str, str] | None = None,
    *,
    timeout_s: float = CALL_TIMEOUT_S,
    shape: Callable[[Any], Any] = lambda method: method,
) -> Any:
    """Return the reply, or None if the call fails. Raises JoinFailed if the cluster level does not allow the call."""
    channel = open_channel(address)
    try:
        method = channel.unary_unary(
            path, request_serializer=type(request).SerializeToString, response_deserializer=reply_type.FromString
        )
        return await shape(method)(request, timeout=timeout_s)
    except grpc.aio.AioRpcError as error:
        if error.code() == grpc.StatusCode.FAILED_PRECONDITION:
            raise JoinFailed(str(error.details())) from error
        if tls_errors is not None and str(error.details()).startswith(TLS_ERROR):
            tls_errors[address] = str(error.details())
        return None
    finally:
        await channel.close()


async def fetch_status(
    address: str, open_channel: OpenChannel, tls_errors: dict[str, str] | None = None
) -> data_pb2.NodeStatus | None:
    """The status and settings of the node at `address`, or None if it does not respond."""
    request = data_pb2.StatusRequest(with_settings=True)
    status: data_pb2.NodeStatus | None = await call_node(
        open_channel, address, services.ADMIN_STATUS, request, data_pb2.NodeStatus, tls_errors
    )
    return status


async def describe(
    seeds: Sequence[str], open_channel: OpenChannel = UnaryChannel, tls_errors: dict[str, str] | None = None
) -> data_pb2.NodeStatus | None:
    """The status and settings of the first of `seeds` that responds and has a catalog.

    Certificate problems are added to `tls_errors`, by address.
    """
    for seed in seeds:
        status = await fetch_status(seed, open_channel, tls_errors)
        if status is not None and status.catalog_version:
            return status
    return None


async def join(
    node: catalog_pb2.Node, cluster_id: str, seeds: Sequence[str], open_channel: OpenChannel = UnaryChannel
) -> catalog_pb2.Catalog:
    """Retry until the catalog lists the node, and return the cluster's layout. Raises JoinFailed on a rejection."""
    request = data_pb2.JoinRequest(node=node, cluster_id=cluster_id, level=LEVEL)
    layout = catalog_pb2.Catalog()
    while True:
        members = layout.partitions[0].replicas if layout.partitions else ()
        for address in [*(other.address for other in layout.nodes if other.id in members), *seeds]:
            reply: data_pb2.NodeReply | None = await call_node(
                open_channel, address, services.CONTROL_JOIN, request, data_pb2.NodeReply
            )
            if reply is None:
                continue
            if reply.reason:
                raise JoinFailed(reply.reason)
            if reply.layout.version > layout.version:
                layout = reply.layout
            if reply.accepted:
                return layout
        await asyncio.sleep(RETRY_S)
