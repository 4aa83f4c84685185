"""A leader's open transactions: their votes, their locks and their ends (commit or abort).

Invariants: a partition votes once on a transaction, in its log. A yes vote locks its items as soon as it is evaluated,
but its response waits until the vote's entry is committed. An end is rejected only if it needs the catalog and the node
has no catalog yet. Index changes are computed at commit, because the indexes may have changed since the vote.
"""

from typing import Final

from node.base.transaction_statistics import EndedTransaction, TransactionStatistics
from node.evaluation.writes import OK, Decision
from node.leader.locks import Locks
from node.leader.pending import PendingValues
from node.leader.proposals import Proposal
from node.machine.state import PartitionState
from node.sessions.router import RouterSession
from node.storage import keyspace
from topology.base.transaction_outcome import start_time_of
from wire import data_pb2, log_pb2

# Limits per partition. Further transactions are rejected as OVERLOADED until others have ended.
OPEN_MAX: Final = 8192
OPEN_BYTES_MAX: Final = 64 * 1024 * 1024
_END_BYTES: Final = 32


class OpenVote:
    """A yes vote that awaits its commit or abort. It holds copies of the vote's fields, as protobuf access is slow."""

    __slots__ = ("is_first", "items", "keys", "size", "time", "token")

    def __init__(
        self, keys: list[bytes], items: list[bytes | None], time: int, token: tuple[bytes, bytes] | None, is_first: bool
    ) -> None:
        # The logical keys of all locked items, starting with those that are written.
        self.keys = keys
        # The new record for each write, or None for a delete.
        self.items = items
        self.time = time
        # The key and digest of the transaction's idempotency token, if this partition stores it.
        self.token = token
        # Whether this is the transaction's first partition.
        self.is_first = is_first
        self.size = 0


def _inherited(vote: log_pb2.TransactionVote, partition: int) -> OpenVote:
    """Rebuild the OpenVote for a yes vote that an earlier leader logged."""
    keys = [keyspace.item_key(write.table_id, write.key) for write in vote.writes]
    keys += [keyspace.item_key(check.table_id, check.key) for check in vote.checks]
    items = [None if write.deleted else write.item for write in vote.writes]
    is_first = vote.partitions[0] == partition
    token = (vote.token.key, vote.token.digest) if is_first and vote.HasField("token") else None
    return OpenVote(keys, items, vote.answer.time, token, is_first)


class Transactions:
    __slots__ = ("_claims", "_open_bytes", "_pending", "_state", "closed_from", "locks", "open", "opened", "statistics")

    def __init__(self, state: PartitionState, pending: PendingValues, statistics: TransactionStatistics) -> None:
        self._state = state
        self._pending = pending
        self.statistics = statistics
        self.locks = Locks()
        # The yes votes that await their commit or abort, by transaction id.
        self.open: dict[bytes, OpenVote] = {}
        self._open_bytes = 0
        # The request digest by idempotency token key, for the open transactions whose token this partition stores.
        self._claims: dict[bytes, bytes] = {}
        # The ids of newly opened transactions, until node.leader.abandoned_transactions takes them.
        self.opened: list[bytes] = []
        # While a split is waiting, its first hash. New multi-partition transactions may lock nothing at or above it.
        self.closed_from = b""
        for transaction_id, row in state.transactions.unfinished.items():
            if not row.is_applied:
                self._open(transaction_id, _inherited(row.vote, state.group_id), len(row.stored))

    @property
    def has_room(self) -> bool:
        return len(self.open) < OPEN_MAX and self._open_bytes < OPEN_BYTES_MAX

    def open_from(self, first_hash: bytes) -> list[bytes]:
        """Return the ids of the open transactions that have an item or a token at or above `first_hash`."""
        return [
            transaction_id
            for transaction_id, opened in self.open.items()
            if (opened.token is not None and opened.token[0] >= first_hash)
            or any(keyspace.without_table(key) >= first_hash for key in opened.keys)
        ]

    def response(self, transaction_id: bytes) -> bytes | None:
        """Return this partition's serialized vote, even if still in flight. None if there is none or it was evicted."""
        pending = self._pending.in_flight.get(keyspace.transaction_key(transaction_id))
        if pending is not None:
            return pending[0]
        answer = self._state.transaction_response(transaction_id)
        return answer.SerializeToString() if answer is not None else None

    def is_forgotten(self, transaction_id: bytes) -> bool:
        """Whether the transaction is so old that this partition may have voted on it and deleted the record."""
        return start_time_of(transaction_id) < self._state.transactions.forgotten_time

    def token_rejection(self, request: data_pb2.Transaction, hybrid_time: int) -> data_pb2.TransactionAnswer | None:
        """Return a vote of "no" if another transaction has used the request's idempotency token, and otherwise None.

        Only the transaction's first partition stores the token, so the other partitions always return None.
        """
        if not request.HasField("token") or request.partitions[0] != self._state.group_id:
            return None
        claim = request.token
        answer = data_pb2.TransactionAnswer(vote=data_pb2.VOTE_NO)
        in_flight = self._pending.in_flight.get(keyspace.token_key(0, claim.key))
        digest = self._claims.get(claim.key) or (in_flight[0] if in_flight is not None else None)
        if digest:
            is_same = digest == claim.digest
            answer.token = data_pb2.TOKEN_IN_PROGRESS if is_same else data_pb2.TOKEN_MISMATCH
            return answer
        row = self._state.token(claim.key, hybrid_time)
        if row is None:
            return None
        if row.digest != claim.digest:
            answer.token = data_pb2.TOKEN_MISMATCH
            return answer
        answer.token = data_pb2.TOKEN_DONE
        answer.done_id, answer.done_time = row.id, row.time
        answer.done_partitions.extend(row.partitions)
        return answer

    # ------------------------------------------------------------------ adding records to the log entry
    def add_vote(
        self,
        proposal: Proposal,
        session: RouterSession,
        operation: data_pb2.Operation,
        vote: log_pb2.TransactionVote,
        yes: OpenVote | None = None,
    ) -> None:
        """Add a vote to the entry, with a response that is sent after the commit. `yes` is None for a no vote."""
        transaction_id, answer, size = vote.id, vote.answer, vote.ByteSize()
        choice, encoded = answer.vote, answer.SerializeToString()
        self.statistics.votes[choice] += 1
        proposal.add_record(size, session, operation.id, Decision(OK, returned=encoded)).vote.CopyFrom(vote)
        self._add_pending(proposal, keyspace.transaction_key(transaction_id), encoded)
        if yes is None:
            return
        if choice == data_pb2.VOTE_YES:
            self._open(transaction_id, yes, size)
        elif yes.token is not None:
            self._add_pending_token(proposal, yes.token)

    def _open(self, transaction_id: bytes, opened: OpenVote, size: int) -> None:
        self.open[transaction_id] = opened
        opened.size = size
        self._open_bytes += size
        self.opened.append(transaction_id)
        self.locks.hold(opened.keys, transaction_id)
        if opened.token is not None:
            self._claims[opened.token[0]] = opened.token[1]

    def add_end(
        self, proposal: Proposal, session: RouterSession, operation_id: int, transaction_id: bytes, time: int
    ) -> log_pb2.TransactionEnd:
        """Add a transaction's commit or abort to the entry, and release its locks. The caller adds index effects."""
        opened = self.open.pop(transaction_id)
        self._open_bytes -= opened.size
        end = proposal.add_record(_END_BYTES, session, operation_id, None).end
        end.id, end.time = transaction_id, time
        self.locks.release(opened.keys)
        if opened.token is not None:
            del self._claims[opened.token[0]]
            if time:
                self._add_pending_token(proposal, opened.token)
        locked_ms = max(0, proposal.hybrid_time - opened.time) >> 16
        table_ids = keyspace.table_ids_of(opened.keys)
        self.statistics.note_end(EndedTransaction(transaction_id, self._state.group_id, time, locked_ms, table_ids))
        return end

    def _add_pending_token(self, proposal: Proposal, token: tuple[bytes, bytes]) -> None:
        """Keep a token among the pending values, because the store lacks it until the entry is applied."""
        self._add_pending(proposal, keyspace.token_key(0, token[0]), token[1])

    def _add_pending(self, proposal: Proposal, key: bytes, value: bytes) -> None:
        proposal.keys.append(key)
        self._pending.in_flight[key] = (value, proposal)
