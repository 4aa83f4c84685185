"""A hot partition: writes at a fixed rate to many keys that all start in one partition.

Invariant: the rate does not depend on the responses, so throttling ends only if the capacity grows.
"""

import itertools
from collections.abc import Coroutine
from typing import Any

from chaos.clients.session import HOT, Session
from chaos.result import Verdict
from chaos.workloads.base import key_of
from chaos.workloads.probes import open_loop

KEYS = 32


class HotPartition:
    """An open loop of PutItem requests that cycles through the keys."""

    def __init__(self, session: Session, *, partition: int, writes: float, item_bytes: int) -> None:
        self._session = session
        self._keys = [key for key in session.choose_keys("hot", KEYS) if session.partition(key) == partition]
        self._interval_s = 1 / writes
        self._filling = "x" * item_bytes

    async def setup(self) -> None:
        """Do nothing, because the first writes create the items."""

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        keys = itertools.cycle(self._keys)
        return [open_loop(self._session, HOT, keys, self._write, interval_s=self._interval_s)]

    async def _write(self, key: str, number: int, due_s: float) -> None:
        request = {"Item": {**key_of(key), "v": {"N": str(number)}, "filling": {"S": self._filling}}}
        await self._session.call("PutItem", key, request, kind=HOT, client=number, due_s=due_s)

    async def check(self) -> list[Verdict]:
        """Return no verdicts. The scenario's expectations cover the throttling, and other checks cover the items."""
        return []
