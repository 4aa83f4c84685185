"""Read transactions: a consistent snapshot of items in several partitions, without locks or writes.

The first round reads the items and has each partition watch them. The second round checks whether any has changed. If
none has, all the values were current at every moment between the rounds. If one node leads all the partitions, a single
round on that node is tried first (node.hosting.colocated_reads).
"""

from collections.abc import Callable, Sequence

from router import limits
from router.routing.pending import Failure, Pending
from router.transactions.outcome import Ending, TransactionOutcome
from router.transactions.parts import Locate, partitions_of, parts_of, regroup, serialized
from router.transactions.writing import Ended, TransactionPort
from topology.base.transaction_outcome import new_id
from wire import data_pb2


class _Read(Pending):
    """The first round of a read transaction in one partition, which reads the items and watches them for changes."""

    __slots__ = ("transaction",)

    transaction: _ReadTransaction

    def complete(self, result: data_pb2.Result) -> None:
        self.transaction.handle_read(self.key, self.partition, data_pb2.TransactionAnswer.FromString(result.item))

    def give_up(self, failure: Failure) -> None:
        self.transaction.failed(self.key, failure)


class _Validate(Pending):
    """Round two: checks that the watched items in one partition are unchanged."""

    __slots__ = ("transaction",)

    transaction: _ReadTransaction

    def complete(self, result: data_pb2.Result) -> None:
        self.transaction.handle_validation(self.key, self.partition, is_unchanged=result.status == data_pb2.OK)

    def give_up(self, failure: Failure) -> None:
        self.transaction.failed(self.key, failure)


class _Colocated(Pending):
    """Reads all items in one round, on the node that leads all their partitions. Falls back to two rounds."""

    __slots__ = ("actions", "ended", "reader")

    reader: TransactionReader
    actions: Sequence[data_pb2.Operation]
    ended: Ended

    def complete(self, result: data_pb2.Result) -> None:
        if result.status == data_pb2.OK:
            found = data_pb2.TransactionAnswer.FromString(result.item).actions[:]
            self.ended(TransactionOutcome(Ending.COMMITTED, dict(enumerate(found))))
        else:
            _ReadTransaction(self.reader, self.actions, self.ended, self.deadline_s).begin()

    def give_up(self, failure: Failure) -> None:
        self.ended(TransactionOutcome(Ending.FAILED, {}, failure))


class TransactionReader:
    def __init__(
        self,
        port: TransactionPort,
        random_bytes: Callable[[int], bytes],
        locate: Locate,
        have_one_leader: Callable[[list[int]], bool] = lambda _: False,
    ) -> None:
        self.port = port
        self.locate = locate
        self._have_one_leader = have_one_leader
        self._random_bytes = random_bytes

    def read(self, actions: Sequence[data_pb2.Operation], ended: Ended) -> None:
        """Read all items as of a single point in time. `ended` is called once, possibly before this returns.

        Each action must be a GET_STRONG with its partition and key, and with its position as `id`.
        """
        partitions = [action.partition for action in actions]
        if not self._have_one_leader(partitions):
            _ReadTransaction(self, actions, ended, self.port.new_deadline_s()).begin()
            return
        pending = _Colocated(data_pb2.READ_COLOCATED, partitions[0])
        pending.item = serialized(actions)
        pending.reader, pending.actions, pending.ended = self, actions, ended
        self.port.submit(pending)

    def new_id(self) -> bytes:
        return new_id(self.port.cluster_time, self._random_bytes(8))


class _ReadTransaction:
    """One two-round read transaction, including its retries."""

    __slots__ = (
        "_actions",
        "_conflicts",
        "_deadline_s",
        "_ended",
        "_id",
        "_is_over",
        "_partitions",
        "_reader",
        "_results",
        "_waiting",
        "_watch_times",
    )

    def __init__(
        self, reader: TransactionReader, actions: Sequence[data_pb2.Operation], ended: Ended, deadline_s: float
    ) -> None:
        self._reader = reader
        self._actions = actions
        self._ended = ended
        self._partitions = partitions_of(actions)
        self._deadline_s = deadline_s
        self._id = b""
        self._results: dict[int, data_pb2.Result] = {}
        # Partition -> the hybrid time at which it started to watch the items.
        self._watch_times: dict[int, int] = {}
        self._waiting: set[int] = set()
        self._conflicts = 0
        self._is_over = False

    def begin(self) -> None:
        """Start or restart the first round, under a new ID."""
        self._id = self._reader.new_id()
        self._results = {}
        self._waiting = set(self._partitions)
        for partition, item in parts_of(self._id, self._partitions, self._actions).items():
            read = _Read(data_pb2.READ_TOGETHER, partition, 0, self._id)
            read.item = item
            self._submit(read)

    def _submit(self, pending: _Read | _Validate) -> None:
        pending.deadline_s = self._deadline_s
        pending.transaction = self
        self._reader.port.submit(pending)

    def handle_read(self, read_id: bytes, partition: int, response: data_pb2.TransactionAnswer) -> None:
        """Handle a partition's first-round response. After the last one, finish, retry or start the second round."""
        if self._is_over or read_id != self._id:
            return
        self._results.update({result.id: result for result in response.actions[:]})
        self._watch_times[partition] = response.time
        self._waiting.discard(partition)
        if self._waiting:
            return
        if any(result.status != data_pb2.OK for result in self._results.values()):
            self._try_again()
        elif len(self._partitions) == 1:
            self._finish(TransactionOutcome(Ending.COMMITTED, self._results))
        else:
            self._waiting = set(self._partitions)
            for other in self._partitions:
                again = _Validate(data_pb2.READ_UNCHANGED, other, 0, self._id)
                again.issued_at = self._watch_times[other]
                self._submit(again)

    def handle_validation(self, read_id: bytes, partition: int, *, is_unchanged: bool) -> None:
        """Handle a partition's second-round response. After the last one, finish or retry."""
        if self._is_over or read_id != self._id:
            return
        if not is_unchanged:
            for action in self._actions:
                if action.partition == partition:
                    self._results[action.id].status = data_pb2.TRANSACTION_CONFLICT
        self._waiting.discard(partition)
        if self._waiting:
            return
        if all(result.status == data_pb2.OK for result in self._results.values()):
            self._finish(TransactionOutcome(Ending.COMMITTED, self._results))
        else:
            self._try_again()

    def _try_again(self) -> None:
        """Retry with backoff after conflicts, which usually clear within milliseconds. Cancel on any other error.

        A split also looks like a conflict, because the leader stops watching the moved items for changes.
        """
        self._conflicts += 1
        is_conflict = all(
            result.status in (data_pb2.OK, data_pb2.TRANSACTION_CONFLICT) for result in self._results.values()
        )
        if is_conflict and self._conflicts < limits.TRANSACTION_READS_MAX:
            self._reader.port.call_later(limits.TRANSACTION_READ_WAIT_MS << (self._conflicts - 1), self.begin)
        else:
            self._finish(TransactionOutcome(Ending.CANCELLED, self._results))

    def failed(self, read_id: bytes, failure: Failure) -> None:
        """Handle a read without a result: restart after a split, otherwise fail the transaction."""
        if self._is_over or read_id != self._id:
            return
        if failure is Failure.MOVED:
            self._partitions = regroup(self._actions, self._reader.locate)
            # The conflicts so far may have been caused by splits.
            self._conflicts = 0
            self.begin()
        else:
            self._finish(TransactionOutcome(Ending.FAILED, {}, failure))

    def _finish(self, outcome: TransactionOutcome) -> None:
        self._is_over = True
        self._ended(outcome)
