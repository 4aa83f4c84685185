"""CreateTable and UpdateTable with vector indexes: their descriptions, states and errors."""

from __future__ import annotations

from typing import Any

import pytest
from control_bench import (
    ARN,
    IN_USE,
    KEYS,
    LIMIT,
    NOT_FOUND,
    ONE_ONLINE,
    PROVISIONED,
    VALIDATION,
    Bench,
    changes,
    creation,
    definitions,
    index,
)
from vector_requests import vector_index

from wire import catalog_pb2 as pb
from wire.levels import VECTORS_LEVEL, is_command_allowed

pytestmark = pytest.mark.unit

NEAR = vector_index("near")
DELETION = {"Delete": {"IndexName": "near"}}
FIVE = [NEAR, *[vector_index(f"near{number}") for number in range(4)]]


@pytest.fixture
def bench() -> Bench:
    return Bench()


def updates(*listed: dict[str, Any]) -> dict[str, Any]:
    return {"VectorIndexUpdates": list(listed)}


def test_an_index_is_described_as_it_was_defined(bench: Bench) -> None:
    defined, attributes = vector_index("near", hashed="t", filters=["sk", "a"]), definitions("a", "pk", "sk", "t")
    created = bench.table(VectorIndexes=[defined], AttributeDefinitions=attributes)
    shown = defined | {"IndexArn": f"{ARN}/index/near", "IndexSizeBytes": 0, "ItemCount": 0}
    assert created["VectorIndexes"] == [shown | {"IndexStatus": "CREATING"}]
    assert bench.describe()["VectorIndexes"] == [shown | {"IndexStatus": "ACTIVE"}]
    assert created["AttributeDefinitions"] == attributes
    assert "GlobalSecondaryIndexes" not in created


def test_the_states_of_an_added_index(bench: Bench) -> None:
    def states() -> tuple[str, str, bool | None]:
        table = bench.describe()
        (shown,) = table["VectorIndexes"]
        return table["TableStatus"], shown["IndexStatus"], shown.get("Backfilling")

    bench.table()
    bench.update(**updates({"Create": NEAR}))
    assert states() == ("UPDATING", "CREATING", False)
    assert bench.update_refused(**updates(DELETION))[0] == IN_USE
    bench.set_index("near", pb.INDEX_BACKFILLING)
    assert states() == ("ACTIVE", "CREATING", True)
    assert bench.refused("DeleteTable", TableName="music")[0] == IN_USE
    assert bench.update_refused(**updates({"Create": NEAR}))[0] == IN_USE
    assert bench.update_refused(**creation("gsi", "g", "g")) == (LIMIT, ONE_ONLINE)
    bench.update(**updates(DELETION))
    assert states() == ("UPDATING", "DELETING", None)


@pytest.mark.parametrize(
    ("listed", "members", "text"),
    [
        ([], {}, "List of VectorIndexes is empty"),
        ([NEAR], PROVISIONED, "only supported for PAY_PER_REQUEST tables"),
        ([*FIVE, vector_index("sixth")], {}, "VectorIndex count exceeds the per-table limit of 5"),
        ([NEAR], {"GlobalSecondaryIndexes": [index("near", "sk")]}, "Duplicate index name: near"),
        ([NEAR | {"Dimensions": 4097}], {}, "between 1 and 4096 inclusive"),
        ([NEAR | {"Dimensions": 0}], {}, "greater than or equal to 1"),
        ([NEAR, vector_index("wide", Dimensions=3)], {}, "must use the same dimensions"),
        ([NEAR | {"VectorAttribute": {"AttributeName": "pk"}}], {}, "Conflicting attribute definition for 'pk'"),
        ([NEAR | {"Projection": {}}], {}, "Unknown ProjectionType"),
        ([NEAR], {"AttributeDefinitions": definitions("pk", "sk", "x")}, "Some AttributeDefinitions are not used"),
        ([vector_index("near", hashed="x")], {}, "not defined in attribute definitions"),
        ([vector_index("near", hashed="pk", filters=["pk"])], {}, "duplicate AttributeName"),
        ([vector_index("near", filters=map(str, range(19)))], {}, "INLINE_FILTER count less than or equal to 18"),
    ],
)
def test_an_invalid_table_is_refused(bench: Bench, listed: list[Any], members: dict[str, Any], text: str) -> None:
    code, message = bench.refused("CreateTable", TableName="music", VectorIndexes=listed, **KEYS | members)
    assert code == VALIDATION
    assert text in message


@pytest.mark.parametrize(
    ("members", "code", "text"),
    [
        (PROVISIONED, VALIDATION, "must be in PAY_PER_REQUEST mode"),
        (updates({}), VALIDATION, "must not be null"),
        (updates({"Create": NEAR} | DELETION), VALIDATION, "Only one vector index action"),
        (updates(DELETION) | creation("new", "g", "g"), LIMIT, ONE_ONLINE),
        (updates({"Create": vector_index("gsi")}), VALIDATION, "already exists"),
        (updates({"Create": vector_index("sixth")}), LIMIT, "per-table limit of 5"),
        (updates({"Create": vector_index("wide", Dimensions=3)}), VALIDATION, "key{v:L:2}] New schema: Vector"),
        (updates({"Create": vector_index("key", VectorAttribute={"AttributeName": "pk"})}), VALIDATION, "{pk:S:HASH}"),
        (creation("new", "v", "v"), VALIDATION, "Attributes cannot be redefined"),
        (updates({"Delete": {"IndexName": "gsi"}}), NOT_FOUND, "Index gsi for table music"),
        (changes(DELETION), VALIDATION, "not a GlobalSecondaryIndex"),
    ],
)
def test_an_invalid_update_is_refused(bench: Bench, members: dict[str, Any], code: str, text: str) -> None:
    bench.table(VectorIndexes=FIVE, GlobalSecondaryIndexes=[index("gsi", "sk")])
    error = bench.update_refused(**members)
    assert error[0] == code
    assert text in error[1]


def test_vector_indexes_wait_for_the_end_of_an_upgrade(bench: Bench) -> None:
    older = Bench(level=VECTORS_LEVEL - 1)
    older.table()
    assert "trizone upgrade finish" in older.update_refused(**updates({"Create": NEAR}))[1]
    assert "trizone upgrade finish" in older.refused("CreateTable", TableName="new", VectorIndexes=[NEAR], **KEYS)[1]
    bench.table(VectorIndexes=[NEAR])
    assert not is_command_allowed(bench.commands[-1], VECTORS_LEVEL - 1)
