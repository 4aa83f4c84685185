"""Sends closed-loop load over HTTP or the DAX protocol from this process, so that both get the same generator."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import uvloop

from benchmarks.load.connections import Connection
from benchmarks.load.own_generator import LAST_RESPONSE_S
from benchmarks.load.runs import Run, Sender, summarise
from local.base.errors import CommandError
from runtime.clock import SystemClock
from testbed.harness import dax_raw

_SUCCESS = 0x80


class Port(NamedTuple):
    host: str
    number: int
    is_dax: bool


class DaxConnection(Connection):
    """All successful replies of a run must be small enough to arrive in one piece."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        assert self._transport is not None
        self._transport.write(dax_raw.hello() + dax_raw.authorization())

    def data_received(self, data: bytes) -> None:
        self._busy = False
        run = self._run
        run.record_response(run.now() - self._latency_start, data[0] == _SUCCESS, data)
        self.send_next()


class _EachOnce(Run):
    """Requests that are built as they are sent."""

    def __init__(self, requests: Iterator[bytes]) -> None:
        super().__init__((), 0, 0, SystemClock.monotonic)
        self._unsent = requests

    def next_request(self, connection: Sender) -> bytes | None:
        return next(self._unsent, None)


async def _load(port: Port, run: Run, count: int) -> dict[str, Any]:
    loop, kind = asyncio.get_running_loop(), DaxConnection if port.is_dax else Connection
    connections = [(await loop.create_connection(lambda: kind(run), port.host, port.number))[1] for _ in range(count)]
    run.open = count
    run.begin()
    for connection in connections:
        connection.send_next()
    completed = -1
    while not run.ended.is_set() and completed < (completed := len(run.latencies_s)):
        try:
            await asyncio.wait_for(run.ended.wait(), LAST_RESPONSE_S)
        except TimeoutError:
            continue
    if run.errors or not run.ended.is_set():
        raise CommandError(f"requests to port {port.number} failed: {run.first_error or 'no response'!r}")
    return summarise(run, run.now() - run.began)


def send_for(port: Port, requests: Sequence[bytes], connections: int, seconds: float) -> dict[str, Any]:
    """Send random requests for `seconds`, and return the run's summary. Raises CommandError if a request fails."""
    return uvloop.run(_load(port, Run(requests, seconds, 0, SystemClock.monotonic), connections))


def send_each(port: Port, requests: Iterable[bytes], connections: int) -> dict[str, Any]:
    """Like `send_for`, but send each request once."""
    return uvloop.run(_load(port, _EachOnce(iter(requests)), connections))
