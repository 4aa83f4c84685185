"""The leader's handling of requests from all nodes: it issues tickets, invalidates keys and distributes values.

Invariants: a write begins only after every replica has dropped its keys. The leader keeps its own entries until the
write ends, so that a failed write changes nothing. No replica caches a key that is being written or is in doubt.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from dax.cache.doubts import Doubts
from dax.cache.lru import Caches
from dax.cache.members import Members
from dax.cache.tickets import Ticket, Tickets
from runtime.clock import Clock
from wire.dax_pb2 import DaxEntry, DaxInvalidation, DaxMessage, DaxReply, DaxRequest, DaxUpdate


@dataclass(slots=True, eq=False)
class Requester:
    """The leader's end of one session."""

    reply: Callable[[DaxReply], None]
    tickets: dict[int, Ticket] = field(default_factory=dict)


class Coordinator:
    """Serves the requests of all nodes during one leader epoch."""

    def __init__(self, caches: Caches, doubts: Doubts, members: Members, clock: Clock) -> None:
        self._caches = caches
        self._doubts = doubts
        self._members = members
        self._clock = clock
        self._tickets = Tickets()
        self._flush_sequence = 0

    def serve(self, requester: Requester, request: DaxRequest) -> None:
        """Handle a request. Every request gets exactly one reply."""
        if request.kind == DaxRequest.END:
            self._end(requester, request)
        elif not self._has_lease():
            requester.reply(DaxReply(id=request.id))
        elif request.kind == DaxRequest.BEGIN_READ:
            self._begin_read(requester, request)
        elif request.kind == DaxRequest.BEGIN_WRITE:
            requester.tickets[request.id] = self._issue(request.keys, is_write=True)
            self._invalidate(requester, request.id, DaxInvalidation(keys=request.keys))
        elif request.kind == DaxRequest.FLUSH:
            self._tickets.flush()
            self._caches.clear()
            self._invalidate(requester, request.id, DaxInvalidation(is_flush=True))
            self._flush_sequence = self._members.sequence
        else:
            requester.reply(DaxReply(id=request.id))

    def abandon(self, requester: Requester) -> None:
        """End the tickets of a lost session. The outcome of its writes is unknown."""
        for ticket in requester.tickets.values():
            self._tickets.close(ticket)
            if ticket.is_write:
                self._doubt(list(ticket.writes_begun))
        requester.tickets.clear()

    def unsettled_keys(self) -> list[bytes]:
        """The keys that a write may still change."""
        return [*self._tickets.keys_being_written(), *self._doubts.listed(self._clock.monotonic())]

    def missed_since(self, sequence: int) -> DaxInvalidation:
        """Return one invalidation that covers all invalidations after `sequence`, for a replica that joins.

        The unsettled keys are enough, because each write stays unsettled until its invalidation is acknowledged.
        """
        self._members.sequence += 1
        is_flush = sequence < self._flush_sequence
        return DaxInvalidation(sequence=self._members.sequence, keys=self.unsettled_keys(), is_flush=is_flush)

    def _has_lease(self) -> bool:
        return self._clock.monotonic() < self._caches.lease_until_s

    def _invalidate(self, requester: Requester, request_id: int, invalidation: DaxInvalidation) -> None:
        def reply() -> None:
            requester.reply(DaxReply(id=request_id, is_confirmed=self._has_lease()))

        self._members.invalidate(invalidation, reply)

    def _begin_read(self, requester: Requester, request: DaxRequest) -> None:
        entries = self._entries_of(request.keys)
        found = {entry.key for entry in entries}
        if missing := [key for key in request.keys if key not in found]:
            requester.tickets[request.id] = self._issue(missing, is_write=False)
        requester.reply(DaxReply(id=request.id, is_confirmed=True, entries=entries))

    def _issue(self, keys: Sequence[bytes], *, is_write: bool) -> Ticket:
        now_s = self._clock.monotonic()
        doubted = {key for key in keys if self._doubts.has(key, now_s)}
        return self._tickets.issue(keys, is_write=is_write, doubted=doubted)

    def _entries_of(self, keys: Iterable[bytes]) -> list[DaxEntry]:
        now_s, entries = self._clock.monotonic(), []
        for key in keys:
            cache = self._caches.of(key)
            if (value := cache.get(key, now_s)) is not None:
                age_s, is_being_written = now_s - cache.stored_at_s(key), self._tickets.is_being_written(key)
                entries.append(DaxEntry(key=key, value=value, age_s=age_s, is_being_written=is_being_written))
        return entries

    def _not_in_doubt(self, keys: Iterable[bytes]) -> list[bytes]:
        now_s = self._clock.monotonic()
        return [key for key in keys if not self._doubts.has(key, now_s)]

    def _doubt(self, keys: Iterable[bytes]) -> None:
        self._doubts.add(keys, self._clock.monotonic())
        for key in keys:
            self._caches.of(key).drop(key)

    def _end(self, requester: Requester, request: DaxRequest) -> None:
        ticket = requester.tickets.pop(request.ticket, None)
        if ticket is None:
            requester.reply(DaxReply(id=request.id))
            return
        now_s, clean = self._clock.monotonic(), self._tickets.close(ticket)
        self._doubt(request.unknown)
        for key in request.keys:
            self._caches.of(key).drop(key)
        clean = set(self._not_in_doubt(clean))
        stored = []
        for entry in request.entries:
            cache = self._caches.of(entry.key)
            # If several nodes missed on the key concurrently, keep the first value.
            if entry.key in clean and cache.get(entry.key, now_s) is None:
                cache.put(entry.key, entry.value, now_s)
                stored.append(entry)
        settled = self._settled(ticket) if ticket.is_write else []
        changed, stored_keys = set(request.keys), {entry.key for entry in stored}
        unchanged = self._entries_of(key for key in settled if key not in changed)
        self._update_replicas([*stored, *unchanged], settled)
        uncached = [key for key in settled if key in changed and key not in stored_keys]
        requester.reply(DaxReply(id=request.id, is_confirmed=self._has_lease(), uncached=uncached))

    def _settled(self, ticket: Ticket) -> list[bytes]:
        return self._not_in_doubt(key for key in ticket.writes_begun if not self._tickets.is_being_written(key))

    def _update_replicas(self, entries: list[DaxEntry], settled: list[bytes]) -> None:
        """Send new values and settled keys to the replicas. A congested replica fetches the values later instead."""
        if not (links := self._members.links()) or not (entries or settled):
            return
        message = DaxMessage(update=DaxUpdate(entries=entries, settled=settled))
        for link in links:
            link.send(DaxMessage(update=DaxUpdate(settled=settled)) if link.is_congested else message)
