"""UpdateTable and CreateTable: adding and dropping indexes, billing, deletion protection, table class, encryption.

Sources: the API reference (UpdateTable), responses of the service recorded by public suites.
"""

from contextlib import suppress
from typing import Any

import pytest
from conformance_support import (
    INVALID,
    VALIDATION,
    Tables,
    all_items,
    assert_eventually,
    item,
    put_all,
    table_request,
    unwrap,
    values,
)
from refusals import refusal, refused
from table_builder import GlobalIndex, LocalIndex, attribute_definitions, provisioned, wait_active

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

PROVISIONED = provisioned(read=5, write=5)


@pytest.fixture(scope="module")
def unchanged(tables: Tables) -> str:
    """A table with the global index `by_team`, for updates that are refused."""
    return tables.create("pk", indexes=[GlobalIndex("by_team", "team")])


@pytest.fixture(scope="module")
def provisioned_table(tables: Tables) -> str:
    """A table with provisioned throughput, for updates that are refused."""
    return tables.create("pk", **PROVISIONED)


def add(client: Any, table: str, index: GlobalIndex) -> Any:
    return client.update_table(TableName=table, **index.creation())["TableDescription"]


def drop(client: Any, table: str, name: str) -> Any:
    request = [{"Delete": {"IndexName": name}}]
    return client.update_table(TableName=table, GlobalSecondaryIndexUpdates=request)["TableDescription"]


def statuses(description: dict[str, Any]) -> dict[str, str]:
    return {index["IndexName"]: index["IndexStatus"] for index in description.get("GlobalSecondaryIndexes", [])}


# --- indexes ----------------------------------------------------------------------------------------------------------


def test_added_index_contains_existing_items_and_concurrent_writes(tables: Tables) -> None:
    client = tables.client
    table = tables.create("pk", *(item(pk=f"k{n}", team=f"t{n % 2}", score=n) for n in range(60)))
    described = add(client, table, GlobalIndex("by_team", "team, score N"))
    assert described["TableStatus"] == "UPDATING"
    assert statuses(described) == {"by_team": "CREATING"}
    assert {entry["AttributeName"] for entry in described["AttributeDefinitions"]} == {"pk", "team", "score"}
    # Writes continue during the backfill.
    put_all(client, table, [item(pk=f"k{n}", team="t0", score=n) for n in range(60, 80)])
    client.delete_item(TableName=table, Key=item(pk="k0"))
    client.update_item(
        TableName=table, Key=item(pk="k2"), UpdateExpression="SET team = :t", ExpressionAttributeValues=values(t="t1")
    )
    assert statuses(wait_active(client, table)) == {"by_team": "ACTIVE"}
    request = {"KeyConditionExpression": "team = :t", "ExpressionAttributeValues": values(t="t0")}
    expected = [*range(4, 60, 2), *range(60, 80)]
    assert_eventually(
        lambda: [
            int(unwrap(row, "score"))
            for row in all_items(client.query, TableName=table, IndexName="by_team", Limit=13, **request)
        ],
        expected,
    )


def test_backfill_skips_items_with_invalid_index_keys(tables: Tables) -> None:
    client = tables.client
    invalid_keys: list[Any] = [5, None, "", "x" * 2049, ["a"], {"a"}]
    table = tables.create(
        "pk", item(pk="good", team="red"), *(item(pk=f"bad-{n}", team=t) for n, t in enumerate(invalid_keys))
    )
    add(client, table, GlobalIndex("by_team", "team"))
    wait_active(client, table)
    assert_eventually(
        lambda: all_items(client.scan, TableName=table, IndexName="by_team"), [item(pk="good", team="red")]
    )
    # The table keeps the existing items, but refuses new ones with such a key.
    assert client.scan(TableName=table, ConsistentRead=True)["Count"] == 1 + len(invalid_keys)
    assert refusal(client.put_item, TableName=table, Item=item(pk="new", team=5)).code == VALIDATION


def test_an_index_that_is_being_built_cannot_be_read(tables: Tables) -> None:
    client = tables.client
    table = tables.create("pk", *(item(pk=f"k{n}", team="t") for n in range(50)))
    add(client, table, GlobalIndex("by_team", "team"))
    request = {"KeyConditionExpression": "team = :t", "ExpressionAttributeValues": values(t="t")}

    outcomes: list[Any] = []

    def query() -> Any:
        try:
            outcomes.append(client.query(TableName=table, IndexName="by_team", **request)["Count"])
        except client.exceptions.ClientError as error:
            outcomes.append((error.response["Error"]["Code"], error.response["Error"]["Message"]))
        return outcomes[-1]

    assert_eventually(query, 50)
    # Only this error is allowed until the index is ACTIVE. After that, the count may lag briefly.
    errors = {outcome for outcome in outcomes if not isinstance(outcome, int)}
    assert errors <= {(VALIDATION, "Cannot read from backfilling global secondary index: by_team")}


def test_dropping_an_index_keeps_the_items_and_other_indexes(tables: Tables) -> None:
    client = tables.client
    table = tables.create(
        "pk", item(pk="a", team="t"), indexes=[GlobalIndex("by_team", "team"), GlobalIndex("other", "team")]
    )
    described = drop(client, table, "by_team")
    assert statuses(described) == {"by_team": "DELETING", "other": "ACTIVE"}
    assert_eventually(lambda: statuses(wait_active(client, table)), {"other": "ACTIVE"})
    request = {"KeyConditionExpression": "team = :t", "ExpressionAttributeValues": values(t="t")}
    assert refusal(client.query, TableName=table, IndexName="by_team", **request) == (
        VALIDATION,
        "The table does not have the specified index: by_team",
    )
    assert client.get_item(TableName=table, Key=item(pk="a"), ConsistentRead=True)["Item"] == item(pk="a", team="t")


def test_name_of_a_dropped_index_can_be_reused(tables: Tables) -> None:
    client = tables.client
    table = tables.create("pk", item(pk="a", team="t", score=1), indexes=[GlobalIndex("byx", "team")])
    drop(client, table, "byx")
    # Without its last index, the description has no list of indexes.
    assert_eventually(lambda: "GlobalSecondaryIndexes" in wait_active(client, table), False)
    add(client, table, GlobalIndex("byx", "score N"))
    wait_active(client, table)
    request = {"KeyConditionExpression": "score = :s", "ExpressionAttributeValues": values(s=1)}
    assert_eventually(lambda: client.query(TableName=table, IndexName="byx", **request)["Count"], 1)


INDEX_REFUSALS = [
    pytest.param(
        {"GlobalSecondaryIndexUpdates": [{"Delete": {"IndexName": "absent"}}]},
        ("ResourceNotFoundException", "Requested resource not found"),
        id="drop of an index that does not exist",
    ),
    pytest.param(
        {
            "AttributeDefinitions": attribute_definitions("team"),
            "GlobalSecondaryIndexUpdates": [
                {"Create": GlobalIndex("one", "team").definition},
                {"Create": GlobalIndex("two", "team").definition},
            ],
        },
        (
            "LimitExceededException",
            "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table",
        ),
        id="two new indexes at once",
    ),
    pytest.param(
        {},
        (
            VALIDATION,
            "At least one of ProvisionedThroughput, BillingMode, UpdateStreamEnabled, GlobalSecondaryIndexUpdates or "
            "SSESpecification or ReplicaUpdates is required",
        ),
        id="nothing to change",
    ),
]


@pytest.mark.parametrize(("members", "expected"), INDEX_REFUSALS)
def test_invalid_table_update_is_refused(
    client: Any, unchanged: str, members: dict[str, Any], expected: tuple[str, str]
) -> None:
    code, message = refusal(client.update_table, TableName=unchanged, **members)
    assert (code, message.partition(":")[0]) == (expected[0], expected[1].partition(":")[0])


@pytest.mark.parametrize(
    "create",
    [
        pytest.param(GlobalIndex("by_team", "team").definition, id="a name that is taken"),
        pytest.param(GlobalIndex("more", "undefined").definition, id="a key that is not defined"),
        pytest.param(GlobalIndex("no", "team").definition, id="a name that is too short"),
        pytest.param(GlobalIndex("more", "team", "SOME").definition, id="an unknown projection"),
    ],
)
def test_adding_an_invalid_index_is_refused(client: Any, unchanged: str, create: dict[str, Any]) -> None:
    request = {"TableName": unchanged, "GlobalSecondaryIndexUpdates": [{"Create": create}]}
    with refused(VALIDATION):
        client.update_table(AttributeDefinitions=attribute_definitions("team"), **request)
    assert statuses(client.describe_table(TableName=unchanged)["Table"]) == {"by_team": "ACTIVE"}


def test_adding_an_index_during_a_backfill_succeeds_or_fails_with_a_retry_later_error(tables: Tables) -> None:
    client = tables.client
    table = tables.create("pk", *(item(pk=f"k{n}", team="t") for n in range(50)))
    add(client, table, GlobalIndex("by_team", "team"))
    expected = {"by_team": "ACTIVE"}
    # The request may also succeed, if the first index is already complete.
    with suppress(client.exceptions.ResourceInUseException, client.exceptions.LimitExceededException):
        add(client, table, GlobalIndex("by_other", "other"))
        expected["by_other"] = "ACTIVE"
    assert statuses(wait_active(client, table)) == expected


# --- settings ---------------------------------------------------------------------------------------------------------


def test_provisioned_throughput_can_be_changed(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk", **PROVISIONED)
    units = {"ReadCapacityUnits": 10, "WriteCapacityUnits": 7}
    client.update_table(TableName=table, ProvisionedThroughput=units)
    found = wait_active(client, table)["ProvisionedThroughput"]
    assert (found["ReadCapacityUnits"], found["WriteCapacityUnits"]) == (10, 7)
    assert found["NumberOfDecreasesToday"] == 0
    assert "LastIncreaseDateTime" in found


def test_update_to_the_current_throughput_is_refused(client: Any, provisioned_table: str) -> None:
    assert refusal(client.update_table, TableName=provisioned_table, **PROVISIONED) == (
        VALIDATION,
        "The provisioned throughput for the table will not change. The requested value equals the current value. "
        "Current ReadCapacityUnits provisioned for the table: 5. Requested ReadCapacityUnits: 5. "
        "Current WriteCapacityUnits provisioned for the table: 5. Requested WriteCapacityUnits: 5. "
        "Refer to the Amazon DynamoDB Developer Guide for current limits and how to request higher limits.",
    )


def test_billing_mode_can_switch_to_on_demand_and_back(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk", **PROVISIONED)
    assert "BillingModeSummary" not in client.describe_table(TableName=table)["Table"]
    client.update_table(TableName=table, BillingMode="PAY_PER_REQUEST")
    found = wait_active(client, table)
    assert found["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST"
    assert found["ProvisionedThroughput"]["ReadCapacityUnits"] == 0
    client.update_table(TableName=table, BillingMode="PROVISIONED", **PROVISIONED)
    found = wait_active(client, table)
    assert found["BillingModeSummary"]["BillingMode"] == "PROVISIONED"
    assert found["ProvisionedThroughput"]["WriteCapacityUnits"] == 5


@pytest.mark.parametrize(
    "members",
    [
        pytest.param({"BillingMode": "PAY_PER_REQUEST", **PROVISIONED}, id="throughput for an on-demand table"),
        pytest.param(provisioned(read=0, write=1), id="zero throughput"),
        pytest.param({"BillingMode": "SOME"}, id="unknown billing"),
        pytest.param({"TableClass": "SOME"}, id="unknown class"),
    ],
)
def test_invalid_table_settings_are_refused(client: Any, provisioned_table: str, members: dict[str, Any]) -> None:
    assert refusal(client.update_table, TableName=provisioned_table, **members).code == VALIDATION


def test_setting_pay_per_request_on_an_on_demand_table_succeeds(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk")
    client.update_table(TableName=table, BillingMode="PAY_PER_REQUEST")
    assert wait_active(client, table)["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST"


def test_a_protected_table_cannot_be_deleted(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk", item(pk="a"), DeletionProtectionEnabled=True)
    assert client.describe_table(TableName=table)["Table"]["DeletionProtectionEnabled"] is True
    message = refusal(client.delete_table, TableName=table).validation_message
    assert "protected against deletion" in message
    assert client.scan(TableName=table, ConsistentRead=True)["Count"] == 1
    client.update_table(TableName=table, DeletionProtectionEnabled=False)
    assert wait_active(client, table)["DeletionProtectionEnabled"] is False
    client.delete_table(TableName=table)


def test_table_class_can_be_changed(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk")
    client.update_table(TableName=table, TableClass="STANDARD_INFREQUENT_ACCESS")
    assert wait_active(client, table)["TableClassSummary"]["TableClass"] == "STANDARD_INFREQUENT_ACCESS"


def test_maximum_on_demand_throughput_can_be_changed(tables: Tables) -> None:
    limits = {"MaxReadRequestUnits": 10, "MaxWriteRequestUnits": 5}
    client, table = tables.client, tables.create("pk", OnDemandThroughput=limits)
    assert client.describe_table(TableName=table)["Table"]["OnDemandThroughput"] == limits
    limits = {"MaxReadRequestUnits": 20, "MaxWriteRequestUnits": 15}
    client.update_table(TableName=table, OnDemandThroughput=limits)
    assert wait_active(client, table)["OnDemandThroughput"] == limits


def test_a_table_that_does_not_exist_cannot_be_updated(client: Any) -> None:
    assert refusal(client.update_table, TableName="conformance-absent", BillingMode="PAY_PER_REQUEST") == (
        "ResourceNotFoundException",
        "Requested resource not found: Table: conformance-absent not found",
    )


# --- CreateTable ------------------------------------------------------------------------------------------------------

CREATE_REFUSALS = [
    pytest.param(
        "pk",
        [LocalIndex("by_age", "pk, age N")],
        INVALID + "Table KeySchema does not have a range key, which is required when specifying a LocalSecondaryIndex",
        id="local index of a table without sort key",
    ),
    pytest.param(
        "pk, sk N",
        [GlobalIndex("same", "a"), GlobalIndex("same", "b")],
        INVALID + "Duplicate index name: same",
        id="two indexes of one name",
    ),
    pytest.param(
        "pk, sk N",
        [LocalIndex("other_key", "age N, sk N")],
        INVALID + "Index KeySchema does not have the same leading hash key as table KeySchema for index: other_key. "
        "index hash key: age, table hash key: pk",
        id="local index with another partition key",
    ),
    pytest.param(
        "pk, sk N",
        [LocalIndex("just_hash", "pk")],
        INVALID + "Index KeySchema does not have a range key for index: just_hash",
        id="local index without sort key",
    ),
    pytest.param(
        "pk",
        [GlobalIndex("named", "a", [])],
        None,
        id="projection that includes nothing",
    ),
    pytest.param(
        "pk",
        [GlobalIndex("keys", "a", Projection={"ProjectionType": "ALL", "NonKeyAttributes": ["x"]})],
        INVALID + "ProjectionType is ALL, but NonKeyAttributes is specified",
        id="projection ALL with NonKeyAttributes",
    ),
    pytest.param(
        "pk, sk N",
        [LocalIndex(f"lsi-{n}", f"pk, a{n} N") for n in range(6)],
        INVALID + "Number of LocalSecondaryIndexes exceeds per-table limit of 5",
        id="six local indexes",
    ),
    pytest.param(
        "pk",
        [GlobalIndex(f"gsi-{n}", f"a{n} N") for n in range(21)],
        INVALID + "GlobalSecondaryIndex count exceeds the per-table limit of 20",
        id="21 global indexes",
    ),
]


@pytest.mark.parametrize(("key", "indexes", "message"), CREATE_REFUSALS)
def test_create_table_with_invalid_indexes_is_refused(
    client: Any, key: str, indexes: list[Any], message: str | None
) -> None:
    actual = refusal(client.create_table, **table_request(key, indexes=indexes)).validation_message
    assert message in (None, actual)


def test_table_can_have_5_local_and_20_global_indexes(tables: Tables) -> None:
    indexes = [LocalIndex(f"lsi-{n}", f"pk, a{n} N") for n in range(5)]
    indexes += [GlobalIndex(f"gsi-{n}", f"a{n % 5} N", "KEYS_ONLY") for n in range(20)]
    table = tables.create("pk, sk N", item(pk="a", sk=1, a0=5, a1=6), indexes=indexes)
    found = tables.client.describe_table(TableName=table)["Table"]
    assert (len(found["LocalSecondaryIndexes"]), len(found["GlobalSecondaryIndexes"])) == (5, 20)
    assert_eventually(lambda: tables.client.scan(TableName=table, IndexName="gsi-16")["Count"], 1)


@pytest.mark.parametrize(
    ("specification", "message"),
    [
        ({"Enabled": True, "SSEType": "AES256"}, "SSEType AES256 is not supported"),
        ({"Enabled": False, "SSEType": "KMS"}, "SSEType can not be specified if Enabled is false"),
        ({"Enabled": False, "KMSMasterKeyId": "alias/a"}, "KMSMasterKeyId can not be specified if Enabled is false"),
        ({"Enabled": True, "KMSMasterKeyId": "alias/a"}, "SSEType KMS is required if KMSMasterKeyId is specified"),
    ],
)
def test_an_invalid_sse_specification_is_refused(client: Any, specification: dict[str, Any], message: str) -> None:
    request = table_request("pk", SSESpecification=specification)
    assert refusal(client.create_table, **request) == (VALIDATION, INVALID + message)
    update = {"TableName": request["TableName"], "SSESpecification": specification}
    assert refusal(client.update_table, **update) == (VALIDATION, INVALID + message)


def test_default_encryption_has_no_sse_description_and_cannot_be_disabled(tables: Tables) -> None:
    owned = {"SSESpecification": {"Enabled": False}}
    table = tables.create("pk", **owned)
    assert "SSEDescription" not in tables.client.describe_table(TableName=table)["Table"]
    assert refusal(tables.client.update_table, TableName=table, **owned) == (
        VALIDATION,
        INVALID + "Table is already encrypted by default",
    )
