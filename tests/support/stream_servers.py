"""The servers that long-lived streams meet: today's, and grpcio's, which nodes of older versions have."""

from __future__ import annotations

from collections.abc import Callable

import grpc.aio

from wire import services
from wire.http2.server import PipeServer

SERVERS: dict[str, Callable[[], grpc.aio.Server | PipeServer]] = {
    "grpcio": lambda: grpc.aio.server(options=services.SERVER_OPTIONS),
    "http2": PipeServer,
}
