"""Open-loop probes, which measure each partition's gaps by sending requests at a fixed rate.

They avoid coordinated omission: a hanging request delays no later one, and a request that is sent late is timed from
when it was due.
"""

import asyncio
import itertools
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from typing import Any

from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.workloads.base import put, put_with_retries, read

# Each open loop may have this many seconds' worth of requests in flight, which covers a router's slowest response.
# Without a limit, the clients would fall ever further behind on a busy machine.
IN_FLIGHT_S = 4.0
IN_FLIGHT_MIN = 10

# Takes the key, the number of the request and the time at which it is due.
Send = Callable[[str, int, float], Coroutine[Any, Any, None]]


class Probes:
    """Writes, strong reads and eventual reads on every partition. Rates are in requests per second and key."""

    def __init__(self, session: Session, *, writes: float, reads: float, eventual: float, keys_each: int = 1) -> None:
        self._session = session
        self._rates = {"write": writes, "read": reads, "eventual": eventual}
        self.keys = session.choose_keys("probe", keys_each)

    async def setup(self) -> None:
        for key in self.keys:
            await put_with_retries(self._session, key, {"v": {"N": "0"}})

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        """Return one open loop per kind and key. Their start times are staggered to avoid bursts."""
        return [
            open_loop(
                self._session,
                kind,
                itertools.repeat(key),
                partial(self._send_probe, kind),
                interval_s=1 / rate,
                number=number,
                delay_s=number / rate / len(self.keys),
            )
            for kind, rate in self._rates.items()
            if rate > 0
            for number, key in enumerate(self.keys)
        ]

    async def check(self) -> list[Verdict]:
        """Return no verdicts, because probes only measure availability."""
        return []

    async def _send_probe(self, kind: str, key: str, number: int, due_s: float) -> None:
        # Rotate through the routers, so that one router's failure does not look like an outage of the partition.
        if kind == "write":
            await put(self._session, key, {"v": {"N": str(number)}}, client=number, due_s=due_s, is_probe=True)
        else:
            await read(self._session, key, client=number, strong=kind == "read", due_s=due_s, is_probe=True)


async def open_loop(
    session: Session,
    kind: str,
    keys: Iterator[str],
    send: Send,
    *,
    interval_s: float,
    number: int = 0,
    delay_s: float = 0,
) -> None:
    """Start one request per interval until the load stops. Requests are numbered from `number` + 1."""
    in_flight: set[asyncio.Task[None]] = set()
    due_s = session.now_s() + delay_s
    while not session.stopping.is_set():
        wait_s = due_s - session.now_s()
        if wait_s > 0:
            await session.pause(wait_s)
            continue
        number += 1
        if len(in_flight) < max(IN_FLIGHT_MIN, IN_FLIGHT_S / interval_s):
            task = asyncio.create_task(send(next(keys), number, due_s))
            in_flight.add(task)
            task.add_done_callback(in_flight.discard)
        else:
            session.skipped(kind, next(keys), due_s)
        due_s += interval_s
    if in_flight:
        await asyncio.wait(in_flight)
