"""Creating, describing, updating and deleting tables, including concurrent changes and lost responses."""

from typing import Any

import pytest
from control_bench import ARN, IN_USE, INVALID, NO_UNITS, PROVISIONED, STILL_IN_USE, UNITS, VALIDATION, WARM, Bench
from recorded_call import REGION
from refusals import refusal
from table_builder import GlobalIndex, LocalIndex, attribute_definitions, key_schema

from router.limits import TABLE_CHANGE_ATTEMPTS_MAX
from topology.catalog.table_changes import CHANGE_IDS_MAX
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

# Two HASH attributes and two RANGE attributes.
WIDE_KEY = key_schema("genre") + key_schema("year, sk, pk")


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_table_with_indexes_is_described_as_it_was_created(bench: Bench) -> None:
    local = LocalIndex("by_year", "pk, year", ["z", "pk", "a"])
    wide = GlobalIndex("wide", "genre", KeySchema=WIDE_KEY, OnDemandThroughput={"MaxReadRequestUnits": 7})
    created = bench.create_table(
        local,
        wide,
        AttributeDefinitions=attribute_definitions("year", "sk", "pk", "genre"),
        TableClass="STANDARD",
        DeletionProtectionEnabled=True,
        OnDemandThroughput={"MaxWriteRequestUnits": 9},
    )
    now_s = bench.clock.wall_ms() / 1000
    expected: dict[str, Any] = {
        "AttributeDefinitions": attribute_definitions("genre", "pk", "sk", "year"),
        "TableName": "music",
        "KeySchema": key_schema("pk, sk"),
        "TableStatus": "ACTIVE",
        "CreationDateTime": now_s,
        "ProvisionedThroughput": NO_UNITS,
        "TableSizeBytes": 0,
        "ItemCount": 0,
        "TableArn": ARN,
        "TableId": "uuid-0",
        "DeletionProtectionEnabled": True,
        "BillingModeSummary": {"BillingMode": "PAY_PER_REQUEST", "LastUpdateToPayPerRequestDateTime": now_s},
        "TableClassSummary": {"TableClass": "STANDARD"},
        "OnDemandThroughput": {"MaxWriteRequestUnits": 9},
        "WarmThroughput": WARM,
        "LocalSecondaryIndexes": [
            {
                "IndexName": "by_year",
                "KeySchema": key_schema("pk, year"),
                "Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["a", "pk", "z"]},
                "IndexSizeBytes": 0,
                "ItemCount": 0,
                "IndexArn": f"{ARN}/index/by_year",
            }
        ],
        "GlobalSecondaryIndexes": [
            {
                "IndexName": "wide",
                "KeySchema": WIDE_KEY,
                "Projection": {"ProjectionType": "ALL"},
                "IndexStatus": "ACTIVE",
                "ProvisionedThroughput": NO_UNITS,
                "OnDemandThroughput": {"MaxReadRequestUnits": 7},
                "WarmThroughput": WARM,
                "IndexSizeBytes": 0,
                "ItemCount": 0,
                "IndexArn": f"{ARN}/index/wide",
            }
        ],
    }
    assert bench.describe() == expected
    assert created["TableStatus"] == "CREATING"
    assert created["GlobalSecondaryIndexes"][0]["IndexStatus"] == "CREATING"
    assert not {"WarmThroughput", "Backfilling"} & {*created, *created["GlobalSecondaryIndexes"][0]}
    stored_table = bench.state.table_by_name(REGION, "music")
    assert stored_table is not None
    kinds = [pb.INDEX_LOCAL, pb.INDEX_GLOBAL, pb.INDEX_COLLECTION_SIZES]
    assert [index.kind for index in stored_table.indexes] == kinds
    assert {index.state for index in stored_table.indexes} == {pb.INDEX_ACTIVE}


def test_provisioned_table_describes_its_capacity_units(bench: Bench) -> None:
    bench.create_table(
        GlobalIndex("gsi", "g", ProvisionedThroughput=UNITS),
        **PROVISIONED,
    )
    table = bench.describe()
    units = {**UNITS, "NumberOfDecreasesToday": 0}
    warm = {"ReadUnitsPerSecond": 5, "WriteUnitsPerSecond": 6, "Status": "ACTIVE"}
    for described in (table, table["GlobalSecondaryIndexes"][0]):
        assert (described["ProvisionedThroughput"], described["WarmThroughput"]) == (units, warm)
    assert "BillingModeSummary" not in table


def test_table_without_lsis_does_not_track_item_collection_sizes(bench: Bench) -> None:
    bench.create_table()
    stored_table = bench.state.table_by_name(REGION, "music")
    assert stored_table is not None
    assert not stored_table.indexes
    assert not {"LocalSecondaryIndexes", "GlobalSecondaryIndexes"} & bench.describe().keys()


FOREIGN_ARN = f"arn:aws:dynamodb:{REGION}:999999999999:table/music"


@pytest.mark.parametrize(
    ("name", "members"),
    [
        pytest.param("DescribeTable", {"TableName": FOREIGN_ARN}, id="described"),
        pytest.param("DeleteTable", {"TableName": FOREIGN_ARN}, id="deleted"),
        pytest.param("UpdateTable", {"TableName": FOREIGN_ARN, "DeletionProtectionEnabled": True}, id="updated"),
        pytest.param("TagResource", {"ResourceArn": FOREIGN_ARN, "Tags": [{"Key": "a", "Value": "b"}]}, id="tagged"),
        pytest.param("ListTagsOfResource", {"ResourceArn": FOREIGN_ARN}, id="its tags listed"),
    ],
)
def test_table_arn_of_another_account_is_denied(bench: Bench, name: str, members: dict[str, Any]) -> None:
    bench.create_table()
    assert refusal(bench.call, name, **members) == (
        "AccessDeniedException",
        f"User: arn:aws:iam::000000000000:root is not authorized to perform: dynamodb:{name} on resource: "
        f"{FOREIGN_ARN} because no resource-based policy allows the dynamodb:{name} action. "
        "Trizone has only one account: use 000000000000 in ARNs, or create the cluster with --account-id",
    )
    assert bench.call("DescribeTable", TableName=ARN)["Table"]["TableStatus"] == "ACTIVE"


def test_warm_throughput_can_be_raised_but_not_lowered(bench: Bench) -> None:
    bench.create_table()
    bench.update(WarmThroughput={"ReadUnitsPerSecond": 13000})
    assert bench.describe()["WarmThroughput"] == WARM | {"ReadUnitsPerSecond": 13000}
    code, message = refusal(bench.update, WarmThroughput={"ReadUnitsPerSecond": 12999})
    assert (code, message.startswith(INVALID)) == (VALIDATION, True)


def test_table_class_change_is_described_with_its_time(bench: Bench) -> None:
    bench.create_table()
    bench.clock.advance(5)
    assert bench.update(TableClass="STANDARD_INFREQUENT_ACCESS")["TableStatus"] == "UPDATING"
    assert bench.describe()["TableClassSummary"] == {
        "TableClass": "STANDARD_INFREQUENT_ACCESS",
        "LastUpdateDateTime": bench.clock.wall_ms() / 1000,
    }


def test_table_class_can_be_changed_twice_in_30_days(bench: Bench) -> None:
    bench.create_table()
    bench.update(TableClass="STANDARD_INFREQUENT_ACCESS")
    bench.clock.advance(29 * 86400)
    bench.update(TableClass="STANDARD")
    bench.update(TableClass="STANDARD")
    assert refusal(bench.update, TableClass="STANDARD_INFREQUENT_ACCESS") == (
        "LimitExceededException",
        "Subscriber limit exceeded: Updates to TableClass are limited to 2 times in 30 day(s).",
    )
    bench.clock.advance(86400)
    bench.update(TableClass="STANDARD_INFREQUENT_ACCESS")
    assert refusal(bench.update, TableClass="STANDARD").code == "LimitExceededException"


PROTECTED = (
    VALIDATION,
    "Resource cannot be deleted as it is currently protected against deletion. Disable deletion protection first.",
)


def test_delete_table_fails_if_deletion_protection_is_enabled_concurrently(bench: Bench) -> None:
    bench.create_table()
    bench.conflicts_left, bench.concurrent_change = 1, bench.protect_concurrently
    assert refusal(bench.call, "DeleteTable", TableName="music") == PROTECTED
    assert bench.describe()["TableStatus"] == "ACTIVE"


@pytest.mark.parametrize(
    ("concurrent_change", "uuid"),
    [("tag_concurrently", "uuid-0"), ("replace_concurrently", "newer")],
    ids=["a tagged table", "a new table with the same name"],
)
def test_delete_table_is_retried_after_a_concurrent_change_to_the_table(
    bench: Bench, concurrent_change: str, uuid: str
) -> None:
    bench.create_table()
    bench.conflicts_left, bench.concurrent_change = 1, getattr(bench, concurrent_change)
    description = bench.call("DeleteTable", TableName="music")["TableDescription"]
    assert (description["TableStatus"], description["TableId"]) == ("DELETING", uuid)
    assert bench.describe()["TableStatus"] == "DELETING"


def test_delete_table_gives_up_after_too_many_concurrent_table_changes(bench: Bench) -> None:
    bench.create_table()
    bench.conflicts_left = TABLE_CHANGE_ATTEMPTS_MAX + 1
    assert refusal(bench.call, "DeleteTable", TableName="music") == (
        IN_USE,
        f"{STILL_IN_USE}Table is being updated: music",
    )
    assert (bench.conflicts_left, bench.describe()["TableStatus"]) == (0, "ACTIVE")


def test_table_update_that_loses_a_race_is_reapplied_to_the_latest_state(bench: Bench) -> None:
    bench.create_table()
    bench.conflicts_left = 2
    bench.call("TagResource", ResourceArn=ARN, Tags=[{"Key": "ours", "Value": "2"}])
    tags_now = bench.call("ListTagsOfResource", ResourceArn=ARN)["Tags"]
    assert [tag["Key"] for tag in tags_now] == ["theirs-2", "theirs-3", "ours"]


def test_table_update_fails_with_resource_in_use_after_too_many_conflicts(bench: Bench) -> None:
    bench.create_table()
    bench.conflicts_left = TABLE_CHANGE_ATTEMPTS_MAX + 1
    error = (IN_USE, f"{STILL_IN_USE}Table is being updated: music")
    assert refusal(bench.update, DeletionProtectionEnabled=True) == error
    assert bench.conflicts_left == 0


def tag_as_another_router(bench: Bench, times: int) -> None:
    bench.copy.replace(bench.state.catalog)
    for number in range(times):
        bench.call("TagResource", ResourceArn=ARN, Tags=[{"Key": "owner", "Value": f"theirs-{number}"}])


def test_table_update_with_a_lost_response_succeeds_without_undoing_later_updates(bench: Bench) -> None:
    bench.create_table()
    bench.after_lost_response = lambda: tag_as_another_router(bench, times=CHANGE_IDS_MAX - 1)
    bench.call("TagResource", ResourceArn=ARN, Tags=[{"Key": "owner", "Value": "ours"}])
    assert bench.call("ListTagsOfResource", ResourceArn=ARN)["Tags"][0]["Value"].startswith("theirs")


def test_table_update_returns_500_if_its_outcome_cannot_be_determined(bench: Bench) -> None:
    bench.create_table()
    bench.after_lost_response = lambda: tag_as_another_router(bench, times=CHANGE_IDS_MAX)
    error = refusal(bench.call, "TagResource", ResourceArn=ARN, Tags=[{"Key": "owner", "Value": "ours"}])
    assert error.code == "InternalServerError"
    assert bench.call("ListTagsOfResource", ResourceArn=ARN)["Tags"][0]["Value"].startswith("theirs")


def test_table_update_is_retried_when_a_conflict_response_is_lost(bench: Bench) -> None:
    bench.create_table()
    bench.conflicts_left, bench.after_lost_response = 1, lambda: None
    bench.call("TagResource", ResourceArn=ARN, Tags=[{"Key": "ours", "Value": ""}])
    assert [tag["Key"] for tag in bench.call("ListTagsOfResource", ResourceArn=ARN)["Tags"]] == ["theirs-2", "ours"]


def test_deletion_whose_response_is_lost_succeeds(bench: Bench) -> None:
    bench.create_table()
    bench.after_lost_response = lambda: None
    assert bench.call("DeleteTable", TableName="music")["TableDescription"]["TableStatus"] == "DELETING"


def test_retried_delete_table_does_not_delete_a_recreated_table(bench: Bench) -> None:
    bench.create_table()
    bench.after_lost_response = bench.replace_concurrently
    assert bench.call("DeleteTable", TableName="music")["TableDescription"]["TableStatus"] == "DELETING"
    assert bench.describe()["TableStatus"] == "ACTIVE"


@pytest.mark.parametrize(("state", "action"), [(pb.TABLE_CREATING, "created"), (pb.TABLE_DELETING, "deleted")])
def test_table_being_created_or_deleted_cannot_be_updated_or_tagged(bench: Bench, state: int, action: str) -> None:
    bench.create_table()
    bench.apply(pb.CatalogCommand(delete_table=pb.DeleteTable(name="music", region=REGION)))
    if state == pb.TABLE_CREATING:
        stored_table = bench.state.table_by_name(REGION, "music")
        assert stored_table is not None
        bench.apply(pb.CatalogCommand(forget_table=pb.ForgetTable(table_id=stored_table.table_id)))
        key = pb.KeyAttribute(name="pk", type=pb.KEY_S)
        command = pb.CreateTable(name="music", region=REGION, partition_key=key, tables_max=5)
        bench.apply(pb.CatalogCommand(create_table=command))
    error = (IN_USE, f"{STILL_IN_USE}Table is being {action}: music")
    assert refusal(bench.update, DeletionProtectionEnabled=True) == error
    assert refusal(bench.call, "TagResource", ResourceArn=ARN, Tags=[{"Key": "a", "Value": "b"}]) == error
    name = "CREATING" if state == pb.TABLE_CREATING else "DELETING"
    assert refusal(bench.call, "DescribeTimeToLive", TableName="music") == (
        VALIDATION,
        f"Cannot describe time to live while table is in {name} state: Current table state is {name}",
    )
