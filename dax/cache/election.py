"""Decides whether a node leads or follows.

Any node may take over at any time, by a conditional write of the leadership record. The delay before a takeover only
avoids needless leader changes.
Invariant: a new leader serves nothing until its predecessor's lease has ended.
"""

import asyncio
from contextlib import suppress
from typing import Final

from dax.cache.leader import Leader
from dax.cache.links import LEASE_WAIT_S, Dial, Link
from dax.cache.record import Record, RecordStore
from dax.cache.replica import Replica
from dax.cache.routes import fastest_route, relay
from dax.cache.state import NodeState
from dynamo.errors import DynamoError
from runtime.logs import get_logger

log = get_logger()

RETRY_S: Final = 0.1
# How long a node tries to reach the leader before it takes over.
TAKEOVER_DELAY_S: Final = 0.3
# The delay doubles whenever the node is deposed, so that two nodes that cannot reach each other rarely swap roles.
TAKEOVER_DELAY_S_MAX: Final = 5.0
# A node that is not a member has an empty cache, so it waits this much longer to let a member take over.
NON_MEMBER_DELAY_S: Final = 0.5
# How often a replica with a slow or relayed link looks for a better route.
ROUTE_CHECK_S: Final = 0.4
# A replica replaces a slow leader only if it reads the record within this time itself.
QUICK_READ_S: Final = 0.2


class Election:
    """Runs a node as the leader or a replica. `write_s` is the longest time for which a node retries a write."""

    def __init__(self, state: NodeState, store: RecordStore, dial: Dial, write_s: float) -> None:
        self._state = state
        self._store = store
        self._dial = dial
        self._write_s = write_s
        self._now_s = state.clock.monotonic
        self._leader: Leader | None = None
        self._replica: Replica | None = None
        self._takeover_delay_s = TAKEOVER_DELAY_S
        # The node to which the replica's link leads: the leader or a relay.
        self._route = ""
        # In this order, different nodes prefer different relays.
        self._relays = sorted(state.peers, key=lambda peer: (peer < state.node_id, peer))
        # The record's revision, and since when this node has seen no sign of life from its leader.
        self._leaderless_since = (-1, 0.0)

    async def run(self) -> None:
        """Lead or follow until cancelled."""
        while True:
            with suppress(DynamoError):
                await self._take_part(await self._store.read())
            await asyncio.sleep(RETRY_S)

    async def accept(self, link: Link) -> None:
        """Serve a link that another node has opened, or relay it if this node has a direct link to the leader."""
        if self._leader is not None:
            await self._leader.serve(link)
        elif self._route and self._route == self._state.leader_id:
            await relay(link, self._dial(self._route))

    def leave(self) -> None:
        """Give up the lease if this node is a replica. Call it just before cancelling `run`."""
        if self._replica is not None:
            self._replica.leave()

    async def resign(self) -> None:
        """Resign if this node is the leader. Call it after cancelling `run`. Raises DynamoError."""
        if self._leader is not None:
            await self._leader.resign()

    async def _take_part(self, record: Record) -> None:
        if record.revision != self._leaderless_since[0]:
            self._leaderless_since = record.revision, self._now_s()
        if record.leader in self._state.peers and await self._follow(record):
            self._leaderless_since, self._takeover_delay_s = (record.revision, self._now_s()), TAKEOVER_DELAY_S
        elif self._now_s() - self._leaderless_since[1] >= self._wait_s(record):
            await self._take_over(record)

    def _wait_s(self, record: Record) -> float:
        is_outsider = bool(record.members) and self._state.member not in record.members
        return (self._takeover_delay_s if record.leader else 0.0) + (NON_MEMBER_DELAY_S if is_outsider else 0.0)

    async def _follow(self, record: Record) -> bool:
        """Follow the leader over one link, and replace it if it is slow. Returns whether it was serving."""
        # Writes wait for every member, so a node that is too slow to keep a lease must not join.
        if (route := await self._fastest_route(record)) is None:
            return False
        self._route = route
        replica = self._replica = Replica(self._state, record, self._dial(route))
        try:
            had_lease = await replica.run(until=self._watch(replica, record, route))
        finally:
            self._replica = None
        if replica.is_leader_slow and (current := await self._read_quickly()) and current.epoch == record.epoch:
            await self._take_over(current)
            return False
        return had_lease or self._route != route

    async def _watch(self, replica: Replica, record: Record, route: str) -> None:
        """Return when there is a better route, or when this node would be a faster leader."""
        while self._route == route and not (replica.is_leader_slow and await self._read_quickly()):
            await asyncio.sleep(ROUTE_CHECK_S)
            if not replica.is_leader_slow and (route != record.leader or replica.is_link_slow):
                self._route = await self._fastest_route(record) or route

    async def _fastest_route(self, record: Record) -> str | None:
        return await fastest_route(self._dial, self._state.clock, record.leader, self._relays, self._route)

    async def _read_quickly(self) -> Record | None:
        with suppress(DynamoError, TimeoutError):
            async with asyncio.timeout(QUICK_READ_S):
                return await self._store.read()
        return None

    async def _take_over(self, previous: Record) -> None:
        state = self._state
        members = tuple(name for name in previous.members if name != state.member)
        record = Record(previous.revision + 1, previous.epoch + 1, state.node_id, members, is_settled=False)
        if not await self._store.write(record):
            return
        starts_s = self._now_s() + (LEASE_WAIT_S if previous.leader else 0.0)
        if state.member not in previous.members:
            state.leave_membership()
            if not previous.is_settled:
                # This node does not know which writes were in progress.
                state.doubts.add_all(starts_s + self._write_s)
        # A lease that this node held as a replica does not let it act as the leader.
        state.caches.lease_until_s = 0.0
        log.info("dax_leading", epoch=record.epoch)
        self._leader = Leader(state, self._store, record, starts_s)
        await self._leader.run()
        log.warning("dax_deposed", epoch=record.epoch)
        self._leader, self._takeover_delay_s = None, min(2 * self._takeover_delay_s, TAKEOVER_DELAY_S_MAX)
