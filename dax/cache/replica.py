"""The replica role: following one leader over one link.

Invariant: messages are applied in the leader's order, so a lease is granted only after all earlier invalidations.
"""

import asyncio
from collections.abc import Coroutine, Iterable
from typing import Any, Final

from dax.cache.links import HEARTBEAT_S, LEASE_WAIT_S, Link
from dax.cache.record import Record
from dax.cache.routes import run_until_first_ends
from dax.cache.session import Session
from dax.cache.state import NodeState
from wire.dax_pb2 import DaxEntry, DaxGrant, DaxHello, DaxInvalidation, DaxMessage, DaxPing, DaxWelcome

# A replica abandons a leader that takes this long to respond on a new link.
WELCOME_S: Final = 1.2
# A replica abandons a leader that grants no lease for this long. A new leader first waits out the old lease.
NO_LEASE_S: Final = LEASE_WAIT_S + 3 * HEARTBEAT_S
# A link is slow if a ping takes longer than this.
SLOW_PING_S: Final = 0.06
# A leader is slow if it grants only leases below SHORT_LEASE_S for SLOW_LEADER_S. It then often has no lease itself.
SHORT_LEASE_S: Final = 0.85
SLOW_LEADER_S: Final = LEASE_WAIT_S + 2 * HEARTBEAT_S


class Replica:
    def __init__(self, state: NodeState, record: Record, link: Link) -> None:
        self._state = state
        self._record = record
        self._link = link
        self._now_s = state.clock.monotonic
        self._session = Session(lambda request: link.send(DaxMessage(request=request)))
        self._granted_s = 0.0
        self._leased_s = self._now_s()
        self._response_due_s = self._leased_s + WELCOME_S
        self._had_lease = False
        # The round trip of the last ping that got a response, and when that ping was sent.
        self._ping_s = 0.0
        self._pinged_s = self._leased_s
        # When the leader last granted a long lease. This is on its clock, so a pause of this node does not count.
        self._long_granted_s = 0.0

    @property
    def is_link_slow(self) -> bool:
        return self._ping_s > SLOW_PING_S or self._now_s() > self._pinged_s + HEARTBEAT_S + SLOW_PING_S

    @property
    def is_leader_slow(self) -> bool:
        return self._granted_s > self._long_granted_s + SLOW_LEADER_S

    async def run(self, until: Coroutine[Any, Any, None]) -> bool:
        """Follow until the link ends, the leader stops granting leases or `until` returns.

        Returns whether the leader granted any lease.
        """
        state, record = self._state, self._record
        hello = DaxHello(cluster_id=state.cluster_id, node_id=state.node_id, epoch=record.epoch, member=state.member)
        self._link.send(DaxMessage(hello=hello))
        try:
            await run_until_first_ends(self._link.run(self._take), self._ping(), until)
        finally:
            self._link.close()
            state.detach()
        return self._had_lease

    def leave(self) -> None:
        """Give up the lease, so that writes need not wait for its end."""
        self._state.leave_membership()
        self._link.send(DaxMessage(goodbye=True))
        self._link.close()

    async def _ping(self) -> None:
        while (now_s := self._now_s()) < min(self._response_due_s, self._leased_s + NO_LEASE_S):
            ping = DaxPing(sent_s=now_s, granted_s=self._granted_s, is_draining=self._state.is_draining)
            self._link.send(DaxMessage(ping=ping))
            await asyncio.sleep(HEARTBEAT_S)
        self._link.close()

    def _take(self, message: DaxMessage) -> None:
        kind = message.WhichOneof("kind")
        if kind == "invalidation":
            self._invalidate(message.invalidation)
        elif kind == "update":
            for key in message.update.settled:
                self._state.doubts.remove(key)
            self._store(message.update.entries)
        elif kind == "reply":
            self._store(message.reply.entries)
            self._session.take_reply(message.reply)
        elif kind == "grant":
            self._take_grant(message.grant)
        elif kind == "welcome":
            self._take_welcome(message.welcome)

    def _take_welcome(self, welcome: DaxWelcome) -> None:
        state = self._state
        if welcome.member != state.member:
            state.leave_membership()
            state.member = welcome.member
        if welcome.doubt_all_s:
            state.doubts.add_all(self._now_s() + welcome.doubt_all_s)
        self._invalidate(welcome.invalidation)
        state.attach(self._session, self._record.leader, self._record.epoch)

    def _take_grant(self, grant: DaxGrant) -> None:
        self._granted_s = grant.granted_s
        self._ping_s, self._pinged_s = self._now_s() - grant.sent_s, grant.sent_s
        # After this time, the leader dismisses this member.
        self._response_due_s = self._now_s() + LEASE_WAIT_S
        self._state.live_nodes = tuple(grant.live_nodes)
        if grant.lease_s >= SHORT_LEASE_S or not self._long_granted_s:
            self._long_granted_s = grant.granted_s
        if grant.lease_s:
            self._leased_s, self._had_lease = self._now_s(), True
            self._state.extend_lease(grant.sent_s + grant.lease_s)

    def _invalidate(self, invalidation: DaxInvalidation) -> None:
        state = self._state
        if invalidation.is_flush:
            state.caches.clear()
        for key in invalidation.keys:
            state.caches.of(key).drop(key)
        # If the leader fails, any of these writes may still reach the table.
        state.doubts.add(invalidation.keys, self._now_s())
        self._link.send(DaxMessage(acknowledged=invalidation.sequence))

    def _store(self, entries: Iterable[DaxEntry]) -> None:
        now_s = self._now_s()
        for entry in entries:
            if not entry.is_being_written:
                self._state.caches.of(entry.key).put(entry.key, entry.value, now_s - entry.age_s)
