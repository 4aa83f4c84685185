"""How a worker tells its router about deliveries to stream functions, if fault injection is enabled.

Each report is a line of JSON on a socket of their own. The router (services.interception.deliveries) responds to a
report that `may_repeat` with one byte. After REPEAT, the worker owes it the report of the duplicate, or an empty line
if it made none.

Invariant: only a delivery that has succeeded waits for the router, for at most RESPONSE_TIMEOUT_S. After such a timeout
none waits until the router responds again.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final, NamedTuple, cast

import orjson

REPEAT: Final = b"+"
CONTINUE: Final = b"-"
RESPONSE_TIMEOUT_S: Final = 2.0
# While the router leaves this much unread, further deliveries are not reported.
UNREAD_BYTES_MAX: Final = 1024 * 1024


class DeliveryReport(NamedTuple):
    function: str
    region: str
    table: str
    records: int
    started_ms: int
    duration_ms: float
    outcome: str
    may_repeat: bool = False
    is_duplicate: bool = False


class RouterChannel(asyncio.Protocol):
    """The worker's end of the socket."""

    def __init__(self, timeout_s: float = RESPONSE_TIMEOUT_S) -> None:
        self._timeout_s = timeout_s
        self._pending: deque[asyncio.Future[bool]] = deque()
        self._is_overdue = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def connection_lost(self, _error: Exception | None) -> None:
        self.data_received(CONTINUE * len(self._pending))

    def data_received(self, data: bytes) -> None:
        self._is_overdue = False
        for byte in data:
            decision, is_repeated = self._pending.popleft(), byte == REPEAT[0]
            if not decision.cancelled():
                decision.set_result(is_repeated)
            elif is_repeated:
                self.end_duplicate(None)

    async def report(self, report: DeliveryReport) -> bool:
        """Whether to deliver the batch again, and then call `end_duplicate`. Suspends only if it `may_repeat`."""
        if self._transport.is_closing() or self._transport.get_write_buffer_size() > UNREAD_BYTES_MAX:
            return False
        report = report._replace(may_repeat=report.may_repeat and not self._is_overdue)
        self._write(report)
        if not report.may_repeat:
            return False
        decision = asyncio.get_running_loop().create_future()
        self._pending.append(decision)
        try:
            await asyncio.wait([decision], timeout=self._timeout_s)
        except asyncio.CancelledError:
            if not decision.cancel() and decision.result():
                self.end_duplicate(None)
            raise
        self._is_overdue |= decision.cancel()
        return not decision.cancelled() and decision.result()

    def end_duplicate(self, report: DeliveryReport | None) -> None:
        """`report` is None if the duplicate was given up."""
        if not self._transport.is_closing():
            self._write(report)

    def _write(self, report: DeliveryReport | None) -> None:
        self._transport.write(b"%b\n" % (orjson.dumps(tuple(report)) if report else b""))
