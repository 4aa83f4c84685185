"""A partition's replicated transaction state: its votes, and the idempotency tokens that it stores.

A token is stored in its transaction's first partition. A transaction is closed once no other partition can need this
partition's vote. A committed transaction is therefore closed only after all of its partitions have applied it.

Invariants: applying an entry never fails and is deterministic, so eviction depends only on the log. Only closed
transactions are evicted. An eviction moves `forgotten_time` past the transaction's start time, so that a late request
for that transaction cannot cause a second vote.
"""

from collections import deque
from collections.abc import Iterable
from functools import partial
from typing import Final

from node.machine.lineage import Lineage
from node.storage import keyspace
from node.storage.shared_rows import heads_in, tokens_section
from replication.ports import Family, Store
from topology.base.request_ids import REQUEST_MEMORY_MS
from topology.base.transaction_outcome import TOKEN_MS, start_time_of
from wire import data_pb2, log_pb2
from wire.fields import framed

_OUTBOX: Final = Family.OUTBOX
_VOTE_FIELD: Final[int] = log_pb2.TransactionRow.VOTE_FIELD_NUMBER
WINDOW_MS = REQUEST_MEMORY_MS
# The maximum number of closed transactions kept per partition. Each takes about 150 bytes of memory.
ROWS_MAX = 1 << 15
# Tokens are deleted by time bucket. Only buckets that can still hold a valid token are kept.
BUCKET_MS: Final = TOKEN_MS // 2
_BUCKETS: Final = TOKEN_MS // BUCKET_MS + 1


# One write of a committed transaction, and the message that holds its index effects, if it has any.
CommittedWrite = tuple[log_pb2.Mutation, log_pb2.Mutation | log_pb2.IndexEffects | None]


class UnfinishedTransaction:
    """A transaction that is not closed. It is kept serialized, which takes less time and memory than a message."""

    __slots__ = ("is_applied", "stored")

    def __init__(self, stored: bytes, *, is_applied: bool) -> None:
        # A serialized TransactionRow.
        self.stored = stored
        # True once the transaction is committed and applied here. False while it is an open yes vote.
        self.is_applied = is_applied

    @property
    def vote(self) -> log_pb2.TransactionVote:
        """A decoded copy of the vote, with its current `answer`."""
        return log_pb2.TransactionRow.FromString(self.stored).vote


class TransactionRecords:
    def __init__(self, store: Store, group_id: int, lineage: Lineage) -> None:
        self._store = store
        self._lineage = lineage
        self._group_id = group_id
        # The ids of all transactions that have a row in the store.
        self.known: set[bytes] = set()
        # The transactions that are not closed, by id, in the order of their votes.
        self.unfinished: dict[bytes, UnfinishedTransaction] = {}
        # The ids of the closed transactions, grouped by the hybrid time of the entry that closed them.
        self._closed: deque[tuple[int, list[bytes]]] = deque()
        # The time of the last entry that closed a transaction, and the serialized `closed_at` field for it.
        self._closed_at = 0, b""
        # The buckets that got a token since this state was loaded, and have not been deleted.
        self._buckets: set[int] = set()
        # If a transaction began before this hybrid time, this partition may have voted on it and evicted the row.
        self.forgotten_time = 0

    def load(self, records: Iterable[tuple[bytes, bytes]]) -> None:
        """Load the stored rows from (logical key, value) pairs."""
        closed: dict[int, list[bytes]] = {}
        votes: list[tuple[int, bytes, UnfinishedTransaction]] = []
        for key, value in records:
            if key == keyspace.FORGOTTEN_TRANSACTIONS:
                self.forgotten_time = int.from_bytes(value, "big")
                continue
            transaction_id = key[len(keyspace.TRANSACTIONS) :]
            stored = log_pb2.TransactionRow.FromString(value)
            self.known.add(transaction_id)
            if stored.closed_at:
                closed.setdefault(stored.closed_at, []).append(transaction_id)
            else:
                answer = stored.vote.answer
                votes.append(
                    (
                        answer.time,
                        transaction_id,
                        UnfinishedTransaction(value, is_applied=answer.vote == data_pb2.VOTE_APPLIED),
                    )
                )
        self.unfinished = {transaction_id: row for _, transaction_id, row in sorted(votes, key=lambda vote: vote[:2])}
        self._closed = deque(sorted(closed.items()))

    # ------------------------------------------------------------------ applying entries
    def apply(self, prefix: bytes, mutation: log_pb2.Mutation, hybrid_time: int) -> list[CommittedWrite]:
        """Apply a transaction record. Returns the writes that it commits, for the caller to perform."""
        if mutation.HasField("vote"):
            return self._vote(prefix, mutation.vote, hybrid_time)
        if mutation.HasField("end"):
            return self._end(prefix, mutation.end, hybrid_time)
        for transaction_id in mutation.applied_everywhere[:]:
            row = self.unfinished.get(transaction_id)
            if row is not None and row.is_applied:
                self._close(prefix, transaction_id, row.stored, hybrid_time)
        return []

    def _vote(self, prefix: bytes, vote: log_pb2.TransactionVote, hybrid_time: int) -> list[CommittedWrite]:
        """Record a vote and return the writes that it commits. A second vote (never expected) is ignored."""
        transaction_id, choice = vote.id, vote.answer.vote
        if transaction_id in self.known:
            return []
        self.known.add(transaction_id)
        if choice == data_pb2.VOTE_YES:
            row = self.unfinished[transaction_id] = UnfinishedTransaction(
                framed(_VOTE_FIELD, vote.SerializeToString()), is_applied=False
            )
            self._put(prefix, transaction_id, row.stored)
            return []
        if choice == data_pb2.VOTE_APPLIED:
            self._keep_token(vote, hybrid_time)
        # Strip a copy of the vote, because other parts of the state may still read the entry.
        stored = log_pb2.TransactionRow(vote=vote)
        self._strip(stored.vote)
        self._close(prefix, transaction_id, stored.SerializeToString(), hybrid_time)
        return [(write, write) for write in vote.writes[:]]

    def _end(self, prefix: bytes, end: log_pb2.TransactionEnd, hybrid_time: int) -> list[CommittedWrite]:
        transaction_id, time = end.id, end.time
        row = self.unfinished.get(transaction_id)
        if row is None or row.is_applied:
            return []  # the transaction has already ended
        stored = log_pb2.TransactionRow.FromString(row.stored)
        vote = stored.vote
        answer, writes = vote.answer, vote.writes[:]
        self._strip(vote)
        answer.time = time
        answer.vote = data_pb2.VOTE_APPLIED if time else data_pb2.VOTE_NO
        row.stored = stored.SerializeToString()
        if not time:
            self._close(prefix, transaction_id, row.stored, hybrid_time)
            return []
        row.is_applied = True
        self._keep_token(vote, hybrid_time)
        self._put(prefix, transaction_id, row.stored)
        effects = end.effects[:]
        return [(write, effects[place] if place < len(effects) else None) for place, write in enumerate(writes)]

    @staticmethod
    def _strip(vote: log_pb2.TransactionVote) -> None:
        """Remove the writes and checks from the vote of an ended transaction, which no longer needs them."""
        vote.ClearField("writes")
        vote.ClearField("checks")

    def _close(self, prefix: bytes, transaction_id: bytes, stored: bytes, hybrid_time: int) -> None:
        """Close a transaction. No partition needs its row now, but it is kept for a while to serve retries."""
        self.unfinished.pop(transaction_id, None)
        if self._closed_at[0] != hybrid_time:
            self._closed_at = hybrid_time, log_pb2.TransactionRow(closed_at=hybrid_time).SerializeToString()
        self._put(prefix, transaction_id, stored + self._closed_at[1])
        if not self._closed or self._closed[-1][0] != hybrid_time:
            self._closed.append((hybrid_time, []))
        self._closed[-1][1].append(transaction_id)
        oldest_kept = hybrid_time - (WINDOW_MS << 16)
        if self._closed[0][0] < oldest_kept or len(self.known) - len(self.unfinished) > ROWS_MAX:
            self._forget(prefix, oldest_kept)

    def _put(self, prefix: bytes, transaction_id: bytes, stored: bytes) -> None:
        self._store.put(_OUTBOX, prefix + keyspace.transaction_key(transaction_id), stored)

    def _forget(self, prefix: bytes, oldest_kept: int) -> None:
        """Evict the oldest closed transactions.

        Transactions that one log entry closed are evicted together, because their order is not known after a restart.
        """
        while self._closed and (self._closed[0][0] < oldest_kept or len(self.known) - len(self.unfinished) > ROWS_MAX):
            for transaction_id in self._closed.popleft()[1]:
                self.known.remove(transaction_id)
                self._store.delete(_OUTBOX, prefix + keyspace.transaction_key(transaction_id))
                self.forgotten_time = max(self.forgotten_time, start_time_of(transaction_id) + 1)
        self._store.put(_OUTBOX, prefix + keyspace.FORGOTTEN_TRANSACTIONS, self.forgotten_time.to_bytes(8, "big"))

    # ------------------------------------------------------------------ tokens
    def _keep_token(self, vote: log_pb2.TransactionVote, hybrid_time: int) -> None:
        if not vote.HasField("token") or vote.partitions[0] != self._group_id:
            return
        claim, bucket = vote.token, (hybrid_time >> 16) // BUCKET_MS
        if bucket not in self._buckets:
            self._delete_buckets(max(0, bucket - _BUCKETS + 1))
            self._buckets.add(bucket)
        row = log_pb2.TokenRow(digest=claim.digest, id=vote.id, time=vote.answer.time, partitions=vote.partitions)
        key = self._lineage.rows_prefix + keyspace.token_key(bucket, claim.key)
        self._store.put(_OUTBOX, key, row.SerializeToString())

    def _delete_buckets(self, oldest_kept: int) -> None:
        store, lineage = self._store, self._lineage
        section = tokens_section(lineage.rows_prefix)
        # Add `_buckets` below, because the store does not show buckets that are only in the batch.
        stored = {keyspace.last_number(head) for head in heads_in(partial(store.scan, _OUTBOX), section)}
        for bucket in sorted(stored | self._buckets):
            if bucket < oldest_kept:
                self._buckets.discard(bucket)
                store.delete_range(_OUTBOX, *lineage.stored_range(keyspace.token_key(bucket, b"")))

    # ------------------------------------------------------------------ reading, as of the last write_batch
    def token(self, prefix: bytes, key: bytes, hybrid_time: int) -> log_pb2.TokenRow | None:
        """Return the committed transaction that holds this idempotency token at `hybrid_time`, if any."""
        bucket = (hybrid_time >> 16) // BUCKET_MS
        for one in range(bucket, max(-1, bucket - _BUCKETS), -1):
            stored = self._store.get(_OUTBOX, prefix + keyspace.token_key(one, key))
            if stored is not None:
                row = log_pb2.TokenRow.FromString(stored)
                return row if (hybrid_time - row.time) >> 16 <= TOKEN_MS else None
        return None

    def response(self, prefix: bytes, transaction_id: bytes) -> data_pb2.TransactionAnswer | None:
        """Return this partition's current response for a transaction, or None if it has no record of a vote."""
        if transaction_id not in self.known:
            return None
        row = self.unfinished.get(transaction_id)
        if row is not None:
            return row.vote.answer
        stored = self._store.get(_OUTBOX, prefix + keyspace.transaction_key(transaction_id))
        if stored is None:
            raise KeyError(f"no record of transaction {transaction_id.hex()}")
        return log_pb2.TransactionRow.FromString(stored).vote.answer
