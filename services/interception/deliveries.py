"""The router's side of services.jobs.delivery_reports: reads the worker's reports of calls to stream functions.

The router logs each delivery, and asks the worker to repeat it if a fault rule matches. Invariant:
`Injector.redeliveries` counts each requested repeat until the worker reports on it or exits.
"""

import asyncio
import socket
from contextlib import closing, suppress

import orjson

from runtime.clock import Clock
from services.interception.facts import delivery_shape
from services.interception.injector import Injector
from services.interception.log import RequestLog
from services.jobs.delivery_reports import CONTINUE, REPEAT, RESPONSE_TIMEOUT_S, DeliveryReport


async def serve_reports(log: RequestLog, injector: Injector, clock: Clock, channel: socket.socket) -> None:
    """Read the reports of the router's only worker, until it closes the socket."""
    reader, writer = await asyncio.open_unix_connection(sock=channel)
    try:
        with closing(writer), suppress(OSError):
            while (line := await reader.readline()).endswith(b"\n"):
                report = DeliveryReport(*orjson.loads(line)) if line.strip() else None
                if report is None or report.is_duplicate:
                    injector.redeliveries -= 1
                if report is not None:
                    writer.write(_response_to(report, log, injector, clock.wall_ms()))
    finally:
        injector.redeliveries = 0


def _response_to(report: DeliveryReport, log: RequestLog, injector: Injector, now_ms: int) -> bytes:
    # A rule must not be used up on a delivery whose worker may have stopped waiting.
    is_match = report.may_repeat and now_ms - report.started_ms - report.duration_ms < RESPONSE_TIMEOUT_S * 1000 / 2
    log.add_delivery(report, is_match=is_match)
    if is_match and injector.match_delivery(report.table, delivery_shape(report.function), report.region):
        injector.redeliveries += 1
        return REPEAT
    return CONTINUE if report.may_repeat else b""
