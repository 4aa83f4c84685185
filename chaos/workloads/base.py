"""What a workload is: setup, clients that run until the load ends, and a check afterwards.

Source of the shape: FoundationDB's workloads. Made by chaos.load from the scenario. Invariants: randomness is an
argument; a client never judges by itself what another one saw: verdicts are made from the whole history.
"""

from __future__ import annotations

import asyncio
import random
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any, Protocol

from chaos.clients.log import CallOutcome
from chaos.clients.session import CallResult, Session
from chaos.result import Verdict

# After a refusal or an unknown outcome: clients that all try again at once would only measure themselves.
BACKOFF_S = 0.02
FINAL_READ_ATTEMPTS = 50
FINAL_READ_PAUSE_S = 0.1
UNTIL_ATTEMPTS = 300
VIOLATIONS_SHOWN = 10


class Workload(Protocol):
    async def setup(self) -> None:
        """Write what must be there before the first client runs."""

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        """The clients; each ends soon after the session stops."""

    async def check(self) -> list[Verdict]:
        """After the load, when the cluster is whole again: what this workload promises."""


class RandomClients(ABC):
    """Base class of the workloads whose clients all run the same loop, each with its own random generator."""

    def __init__(self, session: Session, seed: int, name: str, clients: int, think_ms: float) -> None:
        self._session = session
        self._randoms = randoms(seed, name, clients)
        self._think_s = think_ms / 1000

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        return [self._run(number, rng) for number, rng in enumerate(self._randoms)]

    @abstractmethod
    async def _run(self, number: int, rng: random.Random) -> None: ...


class WorkloadError(Exception):
    """A key could not be read although no fault is active any more."""


def key_of(text: str) -> Mapping[str, Any]:
    """A key as DynamoDB writes it."""
    return {"pk": {"S": text}}


async def read(
    session: Session, key: str, *, client: int, strong: bool = True, due_s: float | None = None, is_probe: bool = False
) -> CallResult:
    request = {"Key": key_of(key), "ConsistentRead": strong}
    kind = "read" if strong else "eventual"
    return await session.call("GetItem", key, request, kind=kind, client=client, due_s=due_s, is_probe=is_probe)


async def put(session: Session, key: str, attributes: Mapping[str, Any], *, client: int, **more: Any) -> CallResult:
    """One PutItem; `more` as Session.call takes it."""
    request = {"Item": {**key_of(key), **attributes}}
    return await session.call("PutItem", key, request, kind="write", client=client, **more)


async def put_with_retries(session: Session, key: str, attributes: Mapping[str, Any]) -> None:
    """Write an item before the load begins. Raises Unreadable when it does not work."""
    for attempt in range(FINAL_READ_ATTEMPTS):
        if (await put(session, key, attributes, client=attempt)).ok:
            return
        await asyncio.sleep(FINAL_READ_PAUSE_S)
    raise WorkloadError(f"cannot write {key} during setup")


async def final_item(session: Session, key: str) -> Mapping[str, Any] | None:
    """What a strong read says after everything. Raises Unreadable."""
    for attempt in range(FINAL_READ_ATTEMPTS):
        result = await read(session, key, client=attempt)
        if result.outcome is CallOutcome.OK:
            return result.item
        await asyncio.sleep(FINAL_READ_PAUSE_S)
    raise WorkloadError(f"cannot read {key} after all faults were healed")


async def until(is_done: Callable[[], Awaitable[bool]], otherwise: str) -> None:
    """Ask again and again, for half a minute or more. Raises Unreadable."""
    for _ in range(UNTIL_ATTEMPTS):
        if await is_done():
            return
        await asyncio.sleep(FINAL_READ_PAUSE_S)
    raise WorkloadError(otherwise)


def randoms(seed: int, name: str, count: int) -> list[random.Random]:
    """One source of randomness for each client."""
    return [random.Random(f"{seed}/{name}/{number}") for number in range(count)]


def verdict(name: str, violations: list[str], detail: str) -> Verdict:
    """A verdict that holds when there are no violations; the first few are kept."""
    more = len(violations) - VIOLATIONS_SHOWN
    shown = violations[:VIOLATIONS_SHOWN] + ([f"and {more} more"] if more > 0 else [])
    return Verdict(name=name, held=not violations, detail=detail, violations=tuple(shown))
