"""The catalog's state machine is total and deterministic, and its version increases exactly when it changes."""

from collections import Counter
from random import Random

import pytest
from google.protobuf.descriptor import FieldDescriptor
from hypothesis import given, settings
from hypothesis import strategies as st
from property_tests import examples

from topology.base.tunables import Name, effective_value
from topology.catalog.founding import bootstrap_catalog
from topology.catalog.state_machine import CatalogState
from topology.placement.splits import ring_of
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

TEXT = """\
nodes:
  - {id: n1, az: az-a, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, port: 7103, metrics_port: 7203}
routers:
  - {id: r1, az: az-a, http_port: 8000, metrics_port: 7211}
"""
HASH_KEY = pb.KeyAttribute(name="pk", type=pb.KEY_S)


def cluster() -> ClusterSettings:
    return load_settings(TEXT, "cluster.yaml")


def bootstrap() -> pb.CatalogCommand:
    return pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=bootstrap_catalog(cluster(), "c-1")))


def bootstrapped() -> CatalogState:
    state = CatalogState()
    state.apply(bootstrap())
    return state


def create(name: str, region: str = "eu", tables_max: int = 3, **fields: object) -> pb.CatalogCommand:
    values = {"partition_key": HASH_KEY, "created_at_ms": 5, "uuid": "u", "settings_json": b"{}"} | fields
    return pb.CatalogCommand(
        create_table=pb.CreateTable(name=name, region=region, tables_max=tables_max, **values)  # type: ignore[arg-type]
    )


def delete(name: str, region: str = "eu", table_id: int = 0, if_revision: int = 0) -> pb.CatalogCommand:
    """Older routers send this command without `table_id` and `if_revision`."""
    command = pb.DeleteTable(name=name, region=region, table_id=table_id, if_revision=if_revision)
    return pb.CatalogCommand(delete_table=command)


def activate(table_id: int) -> pb.CatalogCommand:
    return pb.CatalogCommand(activate_table=pb.ActivateTable(table_id=table_id))


def forget(table_id: int) -> pb.CatalogCommand:
    return pb.CatalogCommand(forget_table=pb.ForgetTable(table_id=table_id))


def change(table_id: int, if_revision: int, **fields: object) -> pb.CatalogCommand:
    command = pb.ChangeTable(table_id=table_id, if_revision=if_revision, **fields)  # type: ignore[arg-type]
    return pb.CatalogCommand(change_table=command)


def index_state(table_id: int, index_id: int, state: int) -> pb.CatalogCommand:
    command = pb.SetIndexState(table_id=table_id, index_id=index_id, state=state)  # type: ignore[arg-type]
    return pb.CatalogCommand(set_index_state=command)


def forget_index(table_id: int, index_id: int) -> pb.CatalogCommand:
    return pb.CatalogCommand(forget_index=pb.ForgetIndex(table_id=table_id, index_id=index_id))


def delay(index_delay_ms: int) -> pb.CatalogCommand:
    return pb.CatalogCommand(set_index_delay=pb.SetIndexDelay(index_delay_ms=index_delay_ms))


def index(name: str, kind: int = pb.INDEX_GLOBAL, **fields: object) -> pb.Index:
    values = {"partition_keys": [HASH_KEY], "sort_keys": [HASH_KEY], "projection": pb.PROJECT_ALL} | fields
    return pb.Index(name=name, kind=kind, **values)  # type: ignore[arg-type]


GLOBAL, LOCAL = index("g"), index("l", pb.INDEX_LOCAL)
SIZES = pb.Index(kind=pb.INDEX_COLLECTION_SIZES)
INDEXES = [GLOBAL, LOCAL, SIZES, index("g2"), index("", pb.INDEX_GLOBAL)]

OK, EXISTS, NOT_FOUND = pb.CATALOG_OK, pb.CATALOG_TABLE_EXISTS, pb.CATALOG_TABLE_NOT_FOUND
NOT_ACTIVE, LIMIT, REFUSED = pb.CATALOG_TABLE_NOT_ACTIVE, pb.CATALOG_LIMIT_EXCEEDED, pb.CATALOG_OUTCOME_UNSPECIFIED
CONFLICT = pb.CATALOG_CONFLICT
BAD_KEY = pb.KeyAttribute(name="sk")

Step = tuple[pb.CatalogCommand, int, int]  # command, expected outcome, expected increase of the version


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param([(pb.CatalogCommand(), REFUSED, 0)], id="an empty command changes nothing"),
        pytest.param(
            [(create("t"), OK, 1), (create("t"), EXISTS, 0), (create("t", "us"), OK, 1)],
            id="a name is unique in its region",
        ),
        pytest.param(
            [(create("t"), OK, 1), (activate(1), OK, 1), (activate(1), OK, 0)],
            id="activating twice is one change",
        ),
        pytest.param(
            [(create("t"), OK, 1), (delete("t"), NOT_ACTIVE, 0)],
            id="a table being created cannot be deleted",
        ),
        pytest.param(
            [
                (create("t"), OK, 1),
                (activate(1), OK, 1),
                (create("t"), EXISTS, 0),
                (delete("t"), OK, 1),
                (delete("t"), NOT_ACTIVE, 0),
                (create("t"), EXISTS, 0),
                (activate(1), NOT_ACTIVE, 0),
                (forget(1), OK, 1),
                (forget(1), OK, 0),
                (delete("t"), NOT_FOUND, 0),
                (activate(1), NOT_FOUND, 0),
                (create("t"), OK, 1),
                (forget(1), OK, 0),
                (activate(2), OK, 1),
            ],
            id="lifecycle of a table, whose name is then reused with a new id",
        ),
        pytest.param(
            [
                (create("t"), OK, 1),
                (delete("t", table_id=1, if_revision=1), NOT_ACTIVE, 0),
                (activate(1), OK, 1),
                (change(1, if_revision=2, settings_json=b'{"DeletionProtectionEnabled":true}'), OK, 1),
                (delete("t", table_id=1, if_revision=2), CONFLICT, 0),
                (delete("t", table_id=9, if_revision=3), CONFLICT, 0),
                (delete("t", table_id=1, if_revision=3), OK, 1),
                (delete("t", table_id=1, if_revision=3), NOT_ACTIVE, 0),
                (forget(1), OK, 1),
                (delete("t", table_id=1, if_revision=3), NOT_FOUND, 0),
            ],
            id="a delete requires the current table id and revision",
        ),
        pytest.param(
            [(create("t"), OK, 1), (forget(1), REFUSED, 0), (activate(1), OK, 1), (forget(1), REFUSED, 0)],
            id="only a table that is being deleted can be forgotten",
        ),
        pytest.param(
            [
                (create("a", tables_max=2), OK, 1),
                (create("b", tables_max=2), OK, 1),
                (create("c", tables_max=2), LIMIT, 0),
                (create("a", tables_max=2), EXISTS, 0),
                (create("c", "us", tables_max=2), OK, 1),
            ],
            id="the table limit counts one region",
        ),
        pytest.param(
            [
                (create(""), REFUSED, 0),
                (create("t", ""), REFUSED, 0),
                (create("t", partition_key=pb.KeyAttribute(name="pk")), REFUSED, 0),
                (create("t", partition_key=None), REFUSED, 0),
                (create("t", sort_key=BAD_KEY), REFUSED, 0),
            ],
            id="a table without name, region or key is refused",
        ),
        pytest.param(
            [
                (create("t", indexes=[index("")]), REFUSED, 0),
                (create("t", indexes=[GLOBAL, GLOBAL]), REFUSED, 0),
                (create("t", indexes=[index("i", 0)]), REFUSED, 0),
                (create("t", indexes=[index("i", partition_keys=[])]), REFUSED, 0),
                (create("t", indexes=[index("i", partition_keys=[HASH_KEY] * 5)]), REFUSED, 0),
                (create("t", indexes=[index("i", sort_keys=[HASH_KEY] * 5)]), REFUSED, 0),
                (create("t", indexes=[index("i", sort_keys=[BAD_KEY])]), REFUSED, 0),
                (create("t", indexes=[index("i", projection=0)]), REFUSED, 0),
                (create("t", indexes=[index("i", pb.INDEX_LOCAL, sort_keys=[])]), REFUSED, 0),
                (create("t", indexes=[index("named", pb.INDEX_COLLECTION_SIZES)]), REFUSED, 0),
                (create("t", indexes=[index("i", partition_keys=[HASH_KEY] * 4, sort_keys=[])]), OK, 1),
            ],
            id="an index without name, kind, key or projection is refused",
        ),
        pytest.param(
            [
                (create("t", indexes=[GLOBAL]), OK, 1),
                (change(1, if_revision=1, settings_json=b"[]"), NOT_ACTIVE, 0),
                (index_state(1, index_id=2, state=pb.INDEX_BACKFILLING), OK, 1),
                (activate(1), OK, 1),
                (change(9, if_revision=1, settings_json=b"[]"), NOT_FOUND, 0),
                (change(1, if_revision=1, settings_json=b"[]"), CONFLICT, 0),
                (change(1, if_revision=3, settings_json=b"[]"), OK, 1),
                (change(1, if_revision=3, settings_json=b"[]"), CONFLICT, 0),
                (change(1, if_revision=4, settings_json=b"[]"), OK, 0),
                (change(1, if_revision=4), OK, 0),
                (delete("t"), OK, 1),
                (change(1, if_revision=5, settings_json=b"{}"), NOT_ACTIVE, 0),
            ],
            id="a change requires the current revision",
        ),
        pytest.param(
            [
                (create("t", indexes=[GLOBAL, LOCAL, SIZES]), OK, 1),
                (activate(1), OK, 1),
                (change(1, if_revision=2, add_indexes=[GLOBAL]), REFUSED, 0),
                (change(1, if_revision=2, add_indexes=[index("l2", pb.INDEX_LOCAL)]), REFUSED, 0),
                (change(1, if_revision=2, add_indexes=[index("i", projection=0)]), REFUSED, 0),
                (change(1, if_revision=2, delete_indexes=[3]), REFUSED, 0),
                (change(1, if_revision=2, delete_indexes=[4]), REFUSED, 0),
                (change(1, if_revision=2, delete_indexes=[9]), REFUSED, 0),
                (change(1, if_revision=2, index_settings=[pb.IndexSettings(index_id=9)]), REFUSED, 0),
                (change(1, if_revision=2, add_indexes=[index("i")]), OK, 1),
            ],
            id="only global indexes can be added or deleted, and names are unique",
        ),
        pytest.param(
            [
                (create("t"), OK, 1),
                (activate(1), OK, 1),
                (change(1, if_revision=2, add_indexes=[GLOBAL]), OK, 1),
                (activate(1), OK, 0),
                (delete("t"), NOT_ACTIVE, 0),
                (change(1, if_revision=3, delete_indexes=[2]), REFUSED, 0),
                (forget_index(1, index_id=2), REFUSED, 0),
                (index_state(1, index_id=9, state=pb.INDEX_ACTIVE), REFUSED, 0),
                (index_state(9, index_id=2, state=pb.INDEX_ACTIVE), NOT_FOUND, 0),
                (index_state(1, index_id=2, state=pb.INDEX_DELETING), REFUSED, 0),
                (index_state(1, index_id=2, state=pb.INDEX_STATE_UNSPECIFIED), REFUSED, 0),
                (index_state(1, index_id=2, state=pb.INDEX_BACKFILLING), OK, 1),
                (index_state(1, index_id=2, state=pb.INDEX_BACKFILLING), OK, 0),
                (index_state(1, index_id=2, state=pb.INDEX_CREATING), OK, 0),
                (delete("t"), NOT_ACTIVE, 0),
                (index_state(1, index_id=2, state=pb.INDEX_ACTIVE), OK, 1),
                (index_state(1, index_id=2, state=pb.INDEX_BACKFILLING), OK, 0),
                (change(1, if_revision=5, delete_indexes=[2]), OK, 1),
                (index_state(1, index_id=2, state=pb.INDEX_ACTIVE), REFUSED, 0),
                (delete("t"), NOT_ACTIVE, 0),
                (forget_index(1, index_id=2), OK, 1),
                (forget_index(1, index_id=2), OK, 0),
                (forget_index(9, index_id=2), OK, 0),
                (delete("t"), OK, 1),
            ],
            id="lifecycle of an added index, which blocks the deletion of its table",
        ),
        pytest.param(
            [(delay(5), OK, 1), (delay(5), OK, 0), (delay(0), OK, 1)], id="setting the index delay is idempotent"
        ),
    ],
)
def test_each_command_has_the_expected_outcome_and_version_change(steps: list[Step]) -> None:
    check_steps([(bootstrap(), OK, 1), *steps])


def test_bootstrap_must_be_the_first_command_and_happens_once() -> None:
    check_steps([(create("t"), REFUSED, 0), (activate(1), REFUSED, 0)])
    check_steps([(bootstrap(), OK, 1), (bootstrap(), pb.CATALOG_ALREADY_BOOTSTRAPPED, 0)])


def check_steps(steps: list[Step]) -> None:
    state = CatalogState()
    for number, (command, outcome, growth) in enumerate(steps):
        before, version = state.snapshot(), state.version
        result = state.apply(command)
        assert (number, result.outcome) == (number, outcome)
        assert state.version - version == growth
        assert result.version == state.version
        assert (state.snapshot() != before) == (growth == 1)


def test_table_commands_return_the_current_table_description() -> None:
    state = bootstrapped()
    sort_key = pb.KeyAttribute(name="sk", type=pb.KEY_N)
    created = state.apply(create("t", sort_key=sort_key, uuid="one", settings_json=b'{"BillingMode":"X"}')).table
    assert created == pb.Table(
        table_id=1,
        name="t",
        region="eu",
        state=pb.TABLE_CREATING,
        partition_key=HASH_KEY,
        sort_key=sort_key,
        created_at_ms=5,
        uuid="one",
        settings_json=b'{"BillingMode":"X"}',
        revision=1,
    )
    assert state.apply(create("t", uuid="two")).table.uuid == "one"
    active, deleting = state.apply(activate(1)).table, state.apply(delete("t")).table
    assert (active.state, active.revision) == (pb.TABLE_ACTIVE, 2)
    assert (deleting.state, deleting.revision) == (pb.TABLE_DELETING, 3)
    assert created.state == pb.TABLE_CREATING
    plain = state.apply(create("plain")).table
    assert not plain.HasField("sort_key")


def state_with_indexes() -> CatalogState:
    state = bootstrapped()
    state.apply(create("t", indexes=[LOCAL, GLOBAL, SIZES]))
    state.apply(create("u"))
    return state


def test_indexes_created_with_a_table_get_consecutive_ids_and_become_active_with_it() -> None:
    state = state_with_indexes()
    table = state.table_by_name("eu", "t")
    assert table is not None
    assert [(row.index_id, row.name, row.kind, row.state) for row in table.indexes] == [
        (2, "l", pb.INDEX_LOCAL, pb.INDEX_CREATING),
        (3, "g", pb.INDEX_GLOBAL, pb.INDEX_CREATING),
        (4, "", pb.INDEX_COLLECTION_SIZES, pb.INDEX_CREATING),
    ]
    assert state.apply(create("v")).table.table_id == 6
    active = state.apply(activate(1)).table
    assert [row.state for row in active.indexes] == [pb.INDEX_ACTIVE] * 3
    assert [row.state for row in table.indexes] == [pb.INDEX_CREATING] * 3


def test_recovered_catalog_does_not_reuse_lost_ids_or_versions() -> None:
    """Partitions may still have rows of a table whose creation was lost, and routers may have the lost catalog."""
    state, forgotten = CatalogState(), CatalogState()
    for command in (bootstrap(), create("a")):
        state.apply(command)
        forgotten.apply(command)
    version, table_id = forgotten.version, forgotten.apply(create("b")).table.table_id
    state.skip_forgotten()
    assert state.version > version + 1
    assert state.apply(create("c")).table.table_id > table_id
    # The same applies if the bootstrap was lost too.
    fresh_state = CatalogState()
    fresh_state.skip_forgotten()
    fresh_state.apply(bootstrap())
    assert fresh_state.apply(create("c")).table.table_id > table_id


def test_catalog_is_recovered_from_a_cached_copy_after_its_raft_log_is_lost() -> None:
    """A node that has a copy proposes no second bootstrap."""
    state, copy = CatalogState(), state_with_indexes().catalog
    state.skip_forgotten(copy)
    assert state.version > copy.version
    assert state.catalog.tables == copy.tables


def test_one_table_change_can_replace_settings_and_add_and_delete_indexes() -> None:
    state = state_with_indexes()
    before = state.apply(activate(1)).table
    fresh = index("fresh", index_id=77, state=pb.INDEX_ACTIVE)
    settings_of_index = pb.IndexSettings(index_id=2, settings_json=b"[2]")
    index_changes = {"add_indexes": [fresh], "delete_indexes": [3], "index_settings": [settings_of_index]}
    after = state.apply(change(1, if_revision=before.revision, settings_json=b"[1]", **index_changes)).table
    assert (after.settings_json, after.revision) == (b"[1]", before.revision + 1)
    assert [(row.index_id, row.name, row.state, row.settings_json) for row in after.indexes] == [
        (2, "l", pb.INDEX_ACTIVE, b"[2]"),
        (3, "g", pb.INDEX_DELETING, b""),
        (4, "", pb.INDEX_ACTIVE, b""),
        (6, "fresh", pb.INDEX_CREATING, b""),
    ]
    state.apply(forget_index(1, index_id=3))
    table = state.apply(index_state(1, index_id=6, state=pb.INDEX_ACTIVE)).table
    assert [row.index_id for row in table.indexes] == [2, 4, 6]


def test_index_delay_survives_snapshot_and_restore() -> None:
    state = state_with_indexes()
    state.apply(delay(250))
    assert state.catalog.index_delay_ms == 250
    other = CatalogState()
    other.restore(state.snapshot())
    assert other.catalog.index_delay_ms == 250


def test_catalog_snapshot_is_not_modified_by_later_commands() -> None:
    state = bootstrapped()
    state.apply(create("t"))
    held = state.catalog
    copy = pb.Catalog.FromString(held.SerializeToString())
    state.apply(activate(1))
    state.apply(create("u"))
    assert held == copy
    assert state.catalog is state.catalog
    assert [table.name for table in state.catalog.tables] == ["t", "u"]


def test_table_lookups_reflect_creation_and_deletion() -> None:
    state = bootstrapped()
    state.apply(create("t"))
    by_name = state.table_by_name("eu", "t")
    assert by_name is not None
    assert by_name is state.table_by_id(1)
    assert state.table_by_name("us", "t") is None
    state.apply(activate(1))
    state.apply(delete("t"))
    state.apply(forget(1))
    assert state.table_by_name("eu", "t") is None
    assert state.table_by_id(1) is None


@pytest.mark.parametrize("data", [b"\xff", b"\x12\x05ab"], ids=["not protobuf", "cut short"])
def test_restore_of_a_malformed_snapshot_fails_and_keeps_the_state(data: bytes) -> None:
    state = bootstrapped()
    before = state.snapshot()
    with pytest.raises(ValueError, match="not a catalog snapshot"):
        state.restore(data)
    assert state.snapshot() == before


COMMANDS = st.one_of(
    st.builds(create, st.sampled_from("abc"), st.sampled_from(["eu", "us"]), st.integers(0, 3)),
    st.builds(delete, st.sampled_from("abc"), st.sampled_from(["eu", "us"]), st.integers(0, 3), st.integers(0, 3)),
    st.builds(activate, st.integers(0, 6)),
    st.builds(forget, st.integers(0, 6)),
    st.builds(create, st.sampled_from("abc"), indexes=st.lists(st.sampled_from(INDEXES), max_size=2)),
    st.builds(
        change,
        st.integers(0, 6),
        st.integers(0, 6),
        settings_json=st.sampled_from([b"", b"{}", b"[]"]),
        add_indexes=st.lists(st.sampled_from(INDEXES), max_size=2),
        delete_indexes=st.lists(st.integers(1, 9), max_size=2),
    ),
    st.builds(index_state, st.integers(0, 6), st.integers(1, 9), st.integers(0, 4)),
    st.builds(forget_index, st.integers(0, 6), st.integers(1, 9)),
    st.just(pb.CatalogCommand()),
    st.builds(bootstrap),
)


@settings(max_examples=examples(150))
@given(st.lists(COMMANDS, max_size=25), st.integers(0, 25))
def test_catalog_snapshot_plus_remaining_commands_equals_a_full_replay(
    commands: list[pb.CatalogCommand], cut: int
) -> None:
    reference, first = CatalogState(), CatalogState()
    results = [reference.apply(command) for command in commands]
    for command in commands[:cut]:
        first.apply(command)
    second = CatalogState()
    second.restore(first.snapshot())
    assert second.snapshot() == first.snapshot()
    assert [second.apply(command) for command in commands[cut:]] == results[cut:]
    assert second.snapshot() == reference.snapshot()
    tables = reference.catalog.tables
    assert len({(table.region, table.name) for table in tables}) == len(tables)
    ids = [table.table_id for table in tables] + [row.index_id for table in tables for row in table.indexes]
    assert len(set(ids)) == len(ids)
    assert all(number < reference.catalog.next_table_id for number in ids)
    for table in tables:
        assert reference.table_by_id(table.table_id) == table == reference.table_by_name(table.region, table.name)


# Extremes, and the ids and names of things that exist in the catalog.
FIELD_VALUES = {
    FieldDescriptor.CPPTYPE_BOOL: [False, True],
    FieldDescriptor.CPPTYPE_ENUM: [0, 1, 2, 3, 99],
    FieldDescriptor.CPPTYPE_UINT32: [0, 1, 1, 2, 3, 2**32 - 1],
    FieldDescriptor.CPPTYPE_UINT64: [0, 1, 1, 2, 3, 2**64 - 1],
    FieldDescriptor.CPPTYPE_INT64: [0, 1, -(2**63), 2**63 - 1],
    FieldDescriptor.CPPTYPE_DOUBLE: [0.0, 1.0, -1.0, float("inf"), float("nan")],
    FieldDescriptor.CPPTYPE_STRING: [b"", b"a", b"eu", b"n1", b"az-a", b"{}", b"x" * 16],
}
# Field 1000, such as a command of a newer version.
UNKNOWN_COMMAND = pb.CatalogCommand.FromString(b"\xc2\x3e\x00")


def random_value(field: FieldDescriptor, random: Random) -> object:
    """A value for the field, or for one element if it is repeated. A message is a dict with some of its fields."""
    if field.message_type is None:
        return random.choice(FIELD_VALUES[field.cpp_type])
    message: dict[str, object] = {}
    for member in field.message_type.fields:
        if random.random() < 0.3:
            continue
        if not member.is_repeated:
            message[member.name] = random_value(member, random)
        elif member.message_type and member.message_type.GetOptions().map_entry:
            key, value = (random_value(part, random) for part in member.message_type.fields)
            message[member.name] = {key: value}
        else:
            message[member.name] = [random_value(member, random) for _ in range(random.randrange(3))]
    return message


@given(st.randoms(use_true_random=True))
def test_catalog_commands_with_random_fields_never_raise(random: Random) -> None:
    kinds = pb.CatalogCommand.DESCRIPTOR.fields
    commands = [UNKNOWN_COMMAND, *(pb.CatalogCommand(**{kind.name: random_value(kind, random)}) for kind in kinds)]
    random.shuffle(commands)
    with_table = bootstrapped()
    assert [with_table.apply(command).outcome for command in (create("a"), activate(1))] == [OK, OK]
    for state in (CatalogState(), with_table):
        for command in commands:
            assert isinstance(state.apply(command), pb.CatalogResult)


def replace_replica(partition: pb.Partition, node_id: str) -> None:
    partition.replicas[0] = node_id


DEFECTS = {
    "no cluster id": lambda catalog: catalog.ClearField("cluster_id"),
    "no catalog group": lambda catalog: catalog.partitions.pop(0),
    "a hole in the ring": lambda catalog: catalog.partitions.pop(1),
    "a replica on an unknown node": lambda catalog: replace_replica(catalog.partitions[2], "n9"),
    "one replica twice": lambda catalog: replace_replica(catalog.partitions[2], catalog.partitions[2].replicas[1]),
    "a leader without a replica": lambda catalog: setattr(catalog.partitions[2], "preferred_leader", "n9"),
    "no replicas": lambda catalog: catalog.partitions[2].ClearField("replicas"),
    "a table without an id": lambda catalog: catalog.tables.add(name="t", region="eu"),
    "one table name twice": lambda catalog: [catalog.tables.add(name="t", region="eu", table_id=n) for n in (1, 2)],
    "an empty catalog": lambda catalog: catalog.Clear(),
}


@pytest.mark.parametrize("defect", DEFECTS)
def test_bootstrap_with_an_invalid_initial_catalog_is_refused(defect: str) -> None:
    state, catalog = CatalogState(), bootstrap_catalog(cluster(), "c-1")
    DEFECTS[defect](catalog)
    command = pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=catalog))
    assert state.apply(command).outcome == REFUSED
    assert state.version == 0
    assert state.apply(bootstrap()).outcome == OK


def test_new_table_id_is_above_all_ids_in_the_bootstrap_catalog() -> None:
    catalog = bootstrap_catalog(cluster(), "c-1")
    rows = [index("g", index_id=52)]
    catalog.tables.add(name="t", region="eu", table_id=41, partition_key=HASH_KEY, indexes=rows)
    state = CatalogState()
    assert state.apply(pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=catalog))).outcome == OK
    assert state.apply(create("u")).table.table_id == 53
    assert state.table_by_name("eu", "t") is not None


def test_new_cluster_spreads_replicas_and_leaders_across_three_azs() -> None:
    catalog = bootstrap_catalog(cluster(), "c-1")
    assert catalog.cluster_id == "c-1"
    assert [(node.id, node.az, node.address) for node in catalog.nodes] == [
        ("n1", "az-a", "127.0.0.1:7101"),
        ("n2", "az-b", "127.0.0.1:7102"),
        ("n3", "az-c", "127.0.0.1:7103"),
    ]
    assert [partition.id for partition in catalog.partitions] == [0, 1, 2, 3, 4, 5, 6]
    assert all(sorted(partition.replicas) == ["n1", "n2", "n3"] for partition in catalog.partitions)
    data = Counter(partition.preferred_leader for partition in catalog.partitions if partition.id)
    assert data == {"n1": 2, "n2": 2, "n3": 2}
    ring = ring_of(catalog)
    assert ring.ids == (1, 2, 3, 4, 5, 6)
    assert ring.locate(b"\xff" * 16) == 6
    assert bootstrap_catalog(cluster(), "c-1") == catalog


def test_initial_catalog_puts_all_preferred_leaders_in_one_az_if_configured() -> None:
    one_az = load_settings(f"{TEXT}partitions: {{leaders: one_az}}\n", "cluster.yaml")
    catalog = bootstrap_catalog(one_az, "c-1")
    assert [partition.preferred_leader for partition in catalog.partitions] == ["n1"] * 7
    spread = bootstrap_catalog(cluster(), "c-1")
    assert [row.replicas for row in catalog.partitions] == [row.replicas for row in spread.partitions]


def test_cluster_feature_level_cannot_be_lowered() -> None:
    state = CatalogState()
    catalog = bootstrap_catalog(cluster(), "c")
    catalog.level = 0  # as in a cluster that predates levels
    state.apply(pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=catalog)))
    outcomes = []
    for level in (2, 2, 1):
        result = state.apply(pb.CatalogCommand(set_level=pb.SetLevel(level=level)))
        outcomes.append((result.outcome, state.catalog.level, state.version))
    assert outcomes == [(pb.CATALOG_OK, 2, 2), (pb.CATALOG_OK, 2, 2), (pb.CATALOG_CONFLICT, 2, 2)]


@pytest.mark.parametrize(
    ("tunable", "name"), [(pb.REPLICA_DELAY_MS, "replica_delay_ms"), (pb.INDEX_WAIT_MS, "index_wait_ms")]
)
def test_runtime_override_replaces_a_setting_until_it_is_cleared(tunable: pb.Tunable, name: Name) -> None:
    state = state_with_indexes()
    assert effective_value(state.catalog, name, 7) == 7
    for value in (250, 0):
        state.apply(pb.CatalogCommand(tune=pb.Tuning(tunable=tunable, value=value)))
        other = CatalogState()
        other.restore(state.snapshot())
        assert effective_value(other.catalog, name, 7) == value
    version = state.version
    state.apply(pb.CatalogCommand(tune=pb.Tuning(tunable=tunable, value=0)))
    assert state.version == version, "setting the same value again is not a change"
    state.apply(pb.CatalogCommand(tune=pb.Tuning(tunable=tunable)))
    assert effective_value(state.catalog, name, 7) == 7


def test_changing_an_unknown_setting_leaves_the_catalog_unchanged() -> None:
    state = state_with_indexes()
    before = state.snapshot()
    assert state.apply(pb.CatalogCommand(tune=pb.Tuning(value=1))).outcome == pb.CATALOG_OUTCOME_UNSPECIFIED
    assert state.snapshot() == before
