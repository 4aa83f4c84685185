"""The workload interface, modelled on FoundationDB's: setup, clients that run until stopped, and a final check.

Workloads derive their randomness from the seed.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any, Protocol

from chaos.clients.log import CallOutcome
from chaos.clients.port import QUIET_ATTEMPTS, QUIET_PAUSE_S, WorkloadError
from chaos.clients.session import CallResult, Session
from chaos.result import Verdict

UNTIL_ATTEMPTS = 300
VIOLATIONS_SHOWN = 10


class Workload(Protocol):
    async def setup(self) -> None:
        """Create the items and settings that the clients need."""

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        """Return the client coroutines. Each must return soon after the session stops."""

    async def check(self) -> list[Verdict]:
        """Check the workload's guarantees, after the load has stopped and the cluster is healthy again."""


def key_of(text: str) -> dict[str, Any]:
    return {"pk": {"S": text}}


async def read(
    session: Session, key: str, *, client: int, strong: bool = True, due_s: float | None = None, is_probe: bool = False
) -> CallResult:
    request = {"Key": key_of(key), "ConsistentRead": strong}
    kind = "read" if strong else "eventual"
    return await session.call("GetItem", key, request, kind=kind, client=client, due_s=due_s, is_probe=is_probe)


async def put(session: Session, key: str, attributes: Mapping[str, Any], *, client: int, **more: Any) -> CallResult:
    """Send one PutItem request. `more` is passed to Session.call."""
    request = {"Item": {**key_of(key), **attributes}}
    return await session.call("PutItem", key, request, kind="write", client=client, **more)


async def put_with_retries(session: Session, key: str, attributes: Mapping[str, Any]) -> None:
    """Write an item during setup. Raises WorkloadError if every attempt fails."""
    for attempt in range(QUIET_ATTEMPTS):
        if (await put(session, key, attributes, client=attempt)).ok:
            return
        await asyncio.sleep(QUIET_PAUSE_S)
    raise WorkloadError(f"cannot write {key} during setup")


async def final_item(session: Session, key: str, *, client: int = 0, strong: bool = True) -> Mapping[str, Any] | None:
    """Read an item after the load. Raises WorkloadError if every attempt fails."""
    for attempt in range(QUIET_ATTEMPTS):
        result = await read(session, key, client=client + attempt, strong=strong)
        if result.outcome is CallOutcome.OK:
            return result.item
        await asyncio.sleep(QUIET_PAUSE_S)
    raise WorkloadError(f"cannot read {key} after all faults were healed")


async def until(is_done: Callable[[], Awaitable[bool]], otherwise: str) -> None:
    """Poll `is_done` for at least 30 seconds. Raises WorkloadError with the message `otherwise` on timeout."""
    for _ in range(UNTIL_ATTEMPTS):
        if await is_done():
            return
        await asyncio.sleep(QUIET_PAUSE_S)
    raise WorkloadError(otherwise)


def randoms(seed: int, name: str, count: int) -> list[random.Random]:
    """Return an independent, seeded random generator for each of `count` clients."""
    return [random.Random(f"{seed}/{name}/{number}") for number in range(count)]


def verdict(name: str, violations: list[str], detail: str) -> Verdict:
    """Build a verdict that holds if there are no violations. Only the first few violations are kept."""
    more = len(violations) - VIOLATIONS_SHOWN
    shown = violations[:VIOLATIONS_SHOWN] + ([f"and {more} more"] if more > 0 else [])
    return Verdict(name=name, held=not violations, detail=detail, violations=tuple(shown))
