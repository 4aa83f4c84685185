"""UpdateTable: creating and deleting global indexes, and invalid updates."""

from typing import Any

import pytest
from control_bench import (
    ARN,
    IN_USE,
    INVALID,
    LIMIT,
    NOT_FOUND,
    ONE_INDEX_AT_A_TIME,
    PROVISIONED,
    STILL_IN_USE,
    UNITS,
    VALIDATION,
    Bench,
    index_updates,
)
from refusals import refusal
from table_builder import GlobalIndex, LocalIndex, attribute_definitions

from dynamo.limits import GLOBAL_INDEXES_MAX
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit


@pytest.fixture
def bench() -> Bench:
    return Bench()


INDEXES = LocalIndex("lsi", "pk, local"), GlobalIndex("old", "hash, range")


def creation(name: str, key: str, *, defines: str) -> dict[str, Any]:
    """UpdateTable members that create an index, with AttributeDefinitions that may differ from its key."""
    return GlobalIndex(name, key).creation() | {"AttributeDefinitions": attribute_definitions(defines)}


@pytest.mark.parametrize("keys", ["g", "g, pk", "g, sk"])
def test_new_index_cannot_change_the_type_of_a_table_key_attribute(bench: Bench, keys: str) -> None:
    bench.create_table(*INDEXES)
    response = bench.update(**creation("gsi", keys, defines="g, pk N, sk N"))
    assert response["AttributeDefinitions"] == attribute_definitions("g", "hash", "local", "pk", "range", "sk")


@pytest.mark.parametrize("is_used", [True, False])
@pytest.mark.parametrize("name", ["local", "hash", "range"])
def test_new_index_can_reuse_an_index_key_attribute_but_not_change_its_type(
    bench: Bench, name: str, is_used: bool
) -> None:
    bench.create_table(*INDEXES)
    keys = f"g, {name}" if is_used else "g"
    assert refusal(bench.update, **creation("gsi", keys, defines=f"g, {name} N")) == (
        VALIDATION,
        INVALID + "Attributes cannot be redefined. Please check that your attribute has the same type as previously "
        f"defined. Existing schema: Schema:[SchemaElement: key{{{name}:S:HASH}}] "
        f"New schema: Schema:[SchemaElement: key{{{name}:N:HASH}}]",
    )
    response = bench.update(**creation("gsi", keys, defines=f"g, {name}"))
    assert response["AttributeDefinitions"] == attribute_definitions("g", "hash", "local", "pk", "range", "sk")


def test_key_attribute_type_can_change_once_its_index_is_fully_deleted(bench: Bench) -> None:
    bench.create_table(*INDEXES)
    request, deletion = GlobalIndex("gsi", "g, hash N").creation(), {"Delete": {"IndexName": "old"}}
    both = request | index_updates(deletion, *request["GlobalSecondaryIndexUpdates"])
    assert refusal(bench.update, **both) == (LIMIT, ONE_INDEX_AT_A_TIME)
    bench.update(**index_updates(deletion))
    assert refusal(bench.update, **request) == (LIMIT, ONE_INDEX_AT_A_TIME)
    bench.forget_index("old")
    assert {"AttributeName": "hash", "AttributeType": "N"} in bench.update(**request)["AttributeDefinitions"]


def test_an_index_is_added_built_and_deleted(bench: Bench) -> None:
    bench.create_table()
    response = bench.update(**GlobalIndex("gsi", "g, pk").creation())
    assert response["TableStatus"] == "UPDATING"
    assert response["AttributeDefinitions"] == attribute_definitions("g", "pk", "sk")

    def statuses() -> tuple[str, str, object]:
        table = bench.describe()
        (described,) = table["GlobalSecondaryIndexes"]
        return table["TableStatus"], described["IndexStatus"], described.get("Backfilling")

    assert statuses() == ("UPDATING", "CREATING", False)
    bench.set_index_state("gsi", pb.INDEX_BACKFILLING)
    assert statuses() == ("ACTIVE", "CREATING", True)
    bench.set_index_state("gsi", pb.INDEX_ACTIVE)
    assert statuses() == ("ACTIVE", "ACTIVE", None)
    response = bench.update(**index_updates({"Delete": {"IndexName": "gsi"}}))
    assert (response["TableStatus"], response["GlobalSecondaryIndexes"][0]["IndexStatus"]) == ("UPDATING", "DELETING")
    assert statuses() == ("UPDATING", "DELETING", None)
    bench.forget_index("gsi")
    table = bench.describe()
    assert table["TableStatus"] == "ACTIVE"
    assert "GlobalSecondaryIndexes" not in table
    assert table["AttributeDefinitions"] == attribute_definitions("pk", "sk")


@pytest.mark.parametrize("state", ["creating", "backfilling", "deleting"])
def test_table_changes_are_refused_while_an_index_is_created_or_deleted(bench: Bench, state: str) -> None:
    bench.create_table(GlobalIndex("old", "g"))
    if state == "deleting":
        bench.update(**index_updates({"Delete": {"IndexName": "old"}}))
        deletion_error = "Index is being deleted. Table: music Index: old"
        name = "old"
    else:
        bench.update(**GlobalIndex("new", "g").creation())
        name = "new"
        deletion_error = (
            "Index creation is in resource allocation phase. Retry deletion during backfilling phase or when the index "
            "is active. Table: music Index: new"
        )
    if state == "backfilling":
        bench.set_index_state("new", pb.INDEX_BACKFILLING)
    assert refusal(bench.update, **GlobalIndex("other", "g").creation()) == (LIMIT, ONE_INDEX_AT_A_TIME)
    if state != "backfilling":
        assert refusal(bench.update, **index_updates({"Delete": {"IndexName": name}})) == (
            IN_USE,
            STILL_IN_USE + deletion_error,
        )
    assert refusal(bench.call, "DeleteTable", TableName="music") == (
        IN_USE,
        STILL_IN_USE + "Cannot delete table while indexes are being created, updated, or deleted.",
    )
    if state != "backfilling":
        action = "deleted" if state == "deleting" else "created"
        message = f"Can't change table IOPS when an index is being {action}. Table: music Indexes: [{name}]"
        assert refusal(bench.update, **PROVISIONED) == (IN_USE, STILL_IN_USE + message)
    bench.call("TagResource", ResourceArn=ARN, Tags=[{"Key": "a", "Value": "b"}])


def test_backfilling_index_can_be_deleted(bench: Bench) -> None:
    bench.create_table()
    bench.update(**GlobalIndex("new", "g").creation())
    bench.set_index_state("new", pb.INDEX_BACKFILLING)
    response = bench.update(**index_updates({"Delete": {"IndexName": "new"}}))
    assert (response["TableStatus"], response["GlobalSecondaryIndexes"][0]["IndexStatus"]) == ("UPDATING", "DELETING")


UPDATE_OF_MISSING_INDEX = {"Update": {"IndexName": "ghost", "OnDemandThroughput": {"MaxReadRequestUnits": 1}}}
AT_LEAST = (
    "At least one of ProvisionedThroughput, BillingMode, UpdateStreamEnabled, GlobalSecondaryIndexUpdates or "
    "SSESpecification or ReplicaUpdates is required"
)
NEITHER = (
    INVALID + "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST"
)
ALONE = " must be the only operation in the request"
ONLY_UPDATES = (
    INVALID + "The only Updates for index: old when TableThroughputMode is PAY_PER_REQUEST can be to "
    "OnDemandThroughput, WarmThroughput"
)


@pytest.mark.parametrize(
    ("members", "error"),
    [
        pytest.param({}, (VALIDATION, AT_LEAST), id="nothing"),
        pytest.param(index_updates(), (VALIDATION, AT_LEAST), id="an empty list alone"),
        pytest.param({"WarmThroughput": {}}, (VALIDATION, AT_LEAST), id="an empty structure alone"),
        pytest.param(
            {"TableClass": "STANDARD"} | index_updates(),
            (VALIDATION, INVALID + "List of GlobalSecondaryIndexUpdates is empty"),
            id="an empty list with a change",
        ),
        pytest.param(
            index_updates({}),
            (
                VALIDATION,
                INVALID + "One of GlobalSecondaryIndexUpdate.Update, GlobalSecondaryIndexUpdate.Create, "
                "GlobalSecondaryIndexUpdate.Delete must not be null",
            ),
            id="an update without an action",
        ),
        pytest.param(
            index_updates({"Delete": {"IndexName": "old"}, "Update": {"IndexName": "old"}}),
            (
                VALIDATION,
                INVALID + "Only one global secondary index action is allowed per GlobalSecondaryIndexUpdate object",
            ),
            id="two actions in one update",
        ),
        pytest.param(
            index_updates({"Delete": {"IndexName": "old"}}, {"Update": {"IndexName": "old"}}),
            (
                VALIDATION,
                INVALID + "Only one global secondary index update per index is allowed simultaneously. Index: old",
            ),
            id="one index twice",
        ),
        pytest.param(
            index_updates({"Delete": {"IndexName": "old"}}, {"Delete": {"IndexName": "ghost"}}),
            (LIMIT, ONE_INDEX_AT_A_TIME),
            id="two deletions",
        ),
        pytest.param(
            index_updates(UPDATE_OF_MISSING_INDEX),
            (NOT_FOUND, "Requested resource not found: Index ghost for table music"),
            id="no such index",
        ),
        pytest.param(
            index_updates({"Delete": {"IndexName": "local"}}),
            (VALIDATION, "Cannot delete an index that is not a GlobalSecondaryIndex: local"),
            id="a local index deleted",
        ),
        pytest.param(
            index_updates({"Update": {"IndexName": "old"}}),
            (VALIDATION, ONLY_UPDATES),
            id="an index update without change",
        ),
        pytest.param(
            index_updates({"Update": {"IndexName": "old", "ProvisionedThroughput": UNITS}}),
            (VALIDATION, ONLY_UPDATES),
            id="units for an index of an on-demand table",
        ),
        pytest.param(
            index_updates({"Update": {"IndexName": "old", "WarmThroughput": {"ReadUnitsPerSecond": 1}}}),
            (
                VALIDATION,
                INVALID + "Requested ReadUnitsPerSecond for WarmThroughput for index old is lower than current "
                "WarmThroughput, decreasing WarmThroughput is not supported",
            ),
            id="lower warm throughput for an index",
        ),
        pytest.param(
            GlobalIndex("old", "nope").creation(),
            (VALIDATION, "Attempting to create an index which already exists"),
            id="an existing index",
        ),
        pytest.param(
            creation("new", "g", defines=""),
            (VALIDATION, INVALID + "AttributeDefinitions is not specified for index: new"),
            id="an index without definitions",
        ),
        pytest.param(
            creation("new", "x", defines="y"),
            (
                VALIDATION,
                INVALID + "Some index key attributes are not defined in AttributeDefinitions. "
                "Keys: [x], AttributeDefinitions: [y]",
            ),
            id="an index with an undefined key",
        ),
        pytest.param(
            creation("new", "x, pk", defines="x"),
            (
                VALIDATION,
                INVALID + "Some index key attributes are not defined in AttributeDefinitions. "
                "Keys: [x, pk], AttributeDefinitions: [x]",
            ),
            id="an index with a key that only the table defines",
        ),
        pytest.param(
            GlobalIndex("new", "x", ProvisionedThroughput=UNITS).creation(),
            (
                VALIDATION,
                INVALID + "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified for index: new when "
                "BillingMode is PAY_PER_REQUEST",
            ),
            id="a new index with units in an on-demand table",
        ),
        pytest.param({"ProvisionedThroughput": UNITS}, (VALIDATION, NEITHER), id="units for an on-demand table"),
        pytest.param(
            {"ProvisionedThroughput": UNITS, "BillingMode": "PAY_PER_REQUEST"},
            (VALIDATION, INVALID + "ProvisionedThroughput cannot be specified when BillingMode is PAY_PER_REQUEST"),
            id="on demand with units",
        ),
        pytest.param(
            {"BillingMode": "PROVISIONED"},
            (VALIDATION, INVALID + "ProvisionedThroughput must be specified when BillingMode is PROVISIONED"),
            id="provisioned without units",
        ),
        pytest.param(
            PROVISIONED,
            (VALIDATION, INVALID + "ProvisionedThroughput must be specified for index: old"),
            id="provisioned without units for its index",
        ),
        pytest.param(
            {"TableClass": "STANDARD", "BillingMode": "PAY_PER_REQUEST"},
            (VALIDATION, INVALID + "TableClass modification" + ALONE),
            id="table class with something else",
        ),
        pytest.param(
            {"DeletionProtectionEnabled": True} | GlobalIndex("new", "x").creation(),
            (VALIDATION, INVALID + "DeletionProtection modification" + ALONE),
            id="deletion protection with something else",
        ),
        pytest.param(
            {"ProvisionedThroughput": UNITS} | GlobalIndex("new", "x").creation(),
            (VALIDATION, INVALID + "You cannot create or delete index while updating table IOPS"),
            id="units and an index",
        ),
        pytest.param(
            {"OnDemandThroughput": {"MaxReadRequestUnits": 0}},
            (
                VALIDATION,
                INVALID + "Requested MaxReadRequestUnits for OnDemandThroughput for table is outside of valid range",
            ),
            id="on-demand limit of zero",
        ),
        pytest.param(
            {"StreamSpecification": {"StreamEnabled": False}},
            (VALIDATION, "Table has no stream to disable: TableName: music"),
            id="no stream to disable",
        ),
        pytest.param(
            {"StreamSpecification": {"StreamEnabled": True}},
            (VALIDATION, INVALID + "If stream is being enabled then UpdateViewType is required"),
            id="a stream without a view",
        ),
        pytest.param(
            {"ReplicaUpdates": [{"Create": {"RegionName": "eu-west-1"}}], "BillingMode": "PAY_PER_REQUEST"},
            (VALIDATION, INVALID + "Replica modification must be the only operation in the request"),
            id="a replica and more",
        ),
    ],
)
def test_invalid_update_table_request_is_refused_and_changes_nothing(
    bench: Bench, members: dict[str, Any], error: tuple[str, str]
) -> None:
    bench.create_table(LocalIndex("local", "pk, g"), GlobalIndex("old", "g"))
    before = bench.describe()
    assert refusal(bench.update, **members) == error
    assert bench.describe() == before


def test_missing_table_is_reported_before_its_indexes_are_validated(bench: Bench) -> None:
    error = (NOT_FOUND, "Requested resource not found: Table: music not found")
    assert refusal(bench.update, **index_updates(UPDATE_OF_MISSING_INDEX)) == error
    assert refusal(bench.update, **PROVISIONED) == error


def test_global_index_beyond_the_limit_is_refused(bench: Bench) -> None:
    bench.create_table(*(GlobalIndex(f"index-{number}", "g") for number in range(GLOBAL_INDEXES_MAX)))
    code, message = refusal(bench.update, **GlobalIndex("more", "g").creation())
    assert code == LIMIT
    assert "Number of global secondary indexes exceeds per-table limit of 20" in message
