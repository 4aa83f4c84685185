"""Blocking gRPC channels that reconnect as soon as a server is back.

After a failure, gRPC rejects calls until its next connection attempt, which on an idle channel can be five seconds
later. A new channel connects on its first call, so a channel is replaced once it finds the server unavailable.
"""

import re
import threading
from collections.abc import Mapping
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from wire.http2.client import TLS_ERROR
from wire.services import CHANNEL_OPTIONS
from wire.tls import Certificates
from wire.tls_calls import TlsChannel
from wire.tls_roles import NODE

# The failure reason for a process that may be running, but is busy, paused or unreachable.
TIMED_OUT: Final = "timed out"
_REASONS: Final = {grpc.StatusCode.UNAVAILABLE: "no connection"}
# "is taking longer than" is how asyncio reports a TLS handshake that timed out.
_TIMEOUT: Final = re.compile("timed out|timeout|is taking longer than", re.IGNORECASE)


class BlockingChannel:
    """A thread-safe channel for unary calls to one server. It never retries a call."""

    def __init__(
        self, address: str, certificates: Certificates | None = None, server_role: str = NODE, connect_s: float = 0.0
    ) -> None:
        """With `certificates`, the channel uses mutual TLS, and the server must have `server_role`.

        `connect_s` overrides the default connection timeout of one or two seconds.
        """
        self.address = address
        self._channel = (
            _PlainChannel(address, connect_s)
            if certificates is None
            else TlsChannel(address, certificates, server_role, connect_s)
        )

    def start(self, path: str, request: Message, reply_type: type[Message], timeout_s: float, **options: Any) -> Any:
        """Start a call and return its future. `options` are gRPC's `metadata` and `wait_for_ready`."""
        return self._channel.start(path, request, reply_type, timeout_s, **options)

    def close(self) -> None:
        """Close the connection and cancel the calls in flight."""
        self._channel.close()


class _PlainChannel:
    def __init__(self, address: str, connect_s: float) -> None:
        self.address = address
        self._options = dict(CHANNEL_OPTIONS)
        if connect_s:
            self._options["grpc.min_reconnect_backoff_ms"] = round(1000 * connect_s)
        self._channel = self._open()
        self._calls: list[Any] = []
        self._lock = threading.Lock()

    def start(self, path: str, request: Message, reply_type: type[Message], timeout_s: float, **options: Any) -> Any:
        with self._lock:
            in_flight = [call for call in self._calls if not call.done()]
            # Closing the channel would cancel calls that are in flight.
            if not in_flight and any(call.code() == grpc.StatusCode.UNAVAILABLE for call in self._calls):
                self._channel.close()
                self._channel = self._open()
            method: Any = self._channel.unary_unary(path, type(request).SerializeToString, reply_type.FromString)
            self._calls = [*in_flight, method.future(request, timeout=timeout_s, **options)]
            return self._calls[-1]

    def close(self) -> None:
        with self._lock:
            self._calls = []
            self._channel.close()

    def _open(self) -> grpc.Channel:
        return grpc.insecure_channel(self.address, options=tuple(self._options.items()))


class Channels(dict[str, BlockingChannel]):
    def __init__(
        self,
        addresses: Mapping[str, str],
        certificates: Certificates | None = None,
        server_role: str = NODE,
        connect_s: float = 0.0,
    ) -> None:
        self._channel_settings = (certificates, server_role, connect_s)
        self.set_addresses(addresses)

    def set_addresses(self, addresses: Mapping[str, str]) -> None:
        """Switch to these servers, keeping the channels whose address is unchanged."""
        for name in [name for name, channel in self.items() if channel.address != addresses.get(name)]:
            self.pop(name).close()
        for name, address in addresses.items():
            kept = self.pop(name, None)
            self[name] = kept or BlockingChannel(address, *self._channel_settings)

    def start(self, path: str, request: Message, reply_type: type[Message], timeout_s: float) -> dict[str, Any]:
        """Start the same call on every server, and return the futures by name."""
        return {name: channel.start(path, request, reply_type, timeout_s) for name, channel in self.items()}

    def close(self) -> None:
        for channel in self.values():
            channel.close()


def has_timed_out(call: Any) -> bool:
    """Whether a call timed out. gRPC reports an unanswered handshake or ping as UNAVAILABLE."""
    details = call.details() or ""
    if call.code() == grpc.StatusCode.UNAVAILABLE and not details.startswith(TLS_ERROR):
        return _TIMEOUT.search(details) is not None
    return bool(call.code() == grpc.StatusCode.DEADLINE_EXCEEDED)


def failure_reason(call: Any, reasons: Mapping[grpc.StatusCode, str] | None = None) -> str:
    """Describe a failed call for the user. `reasons` has the caller's own texts for particular status codes."""
    if (call.details() or "").startswith(TLS_ERROR):
        return str(call.details())
    if has_timed_out(call):
        return (reasons or {}).get(grpc.StatusCode.DEADLINE_EXCEEDED, TIMED_OUT)
    reason: str = {**_REASONS, **(reasons or {})}.get(call.code()) or call.details() or call.code().name.lower()
    return reason


def node_reply(call: Any, node_id: str, cluster_id: str) -> Any:
    """Wait for a node's reply and check its node and cluster ids. Returns the reply, or the reason for failure."""
    try:
        reply = call.result()
    except grpc.RpcError:
        return failure_reason(call)
    except grpc.FutureCancelledError:
        return "the call was cancelled"
    if (reply.node_id, reply.cluster_id) != (node_id, cluster_id):
        return f"its address is in use by node {reply.node_id} of cluster {reply.cluster_id}"
    return reply
