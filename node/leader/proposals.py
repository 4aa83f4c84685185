"""Log entries on their way from a leader: what each holds, and who waits for it.

Filled by node.leader.handlers, owned by node.leader.leadership. Invariant: the writers are in the order of the entry's
mutations; everybody who waits is answered once, when the entry has ended.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from itertools import repeat

from node.evaluate import OK, Decision
from node.leader.admission import WriteQueue
from node.machine.entries import LOG_ENTRY_VERSION, TRANSACTION_ENTRY_VERSION, SkippedMutations
from node.sessions import RouterSession
from node.storage import keyspace
from replication.outcomes import ProposalOutcome
from replication.raft.replica import RaftReplica
from wire import data_pb2, log_pb2

# Called with whether the entry was committed.
EntryCallback = Callable[[bool], None]


class Proposal:
    """One log entry under way."""

    __slots__ = (
        "_indexed_count",
        "_positions",
        "_sealed",
        "catalog_waiters",
        "ended",
        "entry",
        "held_bytes",
        "holds_own",
        "hybrid_time",
        "index",
        "is_large",
        "joined",
        "keys",
        "mutations",
        "proposed_at",
        "readers",
        "size",
        "writers",
    )
    __deletable__ = ("entry", "mutations")

    def __init__(self, hybrid_time: int) -> None:
        self.entry = log_pb2.LogEntry(version=LOG_ENTRY_VERSION, hybrid_time=hybrid_time)
        self.mutations = self.entry.mutations
        self.hybrid_time = hybrid_time
        self.index = 0
        self.proposed_at = 0.0
        # Of large writes, which wait for others of their kind (node.leader.admission).
        self.is_large = False
        self.size = 0
        # What it is charged with: what arrived, from the append on at least what is in the log.
        self.held_bytes = 0
        self.keys: list[bytes] = []
        # Writes that this entry holds; a None decision is a plain OK.
        self.writers: list[tuple[RouterSession, int, Decision | None]] = []
        # Repeats of them: the place of the writer, and where its answer goes too.
        self.joined: list[tuple[int, RouterSession, int]] = []
        # Answers that store nothing but saw state that this entry's commit proves.
        self.readers: list[tuple[RouterSession, int, Decision]] = []
        self.catalog_waiters: list[tuple[RouterSession, int]] = []
        # What this node itself wants to know of its entries: whether they are committed.
        self.ended: list[EntryCallback] = []
        self.holds_own = False
        # Request id -> place, as far as somebody asked.
        self._positions: dict[bytes, int] = {}
        self._indexed_count = 0
        # The entry as it is in the log, until somebody asks for a place. None: it is still being filled.
        self._sealed: bytes | None = None

    @property
    def is_empty(self) -> bool:
        """Whether there is nothing to propose."""
        return not (self.writers or self.catalog_waiters or self.holds_own)

    @property
    def operations(self) -> int:
        """How many operations of routers wait for it."""
        return len(self.writers) + len(self.joined) + len(self.readers) + len(self.catalog_waiters)

    def add_rows(
        self, session: RouterSession, operation: data_pb2.Operation, decision: Decision | None = None
    ) -> Iterator[tuple[bytes, tuple[bytes, Proposal]]]:
        """Add plain puts and deletes, which depend on no item; returns what each logical key has then, for the overlay.

        All are one mutation, for they have one request id and one writer.
        """
        rows = data_pb2.Rows.FromString(operation.item)
        self.mutations.add(table_id=operation.table_id, request_id=operation.request_id, rows=rows)
        self.writers.append((session, operation.id, decision))
        self.size += len(operation.item)
        table = keyspace.item_key(operation.table_id, b"")
        keys = [table + key for key in rows.keys]
        self.keys += keys
        return zip(keys, zip(rows.items, repeat(self), strict=False), strict=False)

    def add_unchanged_write(self, operation: data_pb2.Operation, item: bytes | None, decision: Decision) -> None:
        """Add a write that leaves `item` as it is, for its request id and its answer to be remembered."""
        self.mutations.add(
            table_id=operation.table_id,
            key=operation.key,
            item=item or b"",
            deleted=item is None,
            is_verdict=True,
            request_id=operation.request_id,
        )
        decision.fill(self.entry.answers.add(place=len(self.writers)).answer)
        self.size += len(operation.key) + len(item or b"") + len(decision.returned)

    def add_record(
        self, size: int, session: RouterSession, operation_id: int, decision: Decision | None
    ) -> log_pb2.Mutation:
        """Add a record of a transaction, which the caller fills with `size` bytes."""
        self.entry.version = max(self.entry.version, TRANSACTION_ENTRY_VERSION)
        self.size += size
        self.writers.append((session, operation_id, decision))
        return self.mutations.add()

    def seal(self) -> bytes:
        """The entry for the log. Nothing can be added from now on."""
        entry = self.entry
        entry.is_plain = not (self.holds_own or entry.answers)
        payload = self._sealed = entry.SerializeToString()
        # The next partition of this turn gets its memory, which is in the processor's cache.
        del self.entry, self.mutations
        return payload

    def position_of(self, request_id: bytes) -> int | None:
        """The place of the mutation with this request id; None: it is not in this entry."""
        if self._sealed is None:
            self._index_positions(self.entry)
        elif self._sealed:
            self._index_positions(log_pb2.LogEntry.FromString(self._sealed))
            self._sealed = b""
        return self._positions.get(request_id)

    def _index_positions(self, entry: log_pb2.LogEntry) -> None:
        mutations = entry.mutations
        # Each is looked at once for all repeats: after a lost stream there may be thousands.
        for place in range(self._indexed_count, len(mutations)):
            self._positions[mutations[place].request_id] = place
        self._indexed_count = len(mutations)

    def respond_committed(self, result: object) -> None:
        """Tell everybody; `result` is what apply returned."""
        for place, (session, operation_id, decision) in enumerate(self.writers):
            if decision is None and result is None:
                session.respond(operation_id, OK)
            else:
                self._respond_to_writer(place, session, operation_id, result)
        for place, session, operation_id in self.joined:
            self._respond_to_writer(place, session, operation_id, result)
        for session, operation_id, decision in self.readers:
            session.respond_to_write(operation_id, decision)
        if self.catalog_waiters:
            assert isinstance(result, list)
            # The daemons' commands come first in the entry, then those of waiting routers, in order.
            answers = result[len(result) - len(self.catalog_waiters) :]
            for (session, operation_id), answer in zip(self.catalog_waiters, answers, strict=True):
                session.respond(operation_id, OK, answer.SerializeToString())

    def _respond_to_writer(self, place: int, session: RouterSession, operation_id: int, result: object) -> None:
        decision = self.writers[place][2]
        if isinstance(result, SkippedMutations) and place in result.gone:
            session.respond(operation_id, data_pb2.TABLE_GONE)
        elif isinstance(result, SkippedMutations) and place in result.repeated:
            # Asked again, it is answered as it was the first time.
            session.refuse(operation_id, data_pb2.UNKNOWN)
        elif decision is None:
            session.respond(operation_id, OK)
        else:
            session.respond_to_write(operation_id, decision)

    def respond_not_committed(self, leader: str | None) -> None:
        """Tell everybody that it is not known whether the entry will be, and that what it only proved is refused."""
        for session, operation_id, _ in self.writers:
            session.refuse(operation_id, data_pb2.UNKNOWN)
        for _, session, operation_id in self.joined:
            session.refuse(operation_id, data_pb2.UNKNOWN)
        for session, operation_id in self.catalog_waiters:
            session.refuse(operation_id, data_pb2.UNKNOWN)
        for session, operation_id, _ in self.readers:
            session.refuse(operation_id, data_pb2.NOT_LEADER, leader)


class Proposals:
    """The entries of one leadership that are appended and have not ended, oldest first."""

    __slots__ = ("_group", "_on_ended", "_respond_when_indexed", "_writes", "in_flight")

    def __init__(
        self,
        group: RaftReplica,
        writes: WriteQueue,
        on_ended: Callable[[Proposal], None],
        respond_when_indexed: Callable[[int, Callable[[], None]], None],
    ) -> None:
        """`on_ended` is called for each entry before anybody is answered.

        `respond_when_indexed` gets the index of a committed entry and what answers it, and calls that now or later.
        """
        self._group = group
        self._writes = writes
        self._on_ended = on_ended
        self._respond_when_indexed = respond_when_indexed
        self.in_flight: deque[Proposal] = deque()

    def append(self, proposal: Proposal, now: float) -> None:
        """Append an entry to the log."""
        index = self._group.propose(proposal.seal(), lambda outcome, result: self._ended(proposal, outcome, result))
        # The turn began with a leadership and nothing since can have ended it: receive() does not run inside a turn.
        assert index is not None
        proposal.index, proposal.proposed_at = index, now
        self._writes.entries_total += 1
        # Small updates of large items and writes to many indexes put far more into the log than what arrived.
        more = max(0, proposal.size - proposal.held_bytes)
        proposal.held_bytes += more
        self._writes.proposed(proposal.size, more, is_large=proposal.is_large)
        self.in_flight.append(proposal)

    def _ended(self, proposal: Proposal, outcome: ProposalOutcome, result: object) -> None:
        in_flight, writes = self.in_flight, self._writes
        if in_flight and in_flight[0] is proposal:
            in_flight.popleft()
        else:
            in_flight.remove(proposal)
        self._on_ended(proposal)
        writes.operations -= proposal.operations
        writes.proposed(-proposal.size, -proposal.held_bytes, is_large=proposal.is_large)
        writes.is_slow = False
        for ended in proposal.ended:
            ended(outcome is ProposalOutcome.COMMITTED)
        if outcome is ProposalOutcome.COMMITTED:
            self._respond_when_indexed(proposal.index, lambda: proposal.respond_committed(result))
        else:
            proposal.respond_not_committed(self._group.leader_id)

    def confirm(self, readers: list[tuple[RouterSession, int, Decision]]) -> None:
        """Answer decisions that store nothing: leadership must be proven and what they saw must be committed."""
        group, in_flight, writes = self._group, self.in_flight, self._writes
        # Of the last write that they may have seen. The log may end with entries about its members, and those are
        # no proposals of this partition.
        needed_index = in_flight[-1].index if in_flight else 0

        def confirmed(index: int | None) -> None:
            if index is None:
                writes.operations -= len(readers)
                for session, operation_id, _ in readers:
                    session.refuse(operation_id, data_pb2.NOT_LEADER, group.leader_id)
            elif group.applied_index < needed_index and in_flight:
                # They saw a write that is still under way: they are true only if it commits.
                waiting = next(proposal for proposal in in_flight if proposal.index >= needed_index)
                waiting.readers += readers
            else:
                writes.operations -= len(readers)
                for session, operation_id, decision in readers:
                    session.respond_to_write(operation_id, decision)

        group.read_barrier(confirmed)
