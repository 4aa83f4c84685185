"""How a router carries transactions through: votes that are late, lost or no, tokens, and leaders that help it."""

from __future__ import annotations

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
TOKEN = data_pb2.TokenClaim(key=b"token", digest=b"asked")


class Port:
    """The dispatcher, with partitions that answer when a test says so."""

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

    def time_passes(self) -> None:
        timers, self.timers = self.timers, []
        for _, callback in timers:
            callback()

    def take(self, kind: int, partition: int) -> Pending:
        """The newest operation of a kind for a partition; it waits no more."""
        pending = next(one for one in reversed(self.waiting) if (one.kind, one.partition) == (kind, partition))
        self.waiting.remove(pending)
        return pending

    def vote(self, partition: int, vote: int, time: int = 0, **more: object) -> None:
        answer = data_pb2.TransactionAnswer(vote=vote, time=time, **more)
        self.take(data_pb2.TRANSACT, partition).complete(data_pb2.Result(item=answer.SerializeToString()))

    def end(self, partition: int) -> int:
        """Let a partition end a transaction; returns the time that it was told."""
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
    """On an item of partition 1 and one of partition 2."""
    return [
        data_pb2.Operation(id=place, partition=place + 1, kind=kind, table_id=7, key=bytes([place]) * 17)
        for place in range(2)
    ]


def write(port: Port, token: data_pb2.TokenClaim | None = None) -> None:
    TransactionWriter(port, port.random_bytes, port.locate).write(actions(), token, port.outcomes.append)


def failed(place: int, status: int = data_pb2.CONDITION_FAILED) -> list[data_pb2.Result]:
    return [data_pb2.Result(id=place, status=status)]


# ---------------------------------------------------------------------------------------------- writes
def test_a_client_hears_of_a_commit_when_all_have_applied_it(port: Port) -> None:
    write(port)
    port.vote(1, YES, NOW + 1)
    port.vote(2, YES, NOW + 5)
    assert port.end(1) == NOW + 6
    assert port.ending is None
    assert port.end(2) == NOW + 6
    assert port.ending is Ending.COMMITTED
    port.time_passes()
    assert port.kinds == [(data_pb2.TRANSACTIONS_APPLIED, 1), (data_pb2.TRANSACTIONS_APPLIED, 2)]


def test_a_partition_is_told_when_a_transaction_began(port: Port) -> None:
    # Else a partition whose clock is behind would forget by a time that routers have not heard of, and call every new
    # transaction too old.
    write(port)
    assert [start_time_of(vote.key) for vote in port.waiting] == [vote.issued_at for vote in port.waiting] == [NOW, NOW]


def test_a_no_waits_for_the_other_reasons_and_frees_who_has_not_said_no(port: Port) -> None:
    write(port)
    port.vote(2, NO, actions=failed(1))
    assert port.ending is None
    assert port.timers[0][0] == limits.OTHER_VOTES_MS_MAX
    port.time_passes()
    assert port.ending is Ending.CANCELLED
    assert port.outcomes[0].results[1].status == data_pb2.CONDITION_FAILED
    assert port.end(1) == 0
    port.vote(1, YES, NOW + 1)
    assert (len(port.outcomes), port.kinds) == (1, [])


def test_without_a_no_a_lost_vote_ends_nothing(port: Port) -> None:
    # A leader may find that all have said yes.
    write(port)
    port.vote(1, YES, NOW + 1)
    port.take(data_pb2.TRANSACT, 2).give_up(Failure.UNKNOWN)
    assert [(one.ending, one.results, one.failure) for one in port.outcomes] == [(Ending.FAILED, {}, Failure.UNKNOWN)]
    assert port.kinds == []


def test_what_a_leader_has_committed_is_answered_with_the_share_of_every_partition(port: Port) -> None:
    write(port)
    sizes = [data_pb2.Result(id=place, new_size=10) for place in range(2)]
    port.vote(2, APPLIED, NOW + 9, actions=sizes[1:])
    port.vote(1, YES, NOW + 1, actions=sizes[:1])
    assert (port.end(1), port.end(2)) == (NOW + 9, NOW + 9)
    assert port.ending is Ending.COMMITTED
    assert sorted(port.outcomes[0].results) == [0, 1]


def test_what_a_leader_has_called_off_is_begun_again(port: Port) -> None:
    write(port)
    first = port.waiting[0].key
    port.vote(1, YES, NOW + 1)
    port.vote(2, NO)
    assert port.end(1) == 0
    assert {pending.key for pending in port.waiting}.isdisjoint({first})
    port.vote(1, YES, NOW + 2)
    port.vote(2, YES, NOW + 3)
    assert (port.end(1), port.end(2), port.ending) == (NOW + 4, NOW + 4, Ending.COMMITTED)


# ---------------------------------------------------------------------------------------------- tokens
def done() -> dict[str, object]:
    return {"token": data_pb2.TOKEN_DONE, "done_id": b"earlier", "done_time": NOW - 5, "done_partitions": [1, 2]}


def test_a_repeat_succeeds_when_all_of_the_earlier_one_can_be_seen(port: Port) -> None:
    write(port, TOKEN)
    # Its condition fails because of what the earlier one did, and the partition that knows the token is late.
    port.vote(2, NO, actions=failed(1))
    port.time_passes()
    assert port.ending is None
    port.vote(1, NO, **done())
    assert [(pending.key, pending.issued_at) for pending in port.waiting] == [(b"earlier", NOW - 5)] * 2
    port.end(1)
    assert port.ending is None
    port.end(2)
    assert port.ending is Ending.REPEATED


def test_a_repeat_that_cannot_be_seen_is_not_called_undone(port: Port) -> None:
    write(port, TOKEN)
    port.vote(1, NO, **done())
    port.vote(2, NO, actions=failed(1))
    port.end(1)
    port.take(data_pb2.TRANSACTION_END, 2).give_up(Failure.NOT_DONE)
    assert [(one.ending, one.results, one.failure) for one in port.outcomes] == [(Ending.FAILED, {}, Failure.UNKNOWN)]


def test_a_no_whose_token_nobody_can_judge_frees_the_others(port: Port) -> None:
    write(port, TOKEN)
    port.vote(2, NO, actions=failed(1))
    port.take(data_pb2.TRANSACT, 1).give_up(Failure.UNKNOWN)
    assert [(one.ending, one.results, one.failure) for one in port.outcomes] == [(Ending.FAILED, {}, Failure.UNKNOWN)]
    assert port.end(1) == 0


def test_a_router_knows_the_tokens_that_it_carries(port: Port) -> None:
    writer = TransactionWriter(port, port.random_bytes, port.locate)
    other = data_pb2.TokenClaim(key=TOKEN.key, digest=b"other")
    for token in (TOKEN, TOKEN, other):
        writer.write(actions(), token, port.outcomes.append)
    assert [outcome.ending for outcome in port.outcomes] == [Ending.IN_PROGRESS, Ending.MISMATCH]


# ---------------------------------------------------------------------------------------------- reads
def look(port: Port, partition: int, time: int, status: int = data_pb2.OK) -> None:
    pending = port.take(data_pb2.READ_TOGETHER, partition)
    (action,) = data_pb2.Transaction.FromString(pending.item).actions
    results = [data_pb2.Result(id=action.id, status=status, item=b"%d" % time)]
    answer = data_pb2.TransactionAnswer(vote=YES, time=time, actions=results)
    pending.complete(data_pb2.Result(item=answer.SerializeToString()))


def look_again(port: Port, partition: int, status: int = data_pb2.OK) -> int:
    pending = port.take(data_pb2.READ_UNCHANGED, partition)
    pending.complete(data_pb2.Result(status=status))
    return pending.issued_at


def test_a_read_is_good_when_nothing_has_changed_between_its_rounds(port: Port) -> None:
    TransactionReader(port, port.random_bytes, port.locate).read(actions(data_pb2.GET_STRONG), port.outcomes.append)
    look(port, 1, 5)
    look(port, 2, 6)
    assert look_again(port, 1) == 5
    look_again(port, 2, data_pb2.TRANSACTION_CONFLICT)
    assert port.ending is None
    port.time_passes()
    look(port, 1, 7)
    look(port, 2, 8)
    assert (look_again(port, 1), look_again(port, 2)) == (7, 8)
    assert {place: result.item for place, result in port.outcomes[0].results.items()} == {0: b"7", 1: b"8"}


def test_a_read_that_always_meets_a_lock_is_a_conflict(port: Port) -> None:
    TransactionReader(port, port.random_bytes, port.locate).read(actions(data_pb2.GET_STRONG), port.outcomes.append)
    for _ in range(limits.TRANSACTION_READS_MAX):
        assert port.ending is None
        look(port, 1, 5)
        look(port, 2, 0, data_pb2.TRANSACTION_CONFLICT)
        port.time_passes()
    assert port.ending is Ending.CANCELLED
    assert port.outcomes[0].results[1].status == data_pb2.TRANSACTION_CONFLICT


@pytest.mark.parametrize("status", [data_pb2.OK, data_pb2.TRANSACTION_CONFLICT])
def test_one_leader_is_asked_for_all_items_and_two_rounds_follow_if_it_cannot(port: Port, status: int) -> None:
    TransactionReader(port, port.random_bytes, port.locate, lambda _: True).read(
        actions(data_pb2.GET_STRONG), port.outcomes.append
    )
    (pending,) = port.waiting
    port.take(data_pb2.READ_COLOCATED, pending.partition).deadline_s = 1.5
    answer = data_pb2.TransactionAnswer(actions=[data_pb2.Result(id=place, item=b"found") for place in (0, 1)])
    pending.complete(data_pb2.Result(status=status, item=answer.SerializeToString()))
    if status == data_pb2.OK:
        assert (port.ending, port.waiting, port.outcomes[0].results[1].item) == (Ending.COMMITTED, [], b"found")
    else:
        assert [(one.kind, one.deadline_s) for one in port.waiting] == [(data_pb2.READ_TOGETHER, 1.5)] * 2


# ---------------------------------------------------------------------------------------------- splits
def split_first_partition(port: Port, kind: int) -> None:
    """Its item now belongs to partition 3."""
    port.owners[0] = 3
    port.take(kind, 1).give_up(Failure.MOVED)


def test_a_moved_vote_is_retried_under_a_new_id_once_the_other_locks_are_free(port: Port) -> None:
    write(port, TOKEN)
    first_id = port.waiting[0].key
    late = port.take(data_pb2.TRANSACT, 2)
    split_first_partition(port, data_pb2.TRANSACT)
    late.complete(data_pb2.Result(item=data_pb2.TransactionAnswer(vote=YES, time=NOW + 9).SerializeToString()))
    assert port.kinds == [(data_pb2.TRANSACTION_END, 2)]
    assert port.end(2) == 0
    for vote in port.waiting:
        request = data_pb2.Transaction.FromString(vote.item)
        # The first partition keeps the token, which has the hash of its item.
        assert (request.partitions, request.token.key) == ([3, 2], bytes(16) + TOKEN.key)
        assert request.id == vote.key != first_id
    port.vote(3, YES, NOW + 1)
    port.vote(2, YES, NOW + 2)
    assert (port.end(3), port.end(2)) == (NOW + 3, NOW + 3)
    assert [outcome.ending for outcome in port.outcomes] == [Ending.COMMITTED]


def test_two_moved_votes_cause_one_retry(port: Port) -> None:
    write(port)
    split_first_partition(port, data_pb2.TRANSACT)
    port.owners[1] = 4
    port.take(data_pb2.TRANSACT, 2).give_up(Failure.MOVED)
    port.end(2)
    assert port.kinds == [(data_pb2.TRANSACT, 3), (data_pb2.TRANSACT, 4)]


def test_a_failed_condition_is_not_reported_before_the_child_has_checked_the_token(port: Port) -> None:
    write(port, TOKEN)
    port.vote(2, NO, actions=failed(1))
    split_first_partition(port, data_pb2.TRANSACT)
    port.time_passes()
    port.vote(2, NO, actions=failed(1))
    port.vote(3, NO, **done())
    # The earlier transaction is ended where it was voted on.
    assert (port.end(1), port.end(2)) == (NOW - 5, NOW - 5)
    assert [outcome.ending for outcome in port.outcomes] == [Ending.REPEATED]


def test_a_moved_transaction_that_cannot_be_cancelled_in_time_has_had_no_effect(port: Port) -> None:
    write(port)
    split_first_partition(port, data_pb2.TRANSACT)
    end = port.take(data_pb2.TRANSACTION_END, 2)
    assert end.deadline_s == port.take(data_pb2.TRANSACT, 2).deadline_s
    end.give_up(Failure.UNKNOWN)
    assert [(one.ending, one.failure) for one in port.outcomes] == [(Ending.FAILED, Failure.NOT_DONE)]
    assert port.kinds == []


@pytest.mark.parametrize("is_colocated", [False, True])
def test_a_read_whose_watch_a_split_has_ended_is_repeated_at_the_child(port: Port, is_colocated: bool) -> None:
    reader = TransactionReader(port, port.random_bytes, port.locate, lambda _: is_colocated)
    reader.read(actions(data_pb2.GET_STRONG), port.outcomes.append)
    if is_colocated:
        port.take(data_pb2.READ_COLOCATED, 1).complete(data_pb2.Result(status=data_pb2.TRANSACTION_CONFLICT))
    look(port, 1, 5)
    look(port, 2, 6)
    look_again(port, 1, data_pb2.TRANSACTION_CONFLICT)
    look_again(port, 2)
    port.time_passes()
    obsolete = port.take(data_pb2.READ_TOGETHER, 2)
    split_first_partition(port, data_pb2.READ_TOGETHER)
    obsolete.give_up(Failure.MOVED)
    assert port.kinds == [(data_pb2.READ_TOGETHER, 3), (data_pb2.READ_TOGETHER, 2)]
    look(port, 3, 7)
    look(port, 2, 8)
    assert (look_again(port, 3), look_again(port, 2)) == (7, 8)
    assert [outcome.ending for outcome in port.outcomes] == [Ending.COMMITTED]
    assert {place: result.item for place, result in port.outcomes[0].results.items()} == {0: b"7", 1: b"8"}


def test_actions_are_framed_as_protobuf_does() -> None:
    many = [data_pb2.Operation(item=bytes(size)) for size in (0, *range(120, 130), *range(16_376, 16_386), 400_000)]
    assert serialized(many) == data_pb2.Transaction(actions=many).SerializeToString()
