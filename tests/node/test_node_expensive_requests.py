"""Expensive requests are evaluated in a thread, so they never block the event loop. Runs in virtual time."""

import orjson
import pytest
from indexing_support import begin_indexes, drain_outboxes, increment, item, operation, put

from dynamo.queries.legacy import translate_expected, translate_filter
from dynamo.records import record_json
from node.evaluation.cost import INLINE_WORK_MAX
from node.leader.leadership import EVALUATION_S_MAX
from node.reads.range_slices import READ_S_MAX
from simulation.base.table import INITIAL_INDEXES, TABLE_ID
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2
from wire.data_pb2 import CONDITION_FAILED, NOT_LEADER, OK, OVERLOADED

pytestmark = pytest.mark.unit

# Longer than any election timeout.
THREAD_S = 1.2
ONE = {"N": "1"}
MANY_VALUES = [{"N": str(number)} for number in range(INLINE_WORK_MAX // 2)]


def dense_item(key, elements=INLINE_WORK_MAX // 2):
    return item(key, v="a", n=0) | {"l": {"L": [ONE] * elements}}


def encoded(member, translated):
    return orjson.dumps({member: translated.text, "names": translated.names, "values": translated.values})


def n_in(values):
    return {"n": {"ComparisonOperator": "IN", "AttributeValueList": values}}


def scan(expressions, limit=0):
    request = data_pb2.RangeRead(key_names=["k"], count_only=True, limit=limit)
    return data_pb2.Operation(
        kind=data_pb2.RANGE_STRONG, partition=1, table_id=TABLE_ID, expressions=expressions, range=request
    )


class SlowLeader:
    """The leader of partition 1, with some items and a slow evaluation thread."""

    def __init__(self, *items, indexes=()):
        self.cluster = QuietCluster()
        begin_indexes(self.cluster, indexes)
        self.process = self.cluster.leader(1)
        self.fake_router = self.cluster.fake_router(self.process)
        self.fake_router.submit(*map(put, items))
        self.cluster.run(0.5)
        assert list(self.fake_router.statuses.values()) == [OK] * len(items)
        self.term = self.process.host.group(1).term
        self.process.machine.compute_s = THREAD_S

    def evaluate_in_thread(self, request, steps=1):
        """Return the result of an operation that takes `steps` thread jobs. Reads must succeed meanwhile."""
        number, read = self.fake_router.submit(request, operation(data_pb2.GET_STRONG, "absent"))
        self.cluster.run(steps * THREAD_S - 0.1)
        assert self.fake_router.statuses[read] == OK
        assert number not in self.fake_router.statuses
        self.cluster.run(0.3)
        assert self.process.host.group(1).term == self.term
        return self.fake_router.result(number)

    def transaction(self, *actions):
        for number, action in enumerate(actions):
            action.id = number
        now = self.process.host.hybrid_clock.next()
        request = data_pb2.Transaction(id=now.to_bytes(8, "big") + bytes(8), partitions=[1], actions=actions)
        return data_pb2.Operation(kind=data_pb2.TRANSACT, partition=1, item=request.SerializeToString())

    def counter(self, key):
        (number,) = self.fake_router.submit(operation(data_pb2.GET_STRONG, key))
        self.cluster.run(0.1)
        return int(orjson.loads(record_json(self.fake_router.result(number).item))["n"]["N"])


@pytest.mark.parametrize(("stored", "status"), [(7, OK), (-7, CONDITION_FAILED)])
def test_a_huge_condition_is_evaluated_in_a_thread(stored, status):
    expected = encoded("condition", translate_expected(n_in(MANY_VALUES), None))
    leader = SlowLeader(item("a", n=stored))
    assert leader.evaluate_in_thread(operation(data_pb2.DELETE, "a", expressions=expected)).status == status


def test_a_large_update_and_its_index_changes_are_evaluated_in_a_thread():
    leader = SlowLeader(dense_item("a"), indexes=INITIAL_INDEXES)
    assert leader.evaluate_in_thread(increment("a"), steps=2).item == b'{"n":{"N":"1"}}'
    drain_outboxes(leader.cluster)


def test_expensive_transaction_is_evaluated_in_a_thread_one_item_at_a_time():
    leader = SlowLeader(dense_item("a"), dense_item("b"))
    result = leader.evaluate_in_thread(leader.transaction(increment("a"), increment("b")), steps=2)
    assert data_pb2.TransactionAnswer.FromString(result.item).vote == data_pb2.VOTE_APPLIED
    assert (leader.counter("a"), leader.counter("b")) == (1, 1)


def test_a_transaction_that_outlasts_the_evaluation_timeout_is_refused():
    steps = int(EVALUATION_S_MAX / THREAD_S) + 1
    keys = [str(number) for number in range(steps + 1)]
    leader = SlowLeader(*map(dense_item, keys))
    assert leader.evaluate_in_thread(leader.transaction(*map(increment, keys)), steps).status == OVERLOADED
    assert leader.counter("0") == 0
    assert leader.evaluate_in_thread(increment("0")).status == OK


def test_moderately_expensive_writes_run_one_per_event_loop_iteration():
    leader = SlowLeader(dense_item("a", INLINE_WORK_MAX // 4))
    turns = leader.process.machine.metrics.turns
    numbers = leader.fake_router.submit(*[increment("a") for _ in range(25)])
    leader.cluster.run(0.4)
    assert [orjson.loads(leader.fake_router.result(number).item)["n"]["N"] for number in numbers] == [
        str(count) for count in range(1, 26)
    ]
    assert leader.process.machine.metrics.turns - turns >= 25


def test_retry_of_a_write_still_in_progress_waits_and_gets_the_same_result():
    leader = SlowLeader(dense_item("a"))
    leader.process.machine.compute_s = 0.1
    first, retry = increment("a"), increment("a")
    first.request_id = retry.request_id = bytes(16)
    retry.is_repeat = True
    numbers = leader.fake_router.submit(first, retry)
    leader.cluster.run(0.5)
    assert [leader.fake_router.result(number).item for number in numbers] == [b'{"n":{"N":"1"}}'] * 2
    assert leader.counter("a") == 1


def test_write_in_progress_is_refused_when_the_leader_steps_down():
    leader = SlowLeader(dense_item("a"))
    (number,) = leader.fake_router.submit(increment("a"))
    leader.cluster.run(0.1)
    leader.process.host.start_transfer(1, None)
    leader.cluster.run(2 * THREAD_S)
    assert [result.status for result in leader.fake_router.results if result.id == number] == [NOT_LEADER]
    assert leader.process.host.replicas[1].in_flight == 0


def test_a_huge_filter_is_evaluated_in_a_thread():
    leader = SlowLeader(*[item(str(number), n=number) for number in range(-10, 10)])
    result = leader.evaluate_in_thread(scan(encoded("filter", translate_filter(n_in(MANY_VALUES), None)), limit=15))
    assert (result.count, result.scanned, result.last_key) == (5, 15, b'{"k":{"S":"4"}}')


def test_a_small_filter_on_an_item_with_many_values_is_evaluated_in_a_thread():
    leader = SlowLeader(item("a", n=0), dense_item("b"), item("c", n=0), item("d", n=1))
    result = leader.evaluate_in_thread(scan(encoded("filter", translate_filter(n_in(MANY_VALUES[:1]), None))))
    assert (result.count, result.scanned) == (3, 4)


def test_scan_is_refused_if_its_filter_waits_too_long_for_the_worker_thread():
    leader = SlowLeader(dense_item("a"))
    leader.process.machine.compute_s = READ_S_MAX + 0.1
    (number,) = leader.fake_router.submit(scan(encoded("filter", translate_filter(n_in(MANY_VALUES[:1]), None))))
    leader.cluster.run(READ_S_MAX + 0.3)
    assert leader.fake_router.statuses[number] == OVERLOADED
