"""The log entries that a leader has in flight, and the requests that wait for each of them.

An entry has ended once it is applied or this leader has given up on it. Invariants: `Proposal.writers[i]` belongs to
the entry's mutation `i`. Every waiting request gets exactly one response, after its entry has ended.
"""

from collections import deque
from collections.abc import Callable, Iterator
from itertools import repeat

from node.evaluation.writes import OK, Decision
from node.leader.admission import WriteQueue
from node.machine.entries import LOG_ENTRY_VERSION, TRANSACTION_ENTRY_VERSION, SkippedMutations
from node.sessions.router import RouterSession
from node.storage import keyspace
from replication.outcomes import ProposalOutcome
from replication.raft.replica import RaftReplica
from wire import data_pb2, log_pb2

# Called with True if the entry was committed, and with False if it was not or its outcome is unknown.
EntryCallback = Callable[[bool], None]


class Proposal:
    """One log entry that is being built or is in flight, with the requests that wait for it."""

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
        # Whether the entry counts against the limits for large writes (node.leader.admission).
        self.is_large = False
        self.size = 0
        # Bytes charged to the write queue: the size of the requests, raised to `size` when the entry is appended.
        self.held_bytes = 0
        self.keys: list[bytes] = []
        # Session, operation id and decision for each mutation. A decision of None means a plain OK.
        self.writers: list[tuple[RouterSession, int, Decision | None]] = []
        # Retries that wait for a write in this entry: its position in `writers`, the session and the operation id.
        self.joined: list[tuple[int, RouterSession, int]] = []
        # Read-only responses. Committing this entry confirms the state from which they were computed.
        self.readers: list[tuple[RouterSession, int, Decision]] = []
        self.catalog_waiters: list[tuple[RouterSession, int]] = []
        # Callbacks for the parts of the entry that originate on this node.
        self.ended: list[EntryCallback] = []
        self.holds_own = False
        # Mutation positions by request id, built on demand.
        self._positions: dict[bytes, int] = {}
        self._indexed_count = 0
        # None while the entry is being built, its bytes after `seal`, and empty once `position_of` has parsed them.
        self._sealed: bytes | None = None

    @property
    def is_empty(self) -> bool:
        return not (self.writers or self.catalog_waiters or self.holds_own)

    @property
    def operations(self) -> int:
        """The number of requests that wait for this entry."""
        return len(self.writers) + len(self.joined) + len(self.readers) + len(self.catalog_waiters)

    def add_rows(
        self, session: RouterSession, operation: data_pb2.Operation, decision: Decision | None = None
    ) -> Iterator[tuple[bytes, tuple[bytes, Proposal]]]:
        """Add unconditional puts and deletes, and return (logical key, pending value) pairs for them.

        The rows form one mutation, because they share one request id and one response.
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
        """Add a mutation that leaves `item` unchanged, so that the request id and the response are stored."""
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
        """Add an empty mutation for a transaction record of `size` bytes, and return it for the caller to fill in."""
        self.entry.version = max(self.entry.version, TRANSACTION_ENTRY_VERSION)
        self.size += size
        self.writers.append((session, operation_id, decision))
        return self.mutations.add()

    def seal(self) -> bytes:
        """Serialize the entry for the log. Nothing can be added afterwards."""
        entry = self.entry
        entry.is_plain = not (self.holds_own or entry.answers)
        payload = self._sealed = entry.SerializeToString()
        # Free the message now, so that the next partition in this turn reuses memory that is still in the CPU cache.
        del self.entry, self.mutations
        return payload

    def position_of(self, request_id: bytes) -> int | None:
        """Return the position of the mutation with this request id, or None if it is not in this entry."""
        if self._sealed is None:
            self._index_positions(self.entry)
        elif self._sealed:
            self._index_positions(log_pb2.LogEntry.FromString(self._sealed))
            self._sealed = b""
        return self._positions.get(request_id)

    def _index_positions(self, entry: log_pb2.LogEntry) -> None:
        mutations = entry.mutations
        # Index each mutation only once, because a broken stream can cause thousands of retries.
        for place in range(self._indexed_count, len(mutations)):
            self._positions[mutations[place].request_id] = place
        self._indexed_count = len(mutations)

    def respond_committed(self, result: object) -> None:
        """Respond to all requests that wait for this entry. `result` is the return value of applying it."""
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
            # Background tasks' commands come first in the entry, so the last results belong to the routers' commands.
            answers = result[len(result) - len(self.catalog_waiters) :]
            for (session, operation_id), answer in zip(self.catalog_waiters, answers, strict=True):
                session.respond(operation_id, OK, answer.SerializeToString())

    def _respond_to_writer(self, place: int, session: RouterSession, operation_id: int, result: object) -> None:
        decision = self.writers[place][2]
        if isinstance(result, SkippedMutations) and place in result.gone:
            session.respond(operation_id, data_pb2.TABLE_GONE)
        elif isinstance(result, SkippedMutations) and place in result.repeated:
            # The state machine skipped this duplicate. The router's next retry gets the original's stored response.
            session.refuse(operation_id, data_pb2.UNKNOWN)
        elif decision is None:
            session.respond(operation_id, OK)
        else:
            session.respond_to_write(operation_id, decision)

    def respond_not_committed(self, leader: str | None) -> None:
        """Respond UNKNOWN to the writes, which may still commit, and NOT_LEADER to the read-only requests."""
        for session, operation_id, _ in self.writers:
            session.refuse(operation_id, data_pb2.UNKNOWN)
        for _, session, operation_id in self.joined:
            session.refuse(operation_id, data_pb2.UNKNOWN)
        for session, operation_id in self.catalog_waiters:
            session.refuse(operation_id, data_pb2.UNKNOWN)
        for session, operation_id, _ in self.readers:
            session.refuse(operation_id, data_pb2.NOT_LEADER, leader)


class Proposals:
    """The entries that a leader has appended in its term and that have not ended yet, oldest first."""

    __slots__ = ("_group", "_on_ended", "_respond_when_indexed", "_writes", "in_flight")

    def __init__(
        self,
        group: RaftReplica,
        writes: WriteQueue,
        on_ended: Callable[[Proposal], None],
        respond_when_indexed: Callable[[int, Callable[[], None]], None],
    ) -> None:
        """`on_ended` is called for each entry before any of its responses are sent.

        `respond_when_indexed` receives the index of a committed entry and a callback to respond, now or later.
        """
        self._group = group
        self._writes = writes
        self._on_ended = on_ended
        self._respond_when_indexed = respond_when_indexed
        self.in_flight: deque[Proposal] = deque()

    def append(self, proposal: Proposal, now: float) -> None:
        index = self._group.propose(proposal.seal(), lambda outcome, result: self._ended(proposal, outcome, result))
        # This replica was the leader when the turn began, and still is, because a turn receives no Raft messages.
        assert index is not None
        proposal.index, proposal.proposed_at = index, now
        self._writes.entries_total += 1
        # Small updates of large items, and writes to many indexes, are far larger in the log than their requests.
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
        """Respond to `readers` once leadership is confirmed and every write that they may have seen is committed."""
        group, in_flight, writes = self._group, self.in_flight, self._writes
        # The index of the last write that the readers may have seen. The log's last index is unsuitable, because the
        # log may end with membership entries, which have no Proposal to wait for.
        needed_index = in_flight[-1].index if in_flight else 0

        def confirmed(index: int | None) -> None:
            if index is None:
                writes.operations -= len(readers)
                for session, operation_id, _ in readers:
                    session.refuse(operation_id, data_pb2.NOT_LEADER, group.leader_id)
            elif group.applied_index < needed_index and in_flight:
                # The readers may have seen a write that is still in flight, so their responses wait for its commit.
                waiting = next(proposal for proposal in in_flight if proposal.index >= needed_index)
                waiting.readers += readers
            else:
                writes.operations -= len(readers)
                for session, operation_id, decision in readers:
                    session.respond_to_write(operation_id, decision)

        group.read_barrier(confirmed)
