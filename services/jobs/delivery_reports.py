"""Lets a worker tell its router about each batch that it delivers to a function, if fault injection is enabled.

Each report is a line of JSON on a dedicated socket. If the report has `may_repeat` set, the router responds with one
byte. REPEAT asks for a duplicate delivery. The worker must then report the duplicate, or send an empty line if it made
none.

Invariant: only a successful delivery waits for the router, for at most RESPONSE_TIMEOUT_S. After a timeout, no delivery
waits until the router responds again.
"""

import asyncio
from collections import deque
from typing import Final, NamedTuple, cast

import orjson

REPEAT: Final = b"+"
CONTINUE: Final = b"-"
RESPONSE_TIMEOUT_S: Final = 2.0
# Deliveries are not reported while more than this many bytes are waiting for the router to read them.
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
        """Send a report, and return whether to deliver the batch again. If so, the caller must call `end_duplicate`.

        It waits for the router's decision only if `report.may_repeat` is set, and otherwise never suspends.
        """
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
        """Report the duplicate delivery. `report` is None if the duplicate was abandoned."""
        if not self._transport.is_closing():
            self._write(report)

    def _write(self, report: DeliveryReport | None) -> None:
        self._transport.write(b"%b\n" % (orjson.dumps(tuple(report)) if report else b""))
