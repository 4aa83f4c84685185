"""A cache node's term as the leader: its own lease, the leases of its replicas, and the leadership record.

The leader renews its lease in either of two ways: it finds its own epoch in the record, which is in the database, or
all other nodes confirm a lease that it recently granted them. So the cache keeps serving hits while the database is
down, and an idle cache cluster with all its nodes writes nothing.

Invariant: the leader's lease ends at most LEASE_S after another node has written a new epoch to the record. No
replica's lease outlasts the leader's.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Final

from dax.cache.coordinator import Coordinator, Requester
from dax.cache.links import HEARTBEAT_S, LEASE_S, LEASE_WAIT_S, Link
from dax.cache.members import Member, Members
from dax.cache.record import Record, RecordStore
from dax.cache.session import Session
from dax.cache.state import NodeState
from dynamo.errors import DynamoError
from services.jobs.waiting import take_signal, wait_for_event
from wire.dax_pb2 import DaxGrant, DaxHello, DaxMessage, DaxPing, DaxWelcome

# How often a leader that lacks some nodes rewrites the record. Their probes take longer than this to time out.
REWRITE_S: Final = 0.4


class Leader:
    """The leader role of a cache node that has just written the leadership record `record`.

    Its lease does not begin before `starts_s`, because the previous leader's lease may last until then.
    """

    def __init__(self, state: NodeState, store: RecordStore, record: Record, starts_s: float) -> None:
        self._state = state
        self._store = store
        self._epoch = record.epoch
        self._starts_s = starts_s
        self._now_s = state.clock.monotonic
        self._members = Members(record.epoch, record.members, self._now_s())
        self._coordinator = Coordinator(state.caches, state.doubts, self._members, state.clock)
        # When the last read of the record began.
        self._confirmed_s = -LEASE_S
        self._written_s = self._now_s()
        self._members_changed = asyncio.Event()
        self._is_over = asyncio.Event()

    async def run(self) -> None:
        """Lead until another node takes over, or until cancelled."""
        state = self._state
        requester = Requester(lambda reply: session.take_reply(reply))
        session: Session = Session(lambda request: self._coordinator.serve(requester, request))
        state.attach(session, state.node_id, self._epoch)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._keep_record())
                while not self._is_over.is_set():
                    self._members.expire(self._now_s())
                    if self._members.leaving():
                        self._members_changed.set()
                    self._renew()
                    await wait_for_event(self._is_over, HEARTBEAT_S)
        finally:
            self._is_over.set()
            state.detach()
            state.leave_membership()
            for link in self._members.links():
                link.close()

    async def resign(self) -> None:
        """Resign after `run` has ended, so that the successor need not wait for the lease. Raises DynamoError."""
        record, now_s = await self._store.read(), self._now_s()
        if record.epoch == self._epoch and now_s >= self._starts_s:
            is_settled = not self._coordinator.unsettled_keys() and now_s >= self._state.doubts.all_until_s
            members = tuple(self._members.by_name)
            await self._store.write(Record(record.revision + 1, self._epoch, "", members, is_settled))

    async def serve(self, link: Link) -> None:
        """Serve one replica until its link ends."""
        requester = Requester(lambda reply: link.send(DaxMessage(reply=reply)))
        member: Member | None = None

        def take(message: DaxMessage) -> None:
            nonlocal member
            if member is None and message.HasField("ping"):
                # A probe of the route.
                link.send(DaxMessage(grant=DaxGrant()))
                link.close()
            elif self._is_over.is_set() or (member is None and not self._accepts(message.hello)):
                link.close()
            elif member is None:
                member = self._welcome(message.hello, link)
            else:
                self._take(member, requester, message)

        try:
            await link.run(take)
        finally:
            if member is not None and member.link is link:
                member.link = None
            if not self._is_over.is_set():
                self._coordinator.abandon(requester)

    def _accepts(self, hello: DaxHello) -> bool:
        state = self._state
        return (hello.cluster_id, hello.epoch) == (state.cluster_id, self._epoch) and hello.node_id in state.peers

    def _welcome(self, hello: DaxHello, link: Link) -> Member:
        now_s = self._now_s()
        member = self._members.join(hello.node_id, hello.member, link, now_s)
        invalidation = self._coordinator.missed_since(member.acknowledged)
        doubt_all_s = max(0.0, self._state.doubts.all_until_s - now_s)
        welcome = DaxWelcome(member=member.name, invalidation=invalidation, doubt_all_s=doubt_all_s)
        link.send(DaxMessage(welcome=welcome))
        self._members_changed.set()
        return member

    def _take(self, member: Member, requester: Requester, message: DaxMessage) -> None:
        kind = message.WhichOneof("kind")
        if kind == "request":
            self._coordinator.serve(requester, message.request)
        elif kind == "acknowledged":
            self._members.acknowledge(member, message.acknowledged)
        elif kind == "ping":
            self._grant(member, message.ping)
        elif kind == "goodbye":
            self._members.dismiss(member)
            self._members_changed.set()

    def _grant(self, member: Member, ping: DaxPing) -> None:
        now_s = self._now_s()
        member.is_draining = ping.is_draining
        if ping.granted_s:
            member.heard_s = member.supported_s = ping.granted_s
        # A replica that sends but does not receive would hold up writes forever.
        if member.link is None or now_s >= member.heard_s + LEASE_WAIT_S:
            return
        self._renew()
        member.lease_ends_s = now_s + LEASE_WAIT_S
        lease_s = max(0.0, self._state.caches.lease_until_s - now_s)
        grant = DaxGrant(sent_s=ping.sent_s, granted_s=now_s, lease_s=lease_s, live_nodes=self._state.live_nodes)
        member.link.send(DaxMessage(grant=grant))

    def _renew(self) -> None:
        state, now_s = self._state, self._now_s()
        own = [] if state.is_draining else [state.node_id]
        state.live_nodes = tuple(sorted({*own, *self._members.live_nodes()}))
        if now_s >= self._starts_s and not self._is_over.is_set():
            state.extend_lease(max(self._confirmed_s, self._supported_s(now_s)) + LEASE_S)

    def _supported_s(self, now_s: float) -> float:
        # Writes wait until a leaving member is out of the record, so a leader that cannot update it loses its lease.
        return -LEASE_S if self._members.leaving() else self._members.supported_s(self._state.peers, now_s)

    async def _keep_record(self) -> None:
        while not self._is_over.is_set():
            with suppress(DynamoError):
                await self._check_record()
            await take_signal(self._members_changed, HEARTBEAT_S)

    async def _check_record(self) -> None:
        began_s = self._now_s()
        record = await self._store.read()
        if record.epoch != self._epoch:
            self._is_over.set()
            return
        self._confirmed_s = began_s
        self._renew()
        staying, leaving = self._members.staying(), self._members.leaving()
        # Write even if the record omits the leaving members: an earlier write that lists them may be in flight.
        must_write = bool(leaving) or staying != record.members or self._must_show_life(began_s)
        if must_write and await self._store.write(replace(record, revision=record.revision + 1, members=staying)):
            self._written_s = began_s
            self._members.remove(leaving)

    def _must_show_life(self, now_s: float) -> bool:
        """Whether to rewrite the record, so that nodes that cannot reach this leader do not depose it.

        A leader without a majority does not, because it may be the one that is cut off.
        """
        linked, peers = len(self._members.links()), len(self._state.peers)
        return peers - linked <= linked < peers and now_s >= self._written_s + REWRITE_S
