"""Workload files: loading, errors that name their line, and the requests that they generate."""

from collections import Counter
from pathlib import Path

import pytest

from load import workload
from load.generator import CONDITION_FAILED, Generator, Operation, Request, Table, acknowledged_inserts
from load.steps import Steps
from load.transfers import OPENING_BALANCE
from load.values import Values
from load.workload import Operations, Workload, WorkloadError

pytestmark = pytest.mark.unit

VALID = """\
name: mine
records: 500
items_per_partition: 10
keys: {distribution: hotspot, hot_items: 0.1}
operations:
  read: 3
  query: 1
"""
# The key distribution and the percentage of each operation in YCSB's core workloads.
YCSB = {
    "ycsb-a": ("zipfian", {"read": 50, "update": 50}),
    "ycsb-b": ("zipfian", {"read": 95, "update": 5}),
    "ycsb-c": ("zipfian", {"read": 100}),
    "ycsb-d": ("latest", {"read": 95, "insert": 5}),
    "ycsb-e": ("zipfian", {"query": 95, "insert": 5}),
    "ycsb-f": ("zipfian", {"read": 50, "read_modify_write": 50}),
}


def shipped(name: str) -> Workload:
    return workload.load_file(workload.FOLDER / f"{name}.yaml")


def generator_of(spec: Workload, seed: int = 1, worker: int = 0, workers: int = 2) -> Generator:
    return Generator(spec, Table("t", spec), Values(spec.fields.bytes, seed), seed, worker, workers)


def test_shipped_workloads_load_and_match_the_ycsb_definitions() -> None:
    assert {name: (shipped(name).keys.distribution, shipped(name).weights) for name in YCSB} == YCSB
    for name in workload.names():
        assert shipped(name).name == name


def test_documented_example_workload_loads_and_uses_every_setting() -> None:
    page = (Path(__file__).parents[2] / "docs" / "chaos" / "load_testing.md").read_text(encoding="utf-8")
    text = page.partition("```yaml\n")[2].partition("```")[0]
    found = workload.load(text, "docs")
    assert set(found.weights) == set(Operations.model_fields)
    assert found.model_fields_set == set(Workload.model_fields)


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("read: 3", "raed: 3", 'mine.yaml:6: operations.raed: unknown key; did you mean "read"?'),
        ("records: 500", "records: 0", "mine.yaml:2: records: must be at least 1, not 0"),
        ("hotspot,", "hot,", "mine.yaml:4: keys.distribution: 'hot' is not one of"),
        ("items_per_partition: 10", "fields: {bytes: 3}", "mine.yaml:3: fields.bytes: must be at least 16, not 3"),
        ("items_per_partition: 10\n", "", "mine.yaml:4: operations: queries require a sort key"),
        (
            "  read: 3\n  query: 1",
            "  read: 0",
            "mine.yaml:5: operations: at least one operation must have a weight above 0",
        ),
        (
            "records: 500",
            "records: 1\noperations: {transfer: 1}",
            "mine.yaml:2: records: must be at least 2, because each transaction uses two items",
        ),
        (
            "{distribution: hotspot, hot_items: 0.1}",
            "{hot_items_steps: [0.1]}",
            "mine.yaml:4: keys: hot_items_steps requires",
        ),
        ("name: mine\n", "", "mine.yaml:1: name: required key is missing"),
        ("records: 500", "name: again", "mine.yaml:2: name: duplicate key, first defined on line 1"),
        (VALID, "- read", "mine.yaml:1: expected a mapping"),
        (VALID, "a: [", "mine.yaml:1: not valid YAML"),
    ],
)
def test_workload_error_is_reported_with_its_line_number(old: str, new: str, expected: str) -> None:
    assert workload.load(VALID, "mine.yaml").keys.hot_items == 0.1
    with pytest.raises(WorkloadError) as raised:
        workload.load(VALID.replace(old, new), "mine.yaml")
    assert any(line.startswith(expected) for line in str(raised.value).splitlines()), str(raised.value)


def test_operations_follow_their_weights_and_are_reproducible_by_seed() -> None:
    spec = shipped("mixed")
    first, same_seed, other_worker = (generator_of(spec, worker=worker) for worker in (0, 0, 1))
    operations = [first.next() for _ in range(4000)]
    assert operations[:400] == [same_seed.next() for _ in range(400)]
    assert operations[:400] != [other_worker.next() for _ in range(400)]
    counts = Counter(operation.kind for operation in operations)
    for kind, weight in spec.weights.items():
        assert counts[kind] / 4000 == pytest.approx(weight / sum(spec.weights.values()), abs=0.025)


def request_of(generator: Generator, kind: str) -> Request:
    return next(
        operation.requests[-1] for operation in iter(generator.next, Operation("", ())) if operation.kind == kind
    )


def test_workers_insert_distinct_items_and_read_them_only_once_acknowledged() -> None:
    workers = [generator_of(shipped("ycsb-d"), worker=number) for number in (0, 1)]
    inserts = [[request_of(generator, "insert") for _ in range(20)] for generator in workers]
    numbers = [{request.inserts[0] for request in own} for own in inserts]
    assert len(numbers[0] | numbers[1]) == 40
    readable, records = workers[0].numbers, shipped("ycsb-d").records
    assert readable.count == records
    workers[0].on_success(inserts[0][7], {})
    assert (readable.count, readable.at(records)) == (records + 1, inserts[0][7].inserts[0])


def test_partially_processed_batch_acknowledges_only_the_written_items() -> None:
    spec = shipped("mixed")
    request = request_of(generator_of(spec), "batch_write")
    left = request.body["RequestItems"]["t"][3:5]
    written = acknowledged_inserts(request, {"UnprocessedItems": {"t": left}}, Table("t", spec))
    assert list(written) == [*request.inserts[:3], *request.inserts[5:]]


def test_conditional_update_requires_the_last_seen_revision() -> None:
    generator = generator_of(shipped("mixed").model_copy(update={"records": 3}))
    first = request_of(generator, "conditional_update")
    assert first.body["ConditionExpression"] == "attribute_exists(pk)"
    generator.on_failure(first, CONDITION_FAILED, {"Item": {"rev": {"N": "41"}}})
    later = (request_of(generator, "conditional_update") for _ in range(500))
    again = next(request for request in later if request.updates == first.updates)
    assert again.body["ConditionExpression"] == "rev = :seen"
    assert again.body["ExpressionAttributeValues"][":seen"] == {"N": "41"}


def test_a_transfer_moves_money_between_two_accounts() -> None:
    generator = generator_of(shipped("transfer").model_copy(update={"records": 2}))
    request = request_of(generator, "transfer")
    assert sorted(request.updates) == [0, 1]
    updates = [part["Update"] for part in request.body["TransactItems"]]
    assert [update["Key"]["pk"]["S"] for update in updates] == [f"user{number}" for number in request.updates]
    assert [update["UpdateExpression"][:30] for update in updates] == [
        "SET balance = balance - :amount"[:30],
        "SET balance = balance + :amount"[:30],
    ]
    assert updates[0]["ExpressionAttributeValues"] == updates[1]["ExpressionAttributeValues"]
    opened = next(iter(generator.load(iter([0]), once=True))).body["Item"]
    assert opened["balance"] == {"N": str(OPENING_BALANCE)}


def test_contention_increases_in_steps_that_last_whole_seconds() -> None:
    steps = Steps((0.001, 0.01, 0.1), seconds=10.0)
    expected = [0.001, 0.001, 0.001, 0.01, 0.01, 0.1, 0.1, 0.1]
    assert [steps.share(second) for second in (-3.0, 0.0, 3.9, 4.0, 6.99, 7.0, 9.9, 12.0)] == expected
    assert [steps.length_s(index) for index in range(3)] == [4, 3, 3]
    assert [Steps((0.1, 0.2, 0.3), seconds=2.0).length_s(index) for index in range(3)] == [1, 1, 0]


def test_bank_transfers_pick_accounts_from_the_current_set_of_hot_items() -> None:
    spec = shipped("transfer")
    keys = spec.keys.model_copy(update={"hot_operations": 1.0})
    generator, share = generator_of(spec.model_copy(update={"keys": keys})), [0.001]
    generator.vary_hot_items(lambda: share[0])
    assert max(number for _ in range(200) for number in request_of(generator, "transfer").updates) < 10
    share[0] = 0.1
    assert 500 < max(number for _ in range(200) for number in request_of(generator, "transfer").updates) < 1000


def test_item_number_is_recovered_from_its_key() -> None:
    for name in ("ycsb-a", "ycsb-e"):
        table = Table("t", shipped(name))
        assert [table.number(table.key(number)) for number in (0, 99, 10_000, 123_456)] == [0, 99, 10_000, 123_456]
