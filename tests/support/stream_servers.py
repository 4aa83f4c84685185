"""The gRPC servers that clients must work with: Trizone's own, and grpcio's, which nodes of older versions run."""

from collections.abc import Callable

import grpc.aio

from wire import services
from wire.http2.server import PipeServer

SERVER_OPTIONS: tuple[tuple[str, int | str], ...] = (
    *services._WINDOW_OPTIONS,
    ("grpc.max_send_message_length", services.FRAME_BYTES_MAX),
    ("grpc.max_receive_message_length", services.FRAME_BYTES_MAX),
    # Two processes on one port would each get half of the connections: refuse the second.
    ("grpc.so_reuseport", 0),
    # A router or node that vanished without closing must not be counted as connected for hours.
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 2000),
    ("grpc.http2.min_ping_interval_without_data_ms", 500),
    ("grpc.http2.max_ping_strikes", 0),
    ("grpc.keepalive_permit_without_calls", 1),
)
SERVERS: dict[str, Callable[[], grpc.aio.Server | PipeServer]] = {
    "grpcio": lambda: grpc.aio.server(options=SERVER_OPTIONS),
    "http2": PipeServer,
}
