"""The gRPC method paths and typed handlers, which replace generated service classes.

A new method also needs an entry in wire.tls_roles.METHOD_ROLES.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc
import grpc.aio

from runtime.listening import bind_each
from wire import data_pb2, regions_pb2, replication_pb2
from wire.http2.client import PipeCall, PipeChannel
from wire.http2.server import PipeServer
from wire.http2.unary import StreamChannel
from wire.tls import Certificates

DATA_PIPE = "/trizone.v1.Data/Pipe"
CLIENT_SESSION = "/trizone.api.v1.Database/Session"
HEALTH_SERVICE = "grpc.health.v1.Health"
# Both versions have the same messages.
REFLECTION_SERVICES = ("grpc.reflection.v1alpha.ServerReflection", "grpc.reflection.v1.ServerReflection")
PEER_PIPE = "/trizone.v1.Peer/Pipe"
RELAY_ROUTER = "/trizone.v1.Relay/Router"
RELAY_NODE = "/trizone.v1.Relay/Node"
# Served only inside a relayed stream.
PARTITION_MESSAGES = "/trizone.v1.Peer/PartitionMessages"
REGION_PIPE = "/trizone.v1.Regions/Pipe"
DAX_PIPE = "/trizone.v1.Dax/Pipe"
DAX_STATUS = "/trizone.v1.Dax/Status"
DAX_FLUSH = "/trizone.v1.Dax/Flush"
DAX_RELOAD = "/trizone.v1.Dax/Reload"
ADMIN_STATUS = "/trizone.v1.Admin/Status"
ADMIN_STATUSES = "/trizone.v1.Admin/Statuses"
ADMIN_TRANSFER = "/trizone.v1.Admin/Transfer"
ADMIN_SWEEP = "/trizone.v1.Admin/Sweep"
ADMIN_SET_INDEX_DELAY = "/trizone.v1.Admin/SetIndexDelay"
ADMIN_ROLL_OVER = "/trizone.v1.Admin/RollOver"
ADMIN_TUNE = "/trizone.v1.Admin/Tune"
ADMIN_MOVE = "/trizone.v1.Admin/Move"
ADMIN_SPLIT = "/trizone.v1.Admin/Split"
ADMIN_SET_NODE = "/trizone.v1.Admin/SetNode"
ADMIN_FINISH_UPGRADE = "/trizone.v1.Admin/FinishUpgrade"
ADMIN_RAFT = "/trizone.v1.Admin/Raft"
ADMIN_COMPARE = "/trizone.v1.Admin/Compare"
ADMIN_TRANSACTIONS = "/trizone.v1.Admin/Transactions"
CONTROL_REPORT = "/trizone.v1.Control/Report"
CONTROL_REPORTS = "/trizone.v1.Control/Reports"
CONTROL_JOIN = "/trizone.v1.Control/Join"
FAULTS_SET = "/trizone.v1.Faults/SetRules"
FAULTS_CLEAR = "/trizone.v1.Faults/ClearRules"
FAULTS_DESCRIBE = "/trizone.v1.Faults/Describe"
# The metadata key for the token that every call to the Faults service must carry.
FAULT_TOKEN_METADATA = "trizone-fault-token"

# Senders keep their frames well below this size. gRPC rejects a larger frame with RESOURCE_EXHAUSTED.
FRAME_BYTES_MAX = 64 * 1024 * 1024

# Use a fixed flow-control window. Bandwidth probing would add a ping to each frame, and wake threads at both ends.
_WINDOW_OPTIONS: tuple[tuple[str, int | str], ...] = (
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 * 1024 * 1024),
)
CHANNEL_OPTIONS: tuple[tuple[str, int | str], ...] = (
    *_WINDOW_OPTIONS,
    ("grpc.max_send_message_length", FRAME_BYTES_MAX),
    ("grpc.max_receive_message_length", FRAME_BYTES_MAX),
    ("grpc.initial_reconnect_backoff_ms", 50),
    # This is also the timeout of one connection attempt, and a handshake can be slow on a busy machine.
    ("grpc.min_reconnect_backoff_ms", 1000),
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 2000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.enable_http_proxy", 0),
    # Never share a connection between channels, because one test process runs several clusters and restarts them.
    ("grpc.use_local_subchannel_pool", 1),
)

_Deserializer = Callable[[bytes], Any]
# Opens a channel to an address, on the real network or a simulated one.
OpenChannel = Callable[[str], grpc.aio.Channel]
# Opens a channel for a long-lived stream.
OpenPipeChannel = Callable[[str], grpc.aio.Channel | PipeChannel]


def open_channel(address: str) -> grpc.aio.Channel:
    """Open a grpcio channel with its own connection to `address`."""
    return grpc.aio.insecure_channel(address, options=CHANNEL_OPTIONS)


def open_pipe_channel(address: str, certificates: Certificates | None = None) -> PipeChannel:
    """Open a channel for a long-lived stream. It runs on the event loop, at a third of grpcio's cost per message."""
    return PipeChannel(address, certificates=certificates)


def data_pipe(
    channel: grpc.aio.Channel | StreamChannel,
) -> grpc.aio.StreamStreamCall[data_pb2.RouterFrame, data_pb2.NodeFrame]:
    """Open a router's stream to a node."""
    call: Any = channel.stream_stream(
        DATA_PIPE,
        request_serializer=data_pb2.RouterFrame.SerializeToString,
        response_deserializer=data_pb2.NodeFrame.FromString,
    )
    stream: grpc.aio.StreamStreamCall[data_pb2.RouterFrame, data_pb2.NodeFrame] = call()
    return stream


def peer_pipe(
    channel: grpc.aio.Channel | PipeChannel,
) -> grpc.aio.StreamStreamCall[replication_pb2.PeerFrame, replication_pb2.PeerAck]:
    """Open a node's stream to another node."""
    call: Any = channel.stream_stream(
        PEER_PIPE,
        request_serializer=replication_pb2.PeerFrame.SerializeToString,
        response_deserializer=replication_pb2.PeerAck.FromString,
    )
    stream: grpc.aio.StreamStreamCall[replication_pb2.PeerFrame, replication_pb2.PeerAck] = call()
    return stream


def region_pipe(channel: PipeChannel) -> PipeCall:
    """Open a stream to a router for calls between regions."""
    return channel.stream_stream(
        REGION_PIPE,
        request_serializer=regions_pb2.RegionRequest.SerializeToString,
        response_deserializer=regions_pb2.RegionAnswer.FromString,
    )()


def listen(server: grpc.aio.Server | PipeServer, host: str, port: int) -> None:
    """Bind `server`, which must not have been started yet. Raises OSError if the port is taken."""

    def bind(one: str) -> None:
        address = f"[{one}]:{port}" if ":" in one else f"{one}:{port}"
        try:
            server.add_insecure_port(address)
        except RuntimeError as error:
            raise OSError(f"cannot listen on {address}: {error}") from error

    bind_each(host, port, bind)


StreamHandler = Callable[[AsyncIterator[Any], "grpc.aio.ServicerContext[Any, Any]"], AsyncIterator[Any]]
UnaryHandler = Callable[[Any, "grpc.aio.ServicerContext[Any, Any]"], Awaitable[Any]]


def stream_handler(path: str, request: _Deserializer, handler: StreamHandler) -> grpc.GenericRpcHandler:
    """Return a handler that serves a bidirectional method at `path`."""
    service, method = path.strip("/").split("/")
    rpc: Any = grpc.stream_stream_rpc_method_handler(
        handler,
        request_deserializer=request,
        response_serializer=lambda message: message.SerializeToString(),
    )
    return grpc.method_handlers_generic_handler(service, {method: rpc})


def repeated(handler: UnaryHandler) -> StreamHandler:
    """Wrap a unary handler so that it responds to each message of a stream. See wire.http2.unary.RepeatedCall."""

    async def serve(requests: AsyncIterator[Any], context: grpc.aio.ServicerContext[Any, Any]) -> AsyncIterator[Any]:
        async for one in requests:
            yield await handler(one, context)

    return serve


def unary_handlers(
    handlers: dict[str, tuple[_Deserializer, UnaryHandler]],
) -> list[grpc.GenericRpcHandler]:
    """Return handlers for unary methods, given the request deserializer and the function for each path."""
    services: dict[str, dict[str, Any]] = {}
    for path, (request, handler) in handlers.items():
        service, method = path.strip("/").split("/")
        services.setdefault(service, {})[method] = grpc.unary_unary_rpc_method_handler(
            handler,
            request_deserializer=request,
            response_serializer=lambda message: message.SerializeToString(),
        )
    return [grpc.method_handlers_generic_handler(service, methods) for service, methods in services.items()]
