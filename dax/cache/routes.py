"""Chooses a replica's route to the leader, which is direct or through one other replica, and relays such routes.

A probe is a link that begins with a ping instead of a hello. The leader responds and closes it. Invariant: a relay
keeps the order of messages and ends both halves together, so a relayed link is an ordinary Link to both ends.
"""

import asyncio
from collections.abc import Coroutine, Sequence
from contextlib import closing
from typing import Any, Final

from dax.cache.links import Dial, Link
from runtime.clock import Clock
from services.jobs.waiting import wait_for_event
from wire.dax_pb2 import DaxMessage, DaxPing, DaxUpdate

# Less than a replica waits for its welcome, so that a slow node does not join and leave in turn.
PROBE_S: Final = 1.0
RELAYS_PROBED_MAX: Final = 3
# The probes of relays start this much later than the direct one, so a route changes only for a clearly faster one.
CURRENT_RELAY_DELAY_S: Final = 0.01
OTHER_RELAY_DELAY_S: Final = 0.06
# The current route is kept unless it takes this much longer than the fastest, as a fraction.
CURRENT_ROUTE_MARGIN: Final = 0.25


async def run_until_first_ends(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Run the coroutines until one returns, and cancel the others, such as a link that is still connecting."""
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(coroutine) for coroutine in coroutines]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            # The group would cancel them in an arbitrary order, which a simulated run could not repeat.
            for task in tasks:
                task.cancel()


async def fastest_route(dial: Dial, clock: Clock, leader: str, peers: Sequence[str], current: str) -> str | None:
    """Return the node through which the leader responds first, which may be the leader itself.

    If no probe gets a response, return the leader if it closed the link, and None if it was silent.
    """
    responded: list[str] = []
    ended: list[str] = []
    is_decided, began_s = asyncio.Event(), clock.monotonic()
    routes = [leader, *[peer for peer in peers if peer != leader][:RELAYS_PROBED_MAX]]

    async def probe(node_id: str) -> None:
        def take(_response: DaxMessage) -> None:
            responded.append(node_id)
            is_decided.set()

        if node_id != leader:
            await asyncio.sleep(CURRENT_RELAY_DELAY_S if node_id == current else OTHER_RELAY_DELAY_S)
        with closing(dial(node_id)) as link:
            link.send(DaxMessage(ping=DaxPing()))
            await link.run(take)
        ended.append(node_id)
        if len(ended) == len(routes):
            is_decided.set()

    async with asyncio.TaskGroup() as group:
        probes = [group.create_task(probe(node_id)) for node_id in routes]
        try:
            await wait_for_event(is_decided, PROBE_S)
            if responded and current not in responded:
                await asyncio.sleep(CURRENT_ROUTE_MARGIN * (clock.monotonic() - began_s))
        finally:
            for task in probes:
                task.cancel()
    if responded:
        return current if current in responded else responded[0]
    return leader if leader in ended else None


async def relay(replica: Link, leader: Link) -> None:
    """Copy messages between the two links until either ends."""

    def to_replica(message: DaxMessage) -> None:
        # The leader cannot see this congestion. The replica fetches the values later.
        if replica.is_congested and message.HasField("update"):
            message = DaxMessage(update=DaxUpdate(settled=message.update.settled))
        replica.send(message)

    with closing(replica), closing(leader):
        await run_until_first_ends(replica.run(leader.send), leader.run(to_replica))
