"""Membership and shared settings of global tables, over a catalog that applies commands immediately."""

from copy import deepcopy
from dataclasses import astuple, replace
from itertools import permutations
from typing import Any

import orjson
import pytest
from control_bench import PROVISIONED, Bench
from refusals import refused
from table_builder import GlobalIndex, provisioned
from vector_requests import vector_index
from vector_table import ADD_NEAR, DELETE_NEAR, VECTOR_TABLE

from dynamo.indexes import IndexState
from dynamo.limits import ITEM_BYTES_MAX
from dynamo.requests.replica_updates import parse_replica_updates
from router.operations.replicas import rules
from router.operations.replicas.shared_settings import DEFINITION, Key, join_settings, settings_for, share
from router.operations.replicas.table_settings import values_of
from router.operations.table_description import warm_throughput
from services.global_tables.capacity import set_capacity
from services.global_tables.cursors import Cursor
from services.global_tables.following import plan_following, plan_sharing, replica_table
from services.global_tables.membership import lost_leaver_updates, merge_group, next_membership, record_contact
from topology.catalog.global_tables import DEPARTED_MEMBERS_MAX, outbox_name, own_member
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

Json = dict[str, Any]
CREATING, ACTIVE, LEAVING, GONE = pb.MEMBER_CREATING, pb.MEMBER_ACTIVE, pb.MEMBER_LEAVING, pb.MEMBER_GONE
READ = "ReadCapacityUnits"


def member(number: int, state: pb.MemberState = ACTIVE, **fields: Any) -> pb.Member:
    return pb.Member(id=number, region=f"r{number}", state=state, is_copied=state != CREATING, **fields)


def group(*members: pb.Member, **fields: Any) -> pb.GlobalTable:
    """A global table as its first member sees it."""
    return pb.GlobalTable(id="g", own_id=members[0].id, members=members, **fields)


def outbox(known: pb.GlobalTable) -> pb.Stream:
    return pb.Stream(consumer=outbox_name(known), job_json=b"[]")


def table_of(bench: Bench) -> TableInfo:
    (table,) = bench.copy.tables.by_id.values()
    return table


def replica(known: pb.GlobalTable, *indexes: GlobalIndex, **members: Any) -> Bench:
    bench = Bench()
    bench.create_table(*indexes, **members)
    table = table_of(bench)
    share(known, values_of(table), now_ms=1)
    change = pb.ChangeTable(
        table_id=table.table_id, if_revision=table.revision, global_table=known, enable_streams=[outbox(known)]
    )
    assert bench.apply(pb.CatalogCommand(change_table=change)).outcome == pb.CATALOG_OK
    return bench


def deliver(bench: Bench, received: pb.GlobalTable | None) -> TableInfo:
    assert received is not None
    if command := next_membership(table_of(bench), lambda known: merge_group(known, received)):
        assert bench.apply(pb.CatalogCommand(set_membership=command)).outcome == pb.CATALOG_OK
    return table_of(bench)


def test_global_table_membership_converges_whatever_the_order_of_updates() -> None:
    messages = [group(member(2), member(3, state, source_id=2)) for state in (CREATING, ACTIVE, LEAVING, GONE)]
    for order in permutations(messages):
        known = group(member(1), member(2))
        for received in order:
            merge_group(known, received)
        assert known.members[2] == messages[-1].members[1]


def test_replica_removal_completes_when_its_region_is_unreachable() -> None:
    known = group(member(1), member(2, LEAVING), member(3))
    states = [
        update.state for lost in ({3}, {2}, {2, 3}) for update in lost_leaver_updates(known, lost, is_unreached=True)
    ]
    assert states == [LEAVING, LEAVING]
    merge_group(known, group(member(3), member(2, LEAVING, lost_by=[3])))
    assert lost_leaver_updates(known, {2}, is_unreached=False)[0].state == LEAVING, (
        "the link of member 3 may have healed"
    )
    assert lost_leaver_updates(known, {2}, is_unreached=True)[0].state == GONE


@pytest.mark.parametrize(
    ("own", "peer", "is_recorded"),
    [(ACTIVE, LEAVING, True), (LEAVING, ACTIVE, True), (ACTIVE, ACTIVE, False), (LEAVING, LEAVING, False)],
)
def test_time_of_last_contact_with_a_departing_region_is_saved_periodically(
    own: Any, peer: Any, is_recorded: bool
) -> None:
    known, recorded = group(member(1, own), member(2, peer)), []
    # The last time comes from a clock that was set back.
    for now_ms in (5000, 5500, 6000, 2000):
        record_contact(known, 2, now_ms, leave_wait_ms=8000)
        recorded.append(known.hand_over_contact_ms)
    assert recorded == ([5000, 5000, 6000, 2000] if is_recorded else [0] * 4)


def test_removed_region_cannot_change_the_replica_list_of_a_global_table() -> None:
    known = group(member(1), member(2, GONE), member(3))
    before = deepcopy(known)
    merge_group(known, group(member(2), member(1, GONE)))
    assert known == before
    merge_group(known, group(member(4, source_id=2), member(2), member(1, GONE)))
    assert list(known.members) == [*before.members, member(4, GONE, source_id=2, keeps_table=True)]


@pytest.mark.parametrize(
    ("peer", "is_protected", "is_kept"),
    [
        pytest.param(member(2), False, False, id="deleted"),
        pytest.param(member(2), True, True, id="kept under protection"),
        pytest.param(member(2, LEAVING, remover_id=1), False, True, id="kept when each removed the other"),
    ],
)
@pytest.mark.parametrize("state", [LEAVING, GONE])
def test_removing_a_global_table_replica_deletes_it_unless_protected(
    peer: pb.Member, is_protected: bool, is_kept: bool, state: pb.MemberState
) -> None:
    bench = replica(group(member(1), peer), DeletionProtectionEnabled=is_protected)
    assert deliver(bench, group(member(2), member(1, state, remover_id=2))).is_active == is_kept


def test_global_table_becomes_a_regular_table_when_only_one_replica_remains() -> None:
    bench = replica(group(member(1), member(2)))
    table = deliver(bench, group(member(2, GONE), member(1)))
    assert (table.is_active, table.global_table, table.recordings, bench.copy.recordings) == (True, None, (), {})
    assert [departed.state for departed in bench.copy.tables.departures[0].members] == [GONE, GONE]


def test_new_global_table_replica_is_deleted_if_all_source_regions_are_gone() -> None:
    table = table_of(replica(group(member(2, CREATING), member(1, GONE), member(3, CREATING))))
    command = next_membership(replace(table, state=pb.TABLE_CREATING), lambda _known: None)
    assert command is not None
    assert (own_member(command.group).state, command.deletes_table) == (GONE, True)


def test_adding_two_strongly_consistent_replicas_is_aborted_if_either_fails() -> None:
    new = [member(number, CREATING, source_id=1) for number in (2, 3)]
    bench = replica(group(member(1), *new, is_strong=True))
    deliver(bench, group(member(2, GONE, failure="taken")))
    statuses = {entry["RegionName"]: entry["ReplicaStatus"] for entry in bench.describe()["Replicas"]}
    assert (statuses["r2"], statuses["r3"]) == ("CREATION_FAILED", "DELETING")


def test_retrying_a_failed_replica_creation_clears_the_failed_status() -> None:
    bench = replica(group(member(1), member(2), member(3, CREATING, source_id=1)))
    deliver(bench, group(member(3, GONE, failure="taken")))
    for state, described in ((ACTIVE, ["ACTIVE"]), (GONE, [])):
        deliver(bench, group(member(2), pb.Member(id=4, region="r3", state=state, source_id=2)))
        assert [
            entry["ReplicaStatus"] for entry in bench.describe()["Replicas"] if entry["RegionName"] == "r3"
        ] == described


def test_global_table_replica_arn_is_the_table_arn_in_the_replica_region() -> None:
    described = replica(group(member(1), member(2))).describe()["Replicas"][-1]
    assert described["ReplicaArn"] == "arn:aws:dynamodb:r2:000000000000:table/music"


def rejection(*numbers: int) -> pb.CatalogCommand:
    return pb.CatalogCommand(
        set_membership=pb.SetMembership(group=group(*(member(number, GONE) for number in numbers)))
    )


def test_first_command_wins_a_race_to_create_or_reject_a_replica_table() -> None:
    known, key = group(member(2, CREATING), member(1)), pb.KeyAttribute(name="pk", type=pb.KEY_S)
    table = pb.CreateTable(name="t", region="r2", partition_key=key, tables_max=1, global_table=known)
    table.streams.append(outbox(known))
    for order in permutations([pb.CatalogCommand(create_table=table), rejection(2)]):
        bench = Bench()
        assert [bench.apply(command).outcome for command in order] == [pb.CATALOG_OK, pb.CATALOG_CONFLICT]


def test_only_recently_removed_global_table_replicas_are_remembered() -> None:
    bench = Bench()
    for first in (1, 2, 3):
        bench.apply(rejection(*range(first, first + DEPARTED_MEMBERS_MAX // 2)))
    assert [departure.own_id for departure in bench.copy.tables.departures] == [2, 3]


def test_global_table_settings_converge_whatever_the_order_of_updates() -> None:
    old, one, other = ({"Partition": [[name, "S"]], "Sort": []} for name in ("old", "one", "other"))
    changes: list[tuple[int, Json]] = [(1, {DEFINITION: old, READ: 1}), (2, {READ: 2}), (3, {DEFINITION: None})]
    changes += [(4, {DEFINITION: one}), (4, {DEFINITION: other})]
    for order in permutations(changes):
        known = group(member(1))
        for at_ms, values in order:
            share(received := group(member(2)), {Key("index", name): value for name, value in values.items()}, at_ms)
            join_settings(known, received.settings)
        assert settings_for(known, 1) == {"": {}, "index": {DEFINITION: other}}


def test_latest_change_to_a_global_table_setting_wins_even_if_the_clock_goes_back() -> None:
    known = group(member(1), member(2))
    steps = [(0, 5, [5, 5]), (2, 9, [5, 9]), (2, None, [5, 5]), (2, 8, [5, 8]), (0, 6, [6, 6])]
    for step, (member_id, value, expected) in enumerate(steps):
        share(known, {Key("", READ, member_id): value}, now_ms=100 - step)
        assert [settings_for(known, member_id)[""][READ] for member_id in (1, 2)] == expected


def test_recreating_an_index_in_one_region_recreates_it_in_the_other() -> None:
    here, there = (replica(group(*order), GlobalIndex("one", "g")) for order in permutations([member(1), member(2)]))
    there.update(GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "one"}}])
    there.forget_index("one")
    there.update(**GlobalIndex("one", "h").creation())
    assert [plan_following(table_of(bench)) for bench in (here, there)] == [None, None]
    table = deliver(here, table_of(there).global_table)
    first, second = plan_following(table), plan_following(replace(table, indexes=()))
    assert first is not None
    assert second is not None
    assert (first.delete_indexes, first.add_indexes) == ([table.indexes[0].index_id], [])
    assert second.add_indexes[0].partition_keys[0].name == "h"


@pytest.mark.parametrize(
    "shared",
    [{Key("", "BillingMode"): "PAY_PER_REQUEST"}, {Key("", READ, 1): 5, Key("one", READ, 1): 5}],
    ids=["a switch to on-demand", "lower overrides"],
)
def test_replica_keeps_its_warm_throughput_when_it_adopts_shared_settings(shared: dict[Key, Any]) -> None:
    units = provisioned(read=24_000, write=8000)
    known = group(member(1), member(2))
    table = table_of(replica(known, GlobalIndex("one", "g", **units), BillingMode="PROVISIONED", **units))
    share(known, shared, now_ms=2)
    change = plan_sharing(table, known)
    assert change.settings is not None
    (of_index,) = change.index_settings.values()
    for settings in (change.settings, of_index):
        warm = warm_throughput(settings, change.settings["BillingMode"])
        assert warm == {"ReadUnitsPerSecond": 24_000, "WriteUnitsPerSecond": 8000}
    indexes = (replace(table.indexes[0], settings_json=orjson.dumps(of_index)),)
    assert plan_following(replace(table, settings=change.settings, indexes=indexes, global_table=known)) is None


def test_newer_index_wins_a_conflict_over_an_attribute_type() -> None:
    known = group(member(1), member(2))
    for name, key in (("other", ["w", "S"]), ("earlier", ["v", "S"]), ("later", ["v", "N"])):
        share(known, {Key(name, DEFINITION): {"Partition": [key], "Sort": []}}, now_ms=1)
    assert list(settings_for(known, 1)) == ["", "later", "other"]


def two_replicas(**members: Any) -> list[Bench]:
    return [replica(group(*order), **members) for order in permutations([member(1), member(2)])]


def follow(bench: Bench, other: Bench) -> dict[str, int | None]:
    """Adopt the settings of `other`. Returns the dimensions of each index, with None for a global secondary index."""
    deliver(bench, table_of(other).global_table)
    for _ in range(5):
        for index in table_of(bench).indexes:
            if index.state is IndexState.DELETING:
                bench.forget_index(index.name)
            elif index.state is IndexState.CREATING:
                bench.set_index_state(index.name, pb.INDEX_BACKFILLING)
                bench.set_index_state(index.name, pb.INDEX_ACTIVE)
        if (change := plan_following(table := table_of(bench))) is None:
            return {index.name: index.vector and index.vector.dimensions for index in table.indexes}
        command = pb.ChangeTable(
            table_id=table.table_id,
            if_revision=table.revision,
            settings_json=orjson.dumps(change.settings),
            add_indexes=change.add_indexes,
            delete_indexes=change.delete_indexes,
        )
        assert bench.apply(pb.CatalogCommand(change_table=command)).outcome == pb.CATALOG_OK
    pytest.fail("the replica keeps changing")


def vector_creation(name: str, dimensions: int) -> Json:
    return {"VectorIndexUpdates": [{"Create": vector_index(name, Dimensions=dimensions)}]}


def test_vector_index_survives_a_change_by_a_region_that_has_not_created_it_yet() -> None:
    here, there = two_replicas()
    there.update(**ADD_NEAR)
    deliver(here, table_of(there).global_table)
    here.update(TableClass="STANDARD_INFREQUENT_ACCESS")
    assert follow(there, here) == follow(here, there) == {"near": 2}
    assert here.describe()["VectorIndexes"] == there.describe()["VectorIndexes"]
    here.update(**DELETE_NEAR)
    assert follow(there, here) == follow(here, there) == {}


def test_vector_indexes_are_shared_apart_from_global_secondary_indexes() -> None:
    table = table_of(replica(known := group(member(1), member(2)), **VECTOR_TABLE))
    assert not replica_table(table, known, 2).indexes
    assert [setting.value_json for setting in known.settings if setting.name == DEFINITION] == [b"null"]


@pytest.mark.parametrize(
    ("other", "later_s", "expected"),
    [
        pytest.param(PROVISIONED, -1, {}, id="earlier provisioned billing"),
        pytest.param(PROVISIONED, 1, {}, id="later provisioned billing"),
        pytest.param(vector_creation("near", dimensions=3), 1, {"near": 3}, id="the same name"),
        pytest.param(vector_creation("far", dimensions=2), 1, {"near": 2, "far": 2}, id="the same dimensions"),
        pytest.param(vector_creation("far", dimensions=3), -1, {"near": 2}, id="earlier other dimensions"),
        pytest.param(vector_creation("far", dimensions=3), 1, {"far": 3}, id="later other dimensions"),
        pytest.param(GlobalIndex("keyed", "v").creation(), -1, {"keyed": None}, id="the vector as a key"),
        pytest.param(GlobalIndex("near", "g").creation(), -1, {"near": 2}, id="an earlier global index of that name"),
        pytest.param(
            GlobalIndex("near", "g").creation(), 0, {"near": None}, id="a simultaneous global index of that name"
        ),
        pytest.param(GlobalIndex("near", "g").creation(), 1, {"near": None}, id="a later global index of that name"),
    ],
)
def test_regions_converge_when_vector_index_creation_races_with_another_table_update(
    other: Json, later_s: int, expected: Json
) -> None:
    here, there = two_replicas()
    here.clock.advance(2)
    there.clock.advance(2 + later_s)
    here.update(**ADD_NEAR)
    there.update(**other)
    assert follow(here, there) == follow(there, here) == expected
    assert table_of(here).settings["BillingMode"] == table_of(there).settings["BillingMode"]


def test_vector_indexes_added_concurrently_in_two_regions_stay_within_the_index_limit() -> None:
    here, there = two_replicas(VectorIndexes=[vector_index(f"old{number}") for number in range(4)])
    here.update(**vector_creation("here", dimensions=2))
    there.update(**vector_creation("there", dimensions=2))
    assert follow(here, there) == follow(there, here) == dict.fromkeys(("old0", "old1", "old2", "old3", "here"), 2)


def test_replica_recently_used_as_the_source_of_a_new_replica_cannot_be_removed() -> None:
    known = group(member(1), member(2, source_id=1, protects_source_until_ms=10))
    rules.check_leaving(known, now_ms=10)
    with refused(message_part="acted as a source"):
        rules.check_leaving(known, now_ms=9)


def test_removed_global_table_replicas_still_count_towards_the_replica_limit() -> None:
    with refused(message_part="including those removed"):
        rules.check_replica_limits(
            group(member(1), *(member(number + 2, GONE) for number in range(rules.MEMBERS_MAX - 1))),
            added=1,
            partitions=6,
        )


def test_table_with_many_partitions_is_limited_to_five_regions() -> None:
    four, partitions = group(*map(member, range(1, 5))), 1024
    rules.check_replica_limits(four, added=1, partitions=partitions)
    with refused(message_part="can have 5 replicas"):
        rules.check_replica_limits(four, added=2, partitions=partitions)
    longest = Cursor(rules.MEMBERS_MAX, 10**18 - 1, "f" * 32, 10**13 - 1)
    of_peer = orjson.dumps({str(partition): astuple(longest) for partition in range(partitions)})
    assert 4 * len(of_peer) < 0.9 * ITEM_BYTES_MAX


def updates(action: str, *regions: str, **members: Any) -> list[Json]:
    return [{action: {"RegionName": region, **members}} for region in regions]


@pytest.mark.parametrize(
    ("replicas", "more", "text"),
    [
        ([{}], {}, "no actions specified"),
        (updates("Update", "a"), {}, "no actions specified"),
        (updates("Create", "a", "b"), {}, "more than one create or delete"),
        (updates("Create", "a") + updates("Delete", "b"), {}, "more than one type"),
        (updates("Delete", "a", "a"), {}, "Cannot target multiple"),
        (updates("Create", "a"), {"MultiRegionConsistency": "STRONG"}, "Unsupported replica count"),
        (updates("Delete", "a"), {"MultiRegionConsistency": "STRONG"}, "Only Replica Create"),
        (updates("Create", "a"), {"GlobalTableWitnessUpdates": updates("Create", "b")}, "must be set as STRONG"),
    ],
)
def test_invalid_replica_updates_are_refused(replicas: list[Json], more: Json, text: str) -> None:
    with refused(message_part=text):
        parse_replica_updates({"ReplicaUpdates": replicas, **more})


WRITE_SCALING = "ProvisionedWriteCapacityAutoScalingUpdate"
OFF = {"AutoScalingDisabled": True}
POLICY = {"TargetTrackingScalingPolicyConfiguration": {"TargetValue": 50}}
SCALED = {"MinimumUnits": 1, "MaximumUnits": 2, "ScalingPolicyUpdate": POLICY}


@pytest.mark.parametrize(
    ("members", "text"),
    [
        ({}, "at least one update parameter"),
        ({WRITE_SCALING: {"MinimumUnits": 1}}, "are required unless"),
        ({WRITE_SCALING: {"MinimumUnits": 1, **OFF}}, "must be left blank"),
        ({WRITE_SCALING: {"MinimumUnits": 2, "MaximumUnits": 1, "ScalingPolicyUpdate": {}}}, "less than minimum"),
        ({WRITE_SCALING: SCALED | {"AutoScalingRoleArn": "arn:aws:iam::000000000000:role/own"}}, "iam:PassRole"),
        ({"GlobalSecondaryIndexUpdates": [{WRITE_SCALING: OFF}]}, "a unique name"),
        ({"GlobalSecondaryIndexUpdates": [{"IndexName": "ghost", WRITE_SCALING: OFF}]}, "no global secondary index"),
        ({"ReplicaSettingsUpdate": [{"RegionName": "r9", "ReplicaTableClass": "STANDARD"}]}, "does not exist in"),
        ({"GlobalTableBillingMode": "PAY_PER_REQUEST", "GlobalTableProvisionedWriteCapacityUnits": 1}, "Neither"),
    ],
)
def test_invalid_capacity_settings_are_refused(members: Json, text: str) -> None:
    with refused(message_part=text):
        set_capacity(group(member(1), member(2)), "music", members, 1)
