"""Projecting many large items does not take one long turn of a router's event loop."""

from dataclasses import replace

import pytest

from dynamo.records import encode_record
from router.transactions.outcome import Ending, TransactionOutcome
from wire import data_pb2

pytestmark = pytest.mark.unit

KEYS = [{"pk": {"S": str(number)}} for number in range(9)]
RESULTS = [data_pb2.Result(status=data_pb2.OK, item=encode_record(key | {"v": {"S": "x" * 400_000}})) for key in KEYS]


def test_large_transact_get_does_not_block_the_event_loop(store_bench):
    def read_together(_operations, ended):
        ended(TransactionOutcome(Ending.COMMITTED, results=dict(enumerate(RESULTS))))

    store_bench.add_table("things", "pk S")
    store_bench.operations.services = replace(store_bench.operations.services, read_together=read_together)
    gets = [{"Get": {"TableName": "things", "Key": key, "ProjectionExpression": "pk"}} for key in KEYS]
    call = store_bench.call("TransactGetItems", {"TransactItems": gets})
    for _ in range(2):
        assert not call.responses
        store_bench.pass_ms(0)
    assert call.response == {"Responses": [{"Item": key} for key in KEYS]}


def test_batch_get_applies_the_projection_to_each_item_as_it_arrives(store_bench):
    store_bench.add_table("things", "pk S")
    call = store_bench.dispatch("BatchGetItem", {"RequestItems": {"things": {"Keys": KEYS, "AttributesToGet": ["pk"]}}})
    for read, result in zip(store_bench.submitted, RESULTS, strict=True):
        assert not call.responses
        read.complete(result)
        assert len(read.item) < 100
    assert call.response["Responses"] == {"things": KEYS}
