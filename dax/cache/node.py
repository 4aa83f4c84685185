"""A cache node's interface for operations: reads that fill the caches, and writes that keep them correct.

Each node accesses the tables itself. It gets a ticket from the leader before each access, and returns the ticket
afterwards. Invariant: once a `writing` block has ended without an error, no node serves an older value of the written
keys.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Final

from dax.cache.election import Election
from dax.cache.links import HEARTBEAT_S, Dial, Link
from dax.cache.lru import FOREVER, Lru
from dax.cache.record import RecordStore
from dax.cache.session import Session
from dax.cache.state import NodeState
from dynamo.errors import SERVER_ERROR_STATUS, DynamoError, internal_server_error, service_unavailable
from runtime.clock import Clock
from services.jobs.waiting import wait_for_event
from topology.settings.cluster import ClusterSettings
from wire.dax_pb2 import DaxCacheStatus, DaxEntry, DaxReply, DaxRequest, DaxStatus
from wire.levels import LEVEL

# Long enough to replace a leader that has stopped responding.
WRITE_WAIT_S: Final = 12.0
# When the leader becomes unavailable, reads wait for it this long. Later reads go straight to the table.
READ_WAIT_S: Final = 0.5
RESIGN_S: Final = 1.0


@dataclass(slots=True)
class Reading:
    """A cache lookup. The caller reads `missing` from the table, and adds strongly consistent results to `loaded`."""

    found: dict[bytes, bytes]
    missing: list[bytes]
    loaded: dict[bytes, bytes] = field(default_factory=dict)


@dataclass(slots=True)
class Writing:
    """A write in progress. The caller adds each written key to `written`, with its new value or None if unknown.

    If a key of the write is left out of `written`, it counts as unknown whether that key was written.
    """

    written: dict[bytes, bytes | None] = field(default_factory=dict)
    # Set at the end: the written keys that the caller should fill by reading them.
    uncached: list[bytes] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Ticket:
    session: Session
    id: int

    def ending(self) -> DaxRequest:
        return DaxRequest(kind=DaxRequest.END, ticket=self.id)


class CacheNode:
    """The caches of one node. Keys start with ITEM_PREFIX or QUERY_PREFIX. `caches.hit` is the fast path for reads."""

    def __init__(
        self, settings: ClusterSettings, node_id: str, cluster_id: str, clock: Clock, store: RecordStore, dial: Dial
    ) -> None:
        self.state = NodeState(settings.dax, node_id, cluster_id, clock)
        self.caches = self.state.caches
        self._election = Election(self.state, store, dial, settings.timeouts.operation_ms / 1000)
        self._now_s = clock.monotonic
        self._stopping = asyncio.Event()
        # Set while the leader is unavailable for reads.
        self._reads_wait_until_s: float | None = None

    async def run(self) -> None:
        """Take part in the cache cluster until `stop` is called, then leave it in an orderly way."""
        async with asyncio.TaskGroup() as tasks:
            election = tasks.create_task(self._election.run())
            while not self._stopping.is_set():
                has_garbage = self.caches.items.free_some() or self.caches.queries.free_some()
                await wait_for_event(self._stopping, 0.001 if has_garbage else HEARTBEAT_S)
            self._election.leave()
            election.cancel()
        with suppress(DynamoError, TimeoutError):
            async with asyncio.timeout(RESIGN_S):
                await self._election.resign()

    def stop(self) -> None:
        self._stopping.set()

    async def accept(self, link: Link) -> None:
        """Serve a link that another node has opened."""
        try:
            await self._election.accept(link)
        finally:
            link.close()

    def status(self) -> DaxStatus:
        """Return the node's status, with only the fields about caches and leadership filled in."""
        state, now_s = self.state, self._now_s()
        has_lease = state.session is not None and now_s < self.caches.lease_until_s
        return DaxStatus(
            cluster_id=state.cluster_id,
            node_id=state.node_id,
            leader_id=state.leader_id,
            epoch=state.epoch,
            is_caching=has_lease and now_s >= state.doubts.all_until_s,
            live_nodes=state.live_nodes,
            items=_status_of(self.caches.items),
            queries=_status_of(self.caches.queries),
            level=LEVEL,
        )

    @asynccontextmanager
    async def reading(self, keys: Sequence[bytes], *, is_counted: bool = True) -> AsyncIterator[Reading]:
        """Yield the cache's hits and misses for `keys`, which must be distinct. Raises no errors of its own.

        When the block ends, the values that the caller has put into `Reading.loaded` are cached.
        """
        found, ticket = await self._look_up(keys)
        reading = Reading(found, [key for key in keys if key not in found])
        for key in keys if is_counted else ():
            cache = self.caches.of(key)
            cache.hits += key in found
            cache.misses += key not in found
        if ticket is None or not reading.missing:
            yield reading
            return
        end = ticket.ending()
        try:
            yield reading
        except BaseException:
            ticket.session.post(end)
            raise
        end.entries.extend(DaxEntry(key=key, value=value) for key, value in reading.loaded.items())
        await ticket.session.call(end, READ_WAIT_S)

    @asynccontextmanager
    async def writing(self, keys: Sequence[bytes]) -> AsyncIterator[Writing]:
        """A context manager around one write to the table, which keeps the caches consistent with that write.

        The block may raise a DynamoError other than a 500 only if the write changed nothing. Entering raises a 503 if
        there is no leader. Leaving raises a 500 if the caches cannot be corrected.
        """
        ticket = await self._begin_write(keys, self._now_s() + WRITE_WAIT_S)
        if ticket is None:
            raise service_unavailable("The DAX cluster has no leader. The request had no effect")
        writing, end = Writing(), ticket.ending()
        try:
            yield writing
        except BaseException as error:
            if not isinstance(error, DynamoError) or error.status == SERVER_ERROR_STATUS:
                end.unknown.extend(keys)
            ticket.session.post(end)
            raise
        written = writing.written
        end.keys.extend(written)
        end.unknown.extend(key for key in keys if key not in written)
        end.entries.extend(DaxEntry(key=key, value=value) for key, value in written.items() if value is not None)
        reply = await ticket.session.call(end, WRITE_WAIT_S)
        # Without the leader's confirmation, a newer leader may have cached an older value in the meantime.
        writing.uncached = list(reply.uncached) if reply.is_confirmed else await self.invalidate(list(written))

    async def invalidate(self, keys: Sequence[bytes]) -> list[bytes]:
        """Remove written keys from all caches, and return the keys that the caller should read into the cache again.

        Raises InternalServerError if no leader confirms the removal in time.
        """
        deadline_s = self._now_s() + WRITE_WAIT_S
        while ticket := await self._begin_write(keys, deadline_s):
            end = ticket.ending()
            end.keys.extend(keys)
            if (reply := await ticket.session.call(end, WRITE_WAIT_S)).is_confirmed:
                return list(reply.uncached)
        raise internal_server_error()

    async def flush(self) -> None:
        """Empty both caches on all nodes. Raises a 503."""
        ticket, _ = await self._begin(DaxRequest.FLUSH, (), self._now_s() + WRITE_WAIT_S)
        if ticket is None:
            raise service_unavailable("The DAX cluster has no leader")

    async def _look_up(self, keys: Sequence[bytes]) -> tuple[dict[bytes, bytes], _Ticket | None]:
        now_s, found = self._now_s(), {}
        if now_s < self.caches.lease_until_s:
            found = {key: value for key in keys if (value := self.caches.of(key).get(key, now_s)) is not None}
            if self.state.session is not None:
                self._reads_wait_until_s = None
        if not (missing := [key for key in keys if key not in found]):
            return found, None
        deadline_s = self._reads_wait_until_s or now_s + READ_WAIT_S
        ticket, reply = await self._begin(DaxRequest.BEGIN_READ, missing, deadline_s)
        if ticket is None:
            self._reads_wait_until_s = deadline_s
        return found | {entry.key: entry.value for entry in reply.entries}, ticket

    async def _begin_write(self, keys: Sequence[bytes], deadline_s: float) -> _Ticket | None:
        return (await self._begin(DaxRequest.BEGIN_WRITE, keys, deadline_s))[0]

    async def _begin(
        self, kind: DaxRequest.Kind, keys: Sequence[bytes], deadline_s: float
    ) -> tuple[_Ticket | None, DaxReply]:
        """Send a request, retrying until a leader confirms it. The ticket is None if the deadline passes first."""
        while (left_s := deadline_s - self._now_s()) > 0:
            if (session := self.state.session) is not None:
                request, reply = DaxRequest(kind=kind, keys=keys), DaxReply()
                try:
                    reply = await session.call(request, left_s)
                finally:
                    ticket = _Ticket(session, request.id)
                    if not reply.is_confirmed:
                        session.post(ticket.ending())
                if reply.is_confirmed:
                    return ticket, reply
            await wait_for_event(self.state.lease_extended, deadline_s - self._now_s())
        return None, DaxReply()


def _status_of(cache: Lru) -> DaxCacheStatus:
    return DaxCacheStatus(
        hits=cache.hits,
        misses=cache.misses,
        entries=len(cache),
        bytes=cache.size_bytes,
        bytes_max=cache.bytes_max,
        evictions=cache.evictions,
        ttl_ms=0 if cache.ttl_s == FOREVER else round(cache.ttl_s * 1000),
    )
