"""How a router coordinates transactions: late, lost and negative votes, tokens, recovery by leaders, and splits."""

from collections.abc import Callable

import pytest

from router import limits
from router.routing.pending import Failure, Pending
from router.transactions.outcome import Ending, TransactionOutcome
from router.transactions.parts import serialized
from router.transactions.reading import TransactionReader
from router.transactions.writing import TransactionWriter
from topology.base.transaction_outcome import start_time_of
from wire import data_pb2

pytestmark = pytest.mark.unit

NOW = 77 << 16
YES, NO, APPLIED = data_pb2.VOTE_YES, data_pb2.VOTE_NO, data_pb2.VOTE_APPLIED
TOKEN = data_pb2.TokenClaim(key=b"token", digest=b"request")
# The commit time in the TRANSACTION_END of a cancelled transaction.
CANCELLED = 0


class Port:
    """A dispatcher whose partitions respond when the test makes them."""

    cluster_time = NOW

    def __init__(self) -> None:
        self.waiting: list[Pending] = []
        self.timers: list[tuple[int, Callable[[], None]]] = []
        self.outcomes: list[TransactionOutcome] = []
        # By the first byte of a hash.
        self.owners = {0: 1, 1: 2}
        self._numbers = 0

    def submit(self, pending: Pending) -> None:
        self.waiting.append(pending)

    def new_deadline_s(self) -> float:
        return 3.0

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        self.timers.append((delay_ms, callback))

    def locate(self, ring_hash: bytes) -> int:
        return self.owners[ring_hash[0]]

    def random_bytes(self, count: int) -> bytes:
        self._numbers += 1
        return self._numbers.to_bytes(count, "big")

    def run_timers(self) -> None:
        timers, self.timers = self.timers, []
        for _, callback in timers:
            callback()

    def take(self, kind: int, partition: int) -> Pending:
        """Remove and return the newest waiting operation of a kind for a partition."""
        pending = next(
            operation
            for operation in reversed(self.waiting)
            if (operation.kind, operation.partition) == (kind, partition)
        )
        self.waiting.remove(pending)
        return pending

    def vote(self, partition: int, vote: int, time: int = 0, **more: object) -> None:
        response = data_pb2.TransactionAnswer(vote=vote, time=time, **more)
        self.take(data_pb2.TRANSACT, partition).complete(data_pb2.Result(item=response.SerializeToString()))

    def end(self, partition: int) -> int:
        """Acknowledge a partition's TRANSACTION_END. Returns its commit time, or CANCELLED."""
        pending = self.take(data_pb2.TRANSACTION_END, partition)
        pending.complete(data_pb2.Result())
        return pending.issued_at

    @property
    def kinds(self) -> list[tuple[int, int]]:
        return [(pending.kind, pending.partition) for pending in self.waiting]

    @property
    def ending(self) -> Ending | None:
        return self.outcomes[-1].ending if self.outcomes else None


@pytest.fixture
def port() -> Port:
    return Port()


def actions(kind: int = data_pb2.PUT) -> list[data_pb2.Operation]:
    """One action on an item of partition 1, and one on an item of partition 2."""
    return [
        data_pb2.Operation(id=position, partition=position + 1, kind=kind, table_id=7, key=bytes([position]) * 17)
        for position in range(2)
    ]


def write(port: Port, token: data_pb2.TokenClaim | None = None) -> None:
    TransactionWriter(port, port.random_bytes, port.locate).write(actions(), token, port.outcomes.append)


def failed(position: int, status: int = data_pb2.CONDITION_FAILED) -> list[data_pb2.Result]:
    return [data_pb2.Result(id=position, status=status)]


# ---------------------------------------------------------------------------------------------- writes
def test_transaction_succeeds_only_after_all_partitions_apply_the_commit(port: Port) -> None:
    write(port)
    port.vote(1, YES, time=NOW + 1)
    port.vote(2, YES, time=NOW + 5)
    assert port.end(partition=1) == NOW + 6
    assert port.ending is None
    assert port.end(partition=2) == NOW + 6
    assert port.ending is Ending.COMMITTED
    port.run_timers()
    assert port.kinds == [(data_pb2.TRANSACTIONS_APPLIED, 1), (data_pb2.TRANSACTIONS_APPLIED, 2)]


def test_prepare_request_carries_the_start_time_of_the_transaction(port: Port) -> None:
    # Otherwise, a partition whose clock is behind would evict records by a time that routers have not seen, and reject
    # every new transaction as too old.
    write(port)
    assert [start_time_of(vote.key) for vote in port.waiting] == [vote.issued_at for vote in port.waiting] == [NOW, NOW]


def test_negative_vote_cancels_the_transaction_after_a_brief_wait_for_other_votes(port: Port) -> None:
    write(port)
    port.vote(2, NO, actions=failed(position=1))
    assert port.ending is None
    assert port.timers[0][0] == limits.OTHER_VOTES_MS_MAX
    port.run_timers()
    assert port.ending is Ending.CANCELLED
    assert port.outcomes[0].results[1].status == data_pb2.CONDITION_FAILED
    assert port.end(partition=1) == CANCELLED
    port.vote(1, YES, time=NOW + 1)
    assert (len(port.outcomes), port.kinds) == (1, [])


def test_coordinator_reports_an_unknown_outcome_when_a_vote_is_lost(port: Port) -> None:
    # A leader may still find that all partitions voted yes.
    write(port)
    port.vote(1, YES, time=NOW + 1)
    port.take(data_pb2.TRANSACT, 2).give_up(Failure.UNKNOWN)
    assert [(outcome.ending, outcome.results, outcome.failure) for outcome in port.outcomes] == [
        (Ending.FAILED, {}, Failure.UNKNOWN)
    ]
    assert port.kinds == []


def test_transaction_already_committed_on_one_partition_returns_all_results(port: Port) -> None:
    write(port)
    sizes = [data_pb2.Result(id=position, new_size=10) for position in range(2)]
    port.vote(2, APPLIED, time=NOW + 9, actions=sizes[1:])
    port.vote(1, YES, time=NOW + 1, actions=sizes[:1])
    assert (port.end(partition=1), port.end(partition=2)) == (NOW + 9, NOW + 9)
    assert port.ending is Ending.COMMITTED
    assert sorted(port.outcomes[0].results) == [0, 1]


def test_transaction_cancelled_by_a_partition_leader_is_retried_under_a_new_id(port: Port) -> None:
    write(port)
    first = port.waiting[0].key
    port.vote(1, YES, time=NOW + 1)
    port.vote(2, NO)
    assert port.end(partition=1) == CANCELLED
    assert {pending.key for pending in port.waiting}.isdisjoint({first})
    port.vote(1, YES, time=NOW + 2)
    port.vote(2, YES, time=NOW + 3)
    assert (port.end(partition=1), port.end(partition=2), port.ending) == (NOW + 4, NOW + 4, Ending.COMMITTED)


# ---------------------------------------------------------------------------------------------- tokens
def token_done() -> dict[str, object]:
    return {"token": data_pb2.TOKEN_DONE, "done_id": b"earlier", "done_time": NOW - 5, "done_partitions": [1, 2]}


def test_retried_transaction_succeeds_once_the_first_attempt_is_fully_applied(port: Port) -> None:
    write(port, TOKEN)
    # The earlier transaction makes the condition fail, and the partition that has the token votes late.
    port.vote(2, NO, actions=failed(position=1))
    port.run_timers()
    assert port.ending is None
    port.vote(1, NO, **token_done())
    assert [(pending.key, pending.issued_at) for pending in port.waiting] == [(b"earlier", NOW - 5)] * 2
    port.end(partition=1)
    assert port.ending is None
    port.end(partition=2)
    assert port.ending is Ending.REPEATED


@pytest.mark.parametrize("vote", [NO, data_pb2.VOTE_FORGOTTEN], ids=["router presumed dead", "id too old"])
def test_failed_condition_does_not_cancel_a_transaction_whose_token_was_not_checked(port: Port, vote: int) -> None:
    write(port, TOKEN)
    port.vote(2, NO, actions=failed(position=1))
    port.vote(1, vote)
    assert port.ending is None
    port.vote(2, NO, actions=failed(position=1))
    port.vote(1, NO, **token_done())
    assert (port.end(partition=1), port.end(partition=2), port.ending) == (NOW - 5, NOW - 5, Ending.REPEATED)


@pytest.mark.parametrize("first_vote", [{"vote": YES}, {"vote": NO, "actions": failed(position=0)}])
def test_failed_condition_cancels_a_transaction_whose_token_is_unused(port: Port, first_vote: dict) -> None:
    write(port, TOKEN)
    port.vote(2, NO, actions=failed(position=1))
    port.vote(1, **first_vote)
    assert port.ending is Ending.CANCELLED


def test_retry_reports_an_unknown_outcome_if_the_first_attempt_is_unconfirmed(port: Port) -> None:
    write(port, TOKEN)
    port.vote(1, NO, **token_done())
    port.vote(2, NO, actions=failed(position=1))
    port.end(partition=1)
    port.take(data_pb2.TRANSACTION_END, 2).give_up(Failure.NOT_DONE)
    assert [(outcome.ending, outcome.results, outcome.failure) for outcome in port.outcomes] == [
        (Ending.FAILED, {}, Failure.UNKNOWN)
    ]


def test_transaction_releases_its_locks_if_the_idempotency_check_fails(port: Port) -> None:
    write(port, TOKEN)
    port.vote(2, NO, actions=failed(position=1))
    port.take(data_pb2.TRANSACT, 1).give_up(Failure.UNKNOWN)
    assert [(outcome.ending, outcome.results, outcome.failure) for outcome in port.outcomes] == [
        (Ending.FAILED, {}, Failure.UNKNOWN)
    ]
    assert port.end(partition=1) == CANCELLED


def test_transaction_is_rejected_while_another_with_the_same_token_is_in_progress(port: Port) -> None:
    writer = TransactionWriter(port, port.random_bytes, port.locate)
    other = data_pb2.TokenClaim(key=TOKEN.key, digest=b"other")
    for token in (TOKEN, TOKEN, other):
        writer.write(actions(), token, port.outcomes.append)
    assert [outcome.ending for outcome in port.outcomes] == [Ending.IN_PROGRESS, Ending.MISMATCH]


# ---------------------------------------------------------------------------------------------- reads
def serve_read(port: Port, partition: int, time: int, status: int = data_pb2.OK) -> None:
    pending = port.take(data_pb2.READ_TOGETHER, partition)
    (action,) = data_pb2.Transaction.FromString(pending.item).actions
    results = [data_pb2.Result(id=action.id, status=status, item=b"%d" % time)]
    response = data_pb2.TransactionAnswer(vote=YES, time=time, actions=results)
    pending.complete(data_pb2.Result(item=response.SerializeToString()))


def serve_recheck(port: Port, partition: int, status: int = data_pb2.OK) -> int:
    pending = port.take(data_pb2.READ_UNCHANGED, partition)
    pending.complete(data_pb2.Result(status=status))
    return pending.issued_at


def test_transactional_read_is_retried_until_a_recheck_finds_the_items_unchanged(port: Port) -> None:
    TransactionReader(port, port.random_bytes, port.locate).read(actions(data_pb2.GET_STRONG), port.outcomes.append)
    serve_read(port, partition=1, time=5)
    serve_read(port, partition=2, time=6)
    assert serve_recheck(port, partition=1) == 5
    serve_recheck(port, partition=2, status=data_pb2.TRANSACTION_CONFLICT)
    assert port.ending is None
    port.run_timers()
    serve_read(port, partition=1, time=7)
    serve_read(port, partition=2, time=8)
    assert (serve_recheck(port, partition=1), serve_recheck(port, partition=2)) == (7, 8)
    assert {position: result.item for position, result in port.outcomes[0].results.items()} == {0: b"7", 1: b"8"}


def test_read_transaction_is_cancelled_if_an_item_stays_locked(port: Port) -> None:
    TransactionReader(port, port.random_bytes, port.locate).read(actions(data_pb2.GET_STRONG), port.outcomes.append)
    for _ in range(limits.TRANSACTION_READS_MAX):
        assert port.ending is None
        serve_read(port, partition=1, time=5)
        serve_read(port, partition=2, time=0, status=data_pb2.TRANSACTION_CONFLICT)
        port.run_timers()
    assert port.ending is Ending.CANCELLED
    assert port.outcomes[0].results[1].status == data_pb2.TRANSACTION_CONFLICT


@pytest.mark.parametrize("status", [data_pb2.OK, data_pb2.TRANSACTION_CONFLICT])
def test_read_transaction_falls_back_to_two_phases_on_a_conflict(port: Port, status: int) -> None:
    TransactionReader(port, port.random_bytes, port.locate, lambda _: True).read(
        actions(data_pb2.GET_STRONG), port.outcomes.append
    )
    (pending,) = port.waiting
    port.take(data_pb2.READ_COLOCATED, pending.partition).deadline_s = 1.5
    response = data_pb2.TransactionAnswer(actions=[data_pb2.Result(id=position, item=b"found") for position in (0, 1)])
    pending.complete(data_pb2.Result(status=status, item=response.SerializeToString()))
    if status == data_pb2.OK:
        assert (port.ending, port.waiting, port.outcomes[0].results[1].item) == (Ending.COMMITTED, [], b"found")
    else:
        assert [(pending.kind, pending.deadline_s) for pending in port.waiting] == [(data_pb2.READ_TOGETHER, 1.5)] * 2


# ---------------------------------------------------------------------------------------------- splits
def split_first_partition(port: Port, kind: int) -> None:
    """Move the item of partition 1 to partition 3."""
    port.owners[0] = 3
    port.take(kind, 1).give_up(Failure.MOVED)


def test_transaction_interrupted_by_a_split_releases_its_locks_and_retries_with_a_new_id(port: Port) -> None:
    write(port, TOKEN)
    first_id = port.waiting[0].key
    late = port.take(data_pb2.TRANSACT, 2)
    split_first_partition(port, data_pb2.TRANSACT)
    late.complete(data_pb2.Result(item=data_pb2.TransactionAnswer(vote=YES, time=NOW + 9).SerializeToString()))
    assert port.kinds == [(data_pb2.TRANSACTION_END, 2)]
    assert port.end(partition=2) == CANCELLED
    for vote in port.waiting:
        request = data_pb2.Transaction.FromString(vote.item)
        # The first partition keeps the token, which has the hash of its item.
        assert (request.partitions, request.token.key) == ([3, 2], bytes(16) + TOKEN.key)
        assert request.id == vote.key != first_id
    port.vote(3, YES, time=NOW + 1)
    port.vote(2, YES, time=NOW + 2)
    assert (port.end(partition=3), port.end(partition=2)) == (NOW + 3, NOW + 3)
    assert [outcome.ending for outcome in port.outcomes] == [Ending.COMMITTED]


def test_two_partition_splits_cause_a_single_transaction_retry(port: Port) -> None:
    write(port)
    split_first_partition(port, data_pb2.TRANSACT)
    port.owners[1] = 4
    port.take(data_pb2.TRANSACT, 2).give_up(Failure.MOVED)
    port.end(partition=2)
    assert port.kinds == [(data_pb2.TRANSACT, 3), (data_pb2.TRANSACT, 4)]


def test_retry_of_a_committed_transaction_succeeds_during_a_partition_split(port: Port) -> None:
    write(port, TOKEN)
    port.vote(2, NO, actions=failed(position=1))
    split_first_partition(port, data_pb2.TRANSACT)
    port.run_timers()
    port.vote(2, NO, actions=failed(position=1))
    port.vote(3, NO, **token_done())
    # The earlier transaction is ended where it was voted on.
    assert (port.end(partition=1), port.end(partition=2)) == (NOW - 5, NOW - 5)
    assert [outcome.ending for outcome in port.outcomes] == [Ending.REPEATED]


def test_transaction_aborted_by_a_split_fails_cleanly_if_the_abort_times_out(port: Port) -> None:
    write(port)
    split_first_partition(port, data_pb2.TRANSACT)
    end = port.take(data_pb2.TRANSACTION_END, 2)
    assert end.deadline_s == port.take(data_pb2.TRANSACT, 2).deadline_s
    end.give_up(Failure.UNKNOWN)
    assert [(outcome.ending, outcome.failure) for outcome in port.outcomes] == [(Ending.FAILED, Failure.NOT_DONE)]
    assert port.kinds == []


@pytest.mark.parametrize("is_colocated", [False, True])
def test_transactional_read_interrupted_by_a_split_is_retried_at_the_child_partition(
    port: Port, is_colocated: bool
) -> None:
    reader = TransactionReader(port, port.random_bytes, port.locate, lambda _: is_colocated)
    reader.read(actions(data_pb2.GET_STRONG), port.outcomes.append)
    if is_colocated:
        port.take(data_pb2.READ_COLOCATED, 1).complete(data_pb2.Result(status=data_pb2.TRANSACTION_CONFLICT))
    serve_read(port, partition=1, time=5)
    serve_read(port, partition=2, time=6)
    serve_recheck(port, partition=1, status=data_pb2.TRANSACTION_CONFLICT)
    serve_recheck(port, partition=2)
    port.run_timers()
    obsolete = port.take(data_pb2.READ_TOGETHER, 2)
    split_first_partition(port, data_pb2.READ_TOGETHER)
    obsolete.give_up(Failure.MOVED)
    assert port.kinds == [(data_pb2.READ_TOGETHER, 3), (data_pb2.READ_TOGETHER, 2)]
    serve_read(port, partition=3, time=7)
    serve_read(port, partition=2, time=8)
    assert (serve_recheck(port, partition=3), serve_recheck(port, partition=2)) == (7, 8)
    assert [outcome.ending for outcome in port.outcomes] == [Ending.COMMITTED]
    assert {position: result.item for position, result in port.outcomes[0].results.items()} == {0: b"7", 1: b"8"}


def test_hand_serialized_transaction_actions_match_the_protobuf_encoding() -> None:
    many = [data_pb2.Operation(item=bytes(size)) for size in (0, *range(120, 130), *range(16_376, 16_386), 400_000)]
    assert serialized(many) == data_pb2.Transaction(actions=many).SerializeToString()
