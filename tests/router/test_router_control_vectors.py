"""CreateTable and UpdateTable with vector indexes: their descriptions, states and errors."""

from typing import Any

import pytest
from control_bench import (
    ARN,
    IN_USE,
    KEY,
    LIMIT,
    NOT_FOUND,
    ONE_INDEX_AT_A_TIME,
    PROVISIONED,
    VALIDATION,
    Bench,
    index_updates,
)
from refusals import refusal, refused
from table_builder import GlobalIndex, attribute_definitions, table_definition
from vector_requests import vector_index

from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

NEAR = vector_index("near")
DELETION = {"Delete": {"IndexName": "near"}}
FIVE = [NEAR, *[vector_index(f"near{number}") for number in range(4)]]


@pytest.fixture
def bench() -> Bench:
    return Bench()


def updates(*entries: dict[str, Any]) -> dict[str, Any]:
    return {"VectorIndexUpdates": list(entries)}


def test_vector_index_description_matches_its_definition(bench: Bench) -> None:
    defined, attributes = (
        vector_index("near", hashed="t", filters=["sk", "a"]),
        attribute_definitions("a", "pk", "sk", "t"),
    )
    created = bench.create_table(VectorIndexes=[defined], AttributeDefinitions=attributes)
    described = defined | {"IndexArn": f"{ARN}/index/near", "IndexSizeBytes": 0, "ItemCount": 0}
    assert created["VectorIndexes"] == [described | {"IndexStatus": "CREATING"}]
    assert bench.describe()["VectorIndexes"] == [described | {"IndexStatus": "ACTIVE"}]
    assert created["AttributeDefinitions"] == attributes
    assert "GlobalSecondaryIndexes" not in created


def test_added_vector_index_reports_creating_backfilling_and_deleting(bench: Bench) -> None:
    def states() -> tuple[str, str, bool | None]:
        table = bench.describe()
        (described,) = table["VectorIndexes"]
        return table["TableStatus"], described["IndexStatus"], described.get("Backfilling")

    bench.create_table()
    bench.update(**updates({"Create": NEAR}))
    assert states() == ("UPDATING", "CREATING", False)
    assert refusal(bench.update, **updates(DELETION)).code == IN_USE
    bench.set_index_state("near", pb.INDEX_BACKFILLING)
    assert states() == ("ACTIVE", "CREATING", True)
    assert refusal(bench.call, "DeleteTable", TableName="music").code == IN_USE
    assert refusal(bench.update, **updates({"Create": NEAR})).code == IN_USE
    assert refusal(bench.update, **GlobalIndex("gsi", "g").creation()) == (LIMIT, ONE_INDEX_AT_A_TIME)
    bench.update(**updates(DELETION))
    assert states() == ("UPDATING", "DELETING", None)


@pytest.mark.parametrize(
    ("entries", "members", "text"),
    [
        ([], {}, "List of VectorIndexes is empty"),
        ([NEAR], PROVISIONED, "only supported for PAY_PER_REQUEST tables"),
        ([*FIVE, vector_index("sixth")], {}, "VectorIndex count exceeds the per-table limit of 5"),
        ([NEAR], {"GlobalSecondaryIndexes": [GlobalIndex("near", "sk").definition]}, "Duplicate index name: near"),
        ([NEAR | {"Dimensions": 4097}], {}, "between 1 and 4096 inclusive"),
        ([NEAR | {"Dimensions": 0}], {}, "greater than or equal to 1"),
        ([NEAR, vector_index("wide", Dimensions=3)], {}, "must use the same dimensions"),
        ([NEAR | {"VectorAttribute": {"AttributeName": "pk"}}], {}, "Conflicting attribute definition for 'pk'"),
        ([NEAR | {"Projection": {}}], {}, "Unknown ProjectionType"),
        (
            [NEAR],
            {"AttributeDefinitions": attribute_definitions("pk", "sk", "x")},
            "Some AttributeDefinitions are not used",
        ),
        ([vector_index("near", hashed="x")], {}, "not defined in attribute definitions"),
        ([vector_index("near", hashed="pk", filters=["pk"])], {}, "duplicate AttributeName"),
        ([vector_index("near", filters=map(str, range(19)))], {}, "INLINE_FILTER count less than or equal to 18"),
    ],
)
def test_table_with_an_invalid_vector_index_is_refused(
    bench: Bench, entries: list[Any], members: dict[str, Any], text: str
) -> None:
    with refused(VALIDATION, text):
        bench.call("CreateTable", **table_definition("music", KEY, VectorIndexes=entries, **members))


@pytest.mark.parametrize(
    ("members", "code", "text"),
    [
        (PROVISIONED, VALIDATION, "only supported for PAY_PER_REQUEST tables"),
        (updates({}), VALIDATION, "must not be null"),
        (updates({"Create": NEAR} | DELETION), VALIDATION, "Only one vector index action"),
        (updates(DELETION) | GlobalIndex("new", "g").creation(), LIMIT, ONE_INDEX_AT_A_TIME),
        (updates({"Create": vector_index("gsi")}), VALIDATION, "already exists"),
        (updates({"Create": vector_index("sixth")}), LIMIT, "per-table limit of 5"),
        (updates({"Create": vector_index("wide", Dimensions=3)}), VALIDATION, "key{v:L:2}] New schema: Vector"),
        (updates({"Create": vector_index("key", VectorAttribute={"AttributeName": "pk"})}), VALIDATION, "{pk:S:HASH}"),
        (GlobalIndex("new", "v").creation(), VALIDATION, "Attributes cannot be redefined"),
        (updates({"Delete": {"IndexName": "gsi"}}), NOT_FOUND, "Index gsi for table music"),
        (index_updates(DELETION), VALIDATION, "not a GlobalSecondaryIndex"),
    ],
)
def test_invalid_vector_index_update_is_refused(bench: Bench, members: dict[str, Any], code: str, text: str) -> None:
    bench.create_table(GlobalIndex("gsi", "sk"), VectorIndexes=FIVE)
    with refused(code, text):
        bench.update(**members)
