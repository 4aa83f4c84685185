"""The queue of writes that wait to be proposed, and the lookup of request ids in a proposal."""

import pytest

from node.leader.admission import WAIT_S_MAX, NodeWrites, WriteQueue
from node.leader.proposals import Proposal
from node.sessions.router import RouterSession
from runtime.memory import LARGE_BYTES_MIN
from wire import data_pb2, log_pb2

pytestmark = pytest.mark.unit

SESSION = RouterSession(lambda _: None)
SMALL = data_pb2.Operation(kind=data_pb2.PUT, item=b"x")
LARGE = data_pb2.Operation(kind=data_pb2.PUT, item=b"x" * LARGE_BYTES_MIN)
URGENT = data_pb2.Operation(kind=data_pb2.TRANSACTION_END)


def queue_of(*operations: data_pb2.Operation) -> WriteQueue:
    writes = WriteQueue(NodeWrites(bytes_max=1 << 30, operations_max=100))
    assert all(writes.add(SESSION, operation) for operation in operations)
    assert writes.expire_waiting(0.0) == []
    return writes


def test_queued_writes_are_proposed_by_urgency_and_then_by_size() -> None:
    writes = queue_of(LARGE, SMALL, SMALL, URGENT)
    for expected in ([URGENT], [SMALL, SMALL], [LARGE]):
        assert writes.has_ready_writes
        batch = writes.next_batch()
        assert batch is not None
        assert [operation for _, operation, _ in batch.writes] == expected
    assert not writes
    assert writes.next_batch() is None


@pytest.mark.parametrize("evaluated", [0, 2, 3])
def test_writes_left_over_from_a_partly_processed_batch_are_requeued(evaluated: int) -> None:
    writes = queue_of(SMALL, SMALL, SMALL)
    batch = writes.next_batch()
    assert batch is not None
    writes.put_back(batch, evaluated)
    assert bool(writes) == (evaluated < 3)
    assert len(writes.clear()) == 3 - evaluated
    assert not writes


def test_queued_writes_expire_after_the_maximum_wait() -> None:
    writes = queue_of(SMALL, LARGE)
    assert len(writes.expire_waiting(2 * WAIT_S_MAX)) == 2
    assert not writes


@pytest.mark.parametrize("was_looked_up", [False, True])
def test_pending_write_can_be_found_by_request_id(was_looked_up: bool) -> None:
    proposal = Proposal(hybrid_time=7)
    proposal.mutations.add(request_id=b"first")
    if was_looked_up:
        assert (proposal.position_of(b"first"), proposal.position_of(b"second")) == (0, None)
    proposal.mutations.add(request_id=b"second")
    entry = log_pb2.LogEntry.FromString(proposal.seal())
    assert (entry.hybrid_time, entry.is_plain, len(entry.mutations)) == (7, True, 2)
    assert [proposal.position_of(request_id) for request_id in (b"second", b"first", b"third")] == [1, 0, None]
