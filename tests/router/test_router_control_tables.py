"""Tables: how they are made and described, what changes besides indexes and throughput, how they end."""

from __future__ import annotations

from typing import Any

import pytest
from control_bench import (
    ALL,
    ARN,
    IN_USE,
    INVALID,
    NO_UNITS,
    PROVISIONED,
    STILL,
    UNITS,
    VALIDATION,
    WARM,
    Bench,
    definitions,
    index,
    schema,
)
from recorded_call import REGION

from router.limits import TABLE_CHANGE_ATTEMPTS_MAX
from topology.catalog.table_changes import CHANGE_IDS_MAX
from wire import catalog_pb2 as pb
from wire.levels import CHANGE_IDS_LEVEL

pytestmark = pytest.mark.unit


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_a_table_with_indexes_is_described_as_it_was_made(bench: Bench) -> None:
    local = index(
        "by_year", "pk / year", Projection={"ProjectionType": "INCLUDE", "NonKeyAttributes": ["z", "pk", "a"]}
    )
    wide = index("wide", "genre year / sk pk", OnDemandThroughput={"MaxReadRequestUnits": 7})
    created = bench.table(
        AttributeDefinitions=definitions("year", "sk", "pk", "genre"),
        LocalSecondaryIndexes=[local],
        GlobalSecondaryIndexes=[wide],
        TableClass="STANDARD",
        DeletionProtectionEnabled=True,
        OnDemandThroughput={"MaxWriteRequestUnits": 9},
    )
    now_s = bench.clock.wall_ms() / 1000
    expected: dict[str, Any] = {
        "AttributeDefinitions": definitions("genre", "pk", "sk", "year"),
        "TableName": "music",
        "KeySchema": schema("pk / sk"),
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
                "KeySchema": schema("pk / year"),
                "Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["a", "pk", "z"]},
                "IndexSizeBytes": 0,
                "ItemCount": 0,
                "IndexArn": f"{ARN}/index/by_year",
            }
        ],
        "GlobalSecondaryIndexes": [
            {
                "IndexName": "wide",
                "KeySchema": schema("genre year / sk pk"),
                "Projection": ALL,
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
    row = bench.state.table_by_name(REGION, "music")
    assert row is not None
    kinds = [pb.INDEX_LOCAL, pb.INDEX_GLOBAL, pb.INDEX_COLLECTION_SIZES]
    assert [found.kind for found in row.indexes] == kinds
    assert {found.state for found in row.indexes} == {pb.INDEX_ACTIVE}


def test_a_provisioned_table_tells_its_units(bench: Bench) -> None:
    bench.table(
        AttributeDefinitions=definitions("pk", "sk", "g"),
        GlobalSecondaryIndexes=[index("gsi", "g", ProvisionedThroughput=UNITS)],
        **PROVISIONED,
    )
    table = bench.describe()
    units = {**UNITS, "NumberOfDecreasesToday": 0}
    warm = {"ReadUnitsPerSecond": 5, "WriteUnitsPerSecond": 6, "Status": "ACTIVE"}
    for shown in (table, table["GlobalSecondaryIndexes"][0]):
        assert (shown["ProvisionedThroughput"], shown["WarmThroughput"]) == (units, warm)
    assert "BillingModeSummary" not in table


def test_a_table_without_local_indexes_has_no_hidden_one(bench: Bench) -> None:
    bench.table()
    row = bench.state.table_by_name(REGION, "music")
    assert row is not None
    assert not row.indexes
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
def test_a_table_of_another_account_is_not_ours(bench: Bench, name: str, members: dict[str, Any]) -> None:
    bench.table()
    assert bench.refused(name, **members) == (
        "AccessDeniedException",
        f"User: arn:aws:iam::000000000000:root is not authorized to perform: dynamodb:{name} on resource: "
        f"{FOREIGN_ARN} because no resource-based policy allows the dynamodb:{name} action. "
        "Trizone has only one account: use 000000000000 in ARNs, or create the cluster with --account-id",
    )
    assert bench.call("DescribeTable", TableName=ARN)["Table"]["TableStatus"] == "ACTIVE"


def test_a_table_is_warmed_but_never_cooled(bench: Bench) -> None:
    bench.table()
    bench.update(WarmThroughput={"ReadUnitsPerSecond": 13000})
    assert bench.describe()["WarmThroughput"] == WARM | {"ReadUnitsPerSecond": 13000}
    code, message = bench.update_refused(WarmThroughput={"ReadUnitsPerSecond": 12999})
    assert (code, message.startswith(INVALID)) == (VALIDATION, True)


def test_a_table_changes_its_class(bench: Bench) -> None:
    bench.table()
    bench.clock.advance(5)
    assert bench.update(TableClass="STANDARD_INFREQUENT_ACCESS")["TableStatus"] == "UPDATING"
    assert bench.describe()["TableClassSummary"] == {
        "TableClass": "STANDARD_INFREQUENT_ACCESS",
        "LastUpdateDateTime": bench.clock.wall_ms() / 1000,
    }


def test_deletion_protection_holds_until_it_is_taken_off(bench: Bench) -> None:
    bench.table(DeletionProtectionEnabled=True)
    assert bench.refused("DeleteTable", TableName="music") == PROTECTED
    assert bench.update(DeletionProtectionEnabled=False)["DeletionProtectionEnabled"] is False
    assert bench.call("DeleteTable", TableName="music")["TableDescription"]["TableStatus"] == "DELETING"


PROTECTED = (
    VALIDATION,
    "Resource cannot be deleted as it is currently protected against deletion. Disable deletion protection first.",
)


def test_protection_set_while_a_deletion_is_on_its_way_keeps_the_table(bench: Bench) -> None:
    bench.table()
    bench.overtaken, bench.overtake = 1, bench.protect_as_somebody_else
    assert bench.refused("DeleteTable", TableName="music") == PROTECTED
    assert bench.describe()["TableStatus"] == "ACTIVE"


@pytest.mark.parametrize(
    ("overtake", "uuid"),
    [("_tag_as_somebody_else", "uuid-0"), ("replace_as_somebody_else", "newer")],
    ids=["a tagged table", "a newer table of the name"],
)
def test_a_deletion_that_was_overtaken_deletes_what_there_is_by_then(bench: Bench, overtake: str, uuid: str) -> None:
    bench.table()
    bench.overtaken, bench.overtake = 1, getattr(bench, overtake)
    description = bench.call("DeleteTable", TableName="music")["TableDescription"]
    assert (description["TableStatus"], description["TableId"]) == ("DELETING", uuid)
    assert bench.describe()["TableStatus"] == "DELETING"


def test_a_deletion_that_is_always_overtaken_is_given_up(bench: Bench) -> None:
    bench.table()
    bench.overtaken = TABLE_CHANGE_ATTEMPTS_MAX + 1
    assert bench.refused("DeleteTable", TableName="music") == (IN_USE, f"{STILL}Table is being updated: music")
    assert (bench.overtaken, bench.describe()["TableStatus"]) == (0, "ACTIVE")


def test_a_change_that_others_overtook_is_worked_out_again(bench: Bench) -> None:
    bench.table()
    bench.overtaken = 2
    bench.call("TagResource", ResourceArn=ARN, Tags=[{"Key": "ours", "Value": "2"}])
    tags_now = bench.call("ListTagsOfResource", ResourceArn=ARN)["Tags"]
    assert [tag["Key"] for tag in tags_now] == ["theirs-2", "theirs-3", "ours"]


def test_a_change_that_is_always_overtaken_is_given_up(bench: Bench) -> None:
    bench.table()
    bench.overtaken = TABLE_CHANGE_ATTEMPTS_MAX + 1
    error = (IN_USE, f"{STILL}Table is being updated: music")
    assert bench.update_refused(DeletionProtectionEnabled=True) == error
    assert bench.overtaken == 0


def test_change_is_not_retried_before_the_upgrade_is_finished() -> None:
    bench = Bench(level=CHANGE_IDS_LEVEL - 1)
    bench.table()
    bench.after_lost_response = lambda: None
    assert bench.update_refused(DeletionProtectionEnabled=True)[0] == "InternalServerError"
    assert not bench.commands[-1].change_table.change_id


def tag_as_another_router(bench: Bench, times: int) -> None:
    bench.copy.replace(bench.state.catalog)
    for number in range(times):
        bench.call("TagResource", ResourceArn=ARN, Tags=[{"Key": "owner", "Value": f"theirs-{number}"}])


def test_change_whose_response_is_lost_succeeds_and_does_not_undo_later_changes(bench: Bench) -> None:
    bench.table()
    bench.after_lost_response = lambda: tag_as_another_router(bench, times=CHANGE_IDS_MAX - 1)
    bench.call("TagResource", ResourceArn=ARN, Tags=[{"Key": "owner", "Value": "ours"}])
    assert bench.call("ListTagsOfResource", ResourceArn=ARN)["Tags"][0]["Value"].startswith("theirs")


def test_change_whose_id_was_evicted_before_the_retry_stays_unknown(bench: Bench) -> None:
    bench.table()
    bench.after_lost_response = lambda: tag_as_another_router(bench, times=CHANGE_IDS_MAX)
    error = bench.refused("TagResource", ResourceArn=ARN, Tags=[{"Key": "owner", "Value": "ours"}])
    assert error[0] == "InternalServerError"
    assert bench.call("ListTagsOfResource", ResourceArn=ARN)["Tags"][0]["Value"].startswith("theirs")


def test_change_that_was_overtaken_and_lost_its_response_is_planned_again(bench: Bench) -> None:
    bench.table()
    bench.overtaken, bench.after_lost_response = 1, lambda: None
    bench.call("TagResource", ResourceArn=ARN, Tags=[{"Key": "ours", "Value": ""}])
    assert [tag["Key"] for tag in bench.call("ListTagsOfResource", ResourceArn=ARN)["Tags"]] == ["theirs-2", "ours"]


def test_deletion_whose_response_is_lost_succeeds(bench: Bench) -> None:
    bench.table()
    bench.after_lost_response = lambda: None
    assert bench.call("DeleteTable", TableName="music")["TableDescription"]["TableStatus"] == "DELETING"


def test_retried_deletion_leaves_a_new_table_with_the_same_name(bench: Bench) -> None:
    bench.table()
    bench.after_lost_response = bench.replace_as_somebody_else
    assert bench.call("DeleteTable", TableName="music")["TableDescription"]["TableStatus"] == "DELETING"
    assert bench.describe()["TableStatus"] == "ACTIVE"


@pytest.mark.parametrize(("state", "doing"), [(pb.TABLE_CREATING, "created"), (pb.TABLE_DELETING, "deleted")])
def test_a_table_that_is_not_active_is_not_changed(bench: Bench, state: int, doing: str) -> None:
    bench.table()
    if state == pb.TABLE_DELETING:
        bench.apply(pb.CatalogCommand(delete_table=pb.DeleteTable(name="music", region=REGION)))
    else:
        bench.apply(pb.CatalogCommand(delete_table=pb.DeleteTable(name="music", region=REGION)))
        row = bench.state.table_by_name(REGION, "music")
        assert row is not None
        bench.apply(pb.CatalogCommand(forget_table=pb.ForgetTable(table_id=row.table_id)))
        key = pb.KeyAttribute(name="pk", type=pb.KEY_S)
        command = pb.CreateTable(name="music", region=REGION, partition_key=key, tables_max=5)
        bench.apply(pb.CatalogCommand(create_table=command))
    error = (IN_USE, f"{STILL}Table is being {doing}: music")
    assert bench.update_refused(DeletionProtectionEnabled=True) == error
    assert bench.refused("TagResource", ResourceArn=ARN, Tags=[{"Key": "a", "Value": "b"}]) == error
    name = "CREATING" if state == pb.TABLE_CREATING else "DELETING"
    assert bench.refused("DescribeTimeToLive", TableName="music") == (
        VALIDATION,
        f"Cannot describe time to live while table is in {name} state: Current table state is {name}",
    )
