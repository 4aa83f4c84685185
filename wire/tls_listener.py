"""Accepts TLS connections on the event loop, with a limit on the number and the duration of handshakes.

Made by wire.tls.ServerTls. Invariants: a protocol is created only for a connection whose handshake succeeded; a
connection ends when its peer's certificate expires.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from runtime.clock import SystemClock
from runtime.logs import get_logger
from wire.tls_files import reason_of

log = get_logger()

_PAUSE_S: Final = 0.05
_EXPIRY_CHECK_S: Final = 1.0
_LOG_INTERVAL_S: Final = 10.0
# The time allowed for a peer to read the remaining data and confirm the TLS shutdown.
SHUTDOWN_S_MAX: Final = 10.0


@dataclass(frozen=True, slots=True)
class HandshakeLimits:
    """The limits of one listening socket. Further connections wait in the kernel's backlog."""

    count_max: int = 128
    duration_s_max: float = 5.0
    # At `count_max`, a handshake of this age is evicted, so that silent peers cannot lock others out.
    evict_after_s: float = 1.0


class _Handover(asyncio.Protocol):
    """A placeholder for the real protocol until the handshake has succeeded."""

    def __init__(self, established: Callable[[Any], None]) -> None:
        self._established = established

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._established(transport)


class TlsListener:
    """One listening socket, with the part of asyncio.Server that its owners use."""

    def __init__(
        self,
        listening: socket.socket,
        context: Callable[[], ssl.SSLContext],
        protocol_factory: Callable[[], asyncio.BaseProtocol],
        limits: HandshakeLimits,
    ) -> None:
        self.sockets = (listening,)
        self._context = context
        self._protocol_factory = protocol_factory
        self._limits = limits
        self._loop = asyncio.get_running_loop()
        # The socket and start time of each handshake in progress, oldest first.
        self._handshakes: dict[asyncio.Task[None], tuple[socket.socket, float]] = {}
        self._expiries_s: dict[asyncio.Transport, float] = {}
        self._resuming: asyncio.TimerHandle | None = None
        self._expiry_check = self._loop.call_later(_EXPIRY_CHECK_S, self._close_expired)
        self._next_log_s = 0.0
        self._is_closed = False
        listening.setblocking(False)
        self._resume()

    @property
    def handshakes(self) -> int:
        return len(self._handshakes)

    def close(self) -> None:
        """Stop listening and abandon the handshakes in progress. Established connections stay open."""
        if self._is_closed:
            return
        self._is_closed = True
        self._expiry_check.cancel()
        if self._resuming is not None:
            self._resuming.cancel()
        self._loop.remove_reader(self.sockets[0].fileno())
        self.sockets[0].close()
        for accepted, _ in self._handshakes.values():
            _hang_up(accepted)

    def _pause(self) -> None:
        self._loop.remove_reader(self.sockets[0].fileno())
        self._resuming = self._loop.call_later(_PAUSE_S, self._resume)

    def _resume(self) -> None:
        if self._resuming is not None:
            self._resuming.cancel()
            self._resuming = None
        self._loop.add_reader(self.sockets[0].fileno(), self._accept)

    def _accept(self) -> None:
        """Accept one connection in each turn of the loop, so that requests are served between handshakes."""
        now_s = SystemClock.monotonic()
        if len(self._handshakes) >= self._limits.count_max:
            oldest, began_s = next(iter(self._handshakes.values()))
            if now_s - began_s >= self._limits.evict_after_s:
                _hang_up(oldest)
            self._pause()
            return
        try:
            accepted, peer = self.sockets[0].accept()
        except BlockingIOError, ConnectionAbortedError:
            return
        except OSError as error:
            self._log("accept_failed", reason=str(error))
            self._pause()
            return
        task = self._loop.create_task(self._shake_hands(accepted, str(peer[0])))
        self._handshakes[task] = accepted, now_s
        task.add_done_callback(self._handshake_ended)

    async def _shake_hands(self, accepted: socket.socket, peer: str) -> None:
        try:
            accepted.setblocking(False)
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        except OSError:
            accepted.close()
            return
        try:
            await self._loop.connect_accepted_socket(
                lambda: _Handover(self._established),
                accepted,
                ssl=self._context(),
                ssl_handshake_timeout=self._limits.duration_s_max,
                ssl_shutdown_timeout=SHUTDOWN_S_MAX,
            )
        except ssl.SSLError as error:
            self._log("tls_handshake_failed", peer=peer, reason=reason_of(error))
        except OSError:
            # The peer left or stayed silent, as port scans and TCP health checks do.
            return

    def _handshake_ended(self, task: asyncio.Task[None]) -> None:
        del self._handshakes[task]
        if self._resuming is not None and not self._is_closed:
            self._resume()

    def _established(self, transport: asyncio.Transport) -> None:
        if self._is_closed:
            transport.abort()
            return
        if certificate := transport.get_extra_info("peercert"):
            self._expiries_s[transport] = ssl.cert_time_to_seconds(certificate["notAfter"])
        protocol = self._protocol_factory()
        transport.set_protocol(protocol)
        protocol.connection_made(transport)

    def _close_expired(self) -> None:
        self._expiry_check = self._loop.call_later(_EXPIRY_CHECK_S, self._close_expired)
        now_s = SystemClock.wall_ms() / 1000
        for transport, expires_s in list(self._expiries_s.items()):
            if transport.is_closing():
                del self._expiries_s[transport]
            elif now_s >= expires_s:
                self._log("peer_certificate_expired", peer=str(transport.get_extra_info("peername")))
                del self._expiries_s[transport]
                transport.abort()

    def _log(self, event: str, **fields: str) -> None:
        """Log a rate-limited warning, because any peer can cause these events and could otherwise fill the log."""
        if (now_s := SystemClock.monotonic()) >= self._next_log_s:
            self._next_log_s = now_s + _LOG_INTERVAL_S
            log.warning(event, **fields)


def _hang_up(accepted: socket.socket) -> None:
    """Make a handshake fail. The event loop owns the socket, and closes it."""
    with suppress(OSError):
        accepted.shutdown(socket.SHUT_RDWR)
