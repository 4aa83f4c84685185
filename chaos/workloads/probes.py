"""Open-loop probes: requests at a fixed rate whatever became of those before, to keys in every partition.

From them comes the time without a success of each partition. Invariant: no coordinated omission: a request that hangs
delays no later one, and a request that could not be sent in time counts from when it was due.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from typing import Any

from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.workloads.base import put, put_with_retries, read

# Requests of one stream that may be under way: what is due within the longest answer of a router. More would only make
# the clients too slow to see anything: on a busy machine an open loop without this limit never recovers.
IN_FLIGHT_S = 4.0
IN_FLIGHT_MIN = 10

# Takes the key, the number of the request and the time at which it is due.
Send = Callable[[str, int, float], Coroutine[Any, Any, None]]


class Probes:
    """Writes, strong reads and eventual reads of every partition, each kind at `rate` a second and key."""

    def __init__(self, session: Session, *, writes: float, reads: float, eventual: float, keys_each: int = 1) -> None:
        self._session = session
        self._rates = {"write": writes, "read": reads, "eventual": eventual}
        self.keys = session.choose_keys("probe", keys_each)

    async def setup(self) -> None:
        """Readers must find something."""
        for key in self.keys:
            await put_with_retries(self._session, key, {"v": {"N": "0"}})

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        """One stream for each kind and key. They take turns instead of sending in bursts."""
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
        """Probes measure; registers and the others judge."""
        return []

    async def _send_probe(self, kind: str, key: str, number: int, due_s: float) -> None:
        # Each request takes the next router: what one of them cannot do must not look like the partition's state.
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
    """Start one request in each interval until the load ends. Their numbers count up from `number`."""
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
