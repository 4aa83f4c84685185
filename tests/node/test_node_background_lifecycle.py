"""Table and index lifecycles: what partitions propose and report, and what the catalog's leader decides."""

from collections.abc import Iterable
from dataclasses import dataclass, field

import pytest
from changing_catalog import records_of

from node.background.lifecycle import (
    REPORT_TIMEOUT_S,
    ReportBook,
    add_dropped_retired,
    add_progress,
    commands_for,
    drops_of_retired,
    entries_for,
    has_changes,
    is_unsettled,
    without_tables,
)
from wire import catalog_pb2 as pb
from wire import data_pb2

pytestmark = pytest.mark.unit

TABLE, FIRST, SECOND = 10, 11, 12
PARTITIONS = (1, 2, 3)
KEY = pb.KeyAttribute(name="pk", type=pb.KEY_S)


def unsettled_tables(catalog):
    return list(filter(is_unsettled, catalog.tables))


@dataclass
class Partition:
    """The applied state of a partition."""

    dropped_tables: set[int] = field(default_factory=set)
    begun: set[int] = field(default_factory=set)
    backfilled: set[int] = field(default_factory=set)

    def has_index(self, index_id: int) -> bool:
        return index_id in self.begun

    def is_backfilled(self, index_id: int) -> bool:
        return index_id in self.backfilled


def catalog_of(
    state: pb.TableState, indexes: Iterable[tuple[int, pb.IndexState]] = (), *, version: int = 5
) -> pb.Catalog:
    table = pb.Table(table_id=TABLE, name="t", region="r", state=state, partition_key=KEY)
    for index_id, index_state in indexes:
        # SECOND is the hidden index of collection sizes. It has the same lifecycle as the others.
        kind = pb.INDEX_COLLECTION_SIZES if index_id == SECOND else pb.INDEX_GLOBAL
        table.indexes.add(index_id=index_id, name=f"i{index_id}", kind=kind, state=index_state, partition_keys=[KEY])
    return pb.Catalog(
        version=version, tables=[table], partitions=[pb.Partition(id=number) for number in (0, *PARTITIONS)]
    )


def proposed_steps(catalog: pb.Catalog, partition: Partition) -> list[tuple[str, int]]:
    found = []
    for entry in entries_for(unsettled_tables(catalog), partition):
        found += [("drop", drop.table_id) for drop in entry.drop_tables]
        found += [("backfill" if begin.backfill else "begin", begin.index.index_id) for begin in entry.begin_indexes]
    return found


CREATING = [(FIRST, pb.INDEX_CREATING), (SECOND, pb.INDEX_CREATING)]
ACTIVE = [(FIRST, pb.INDEX_ACTIVE), (SECOND, pb.INDEX_ACTIVE)]
ADDING = [(FIRST, pb.INDEX_CREATING)]
BACKFILLING = [(FIRST, pb.INDEX_BACKFILLING)]
DELETING = [(FIRST, pb.INDEX_DELETING)]
ENTRIES = {
    "indexes created with their table begin without a backfill": (
        catalog_of(pb.TABLE_CREATING, CREATING),
        Partition(),
        [("begin", FIRST), ("begin", SECOND)],
    ),
    "an index does not begin twice": (
        catalog_of(pb.TABLE_CREATING, CREATING),
        Partition(begun={FIRST}),
        [("begin", SECOND)],
    ),
    "an index added to an active table is backfilled": (
        catalog_of(pb.TABLE_ACTIVE, ADDING),
        Partition(),
        [("backfill", FIRST)],
    ),
    "a partition begins its backfill after the others have": (
        catalog_of(pb.TABLE_ACTIVE, BACKFILLING),
        Partition(),
        [("backfill", FIRST)],
    ),
    "a stale catalog does not restore a dropped index": (
        catalog_of(pb.TABLE_ACTIVE, BACKFILLING),
        Partition(dropped_tables={FIRST}),
        [],
    ),
    "deleting an index drops only that index": (
        catalog_of(pb.TABLE_ACTIVE, [(FIRST, pb.INDEX_DELETING), (SECOND, pb.INDEX_ACTIVE)]),
        Partition(begun={FIRST, SECOND}),
        [("drop", FIRST)],
    ),
    "a deleted table is dropped with all its indexes": (
        catalog_of(pb.TABLE_DELETING, ACTIVE),
        Partition(begun={FIRST, SECOND}),
        [("drop", TABLE), ("drop", FIRST), ("drop", SECOND)],
    ),
    "a table or index is not dropped twice": (
        catalog_of(pb.TABLE_DELETING, ACTIVE),
        Partition(dropped_tables={TABLE, SECOND}),
        [("drop", FIRST)],
    ),
    "a settled table needs nothing": (catalog_of(pb.TABLE_ACTIVE, ACTIVE), Partition(), []),
}


@pytest.mark.parametrize(("catalog", "partition", "expected"), ENTRIES.values(), ids=ENTRIES.keys())
def test_partition_proposes_only_table_and_index_changes_not_yet_applied(
    catalog: pb.Catalog, partition: Partition, expected: list[tuple[str, int]]
) -> None:
    assert proposed_steps(catalog, partition) == expected


def test_index_creation_log_entry_includes_the_key_schema_of_the_table() -> None:
    catalog = catalog_of(pb.TABLE_CREATING, ADDING)
    catalog.tables[0].sort_key.CopyFrom(pb.KeyAttribute(name="sk", type=pb.KEY_N))
    (entry,) = entries_for(unsettled_tables(catalog), Partition())
    (begin,) = entry.begin_indexes
    assert (begin.table_id, begin.partition_key.name, begin.sort_key.name) == (TABLE, "pk", "sk")
    assert begin.index == catalog.tables[0].indexes[0]


def test_only_tables_with_unfinished_changes_are_listed_as_pending() -> None:
    catalog = pb.Catalog()
    for state, indexes in ((pb.TABLE_ACTIVE, ACTIVE), (pb.TABLE_ACTIVE, CREATING), (pb.TABLE_DELETING, ACTIVE)):
        catalog.tables.append(catalog_of(state, indexes).tables[0])
    assert unsettled_tables(catalog) == list(catalog.tables[1:])


# ---------------------------------------------------------------------- the catalog's leader


def add_report(
    book: ReportBook, catalog: pb.Catalog, partitions: dict[int, Partition], *, at: float = 0.0, version: int = 5
) -> None:
    """Record a report from n1 that covers all the given partitions."""
    report = data_pb2.NodeReport(node_id="n1", catalog_version=version)
    for number, partition in partitions.items():
        add_progress(report, unsettled_tables(catalog), number, partition)
    book.take(report, at)


def decisions(catalog: pb.Catalog, book: ReportBook, now: float = 0.0) -> list[tuple[str, int, int]]:
    found = []
    for command in commands_for(catalog, unsettled_tables(catalog), book, now):
        kind = command.WhichOneof("command")
        assert kind is not None
        change = getattr(command, kind)
        index_id = getattr(change, "index_id", 0)
        found.append((kind, index_id or change.table_id, getattr(change, "state", 0)))
    return found


BOTH_INDEXES = (FIRST, SECOND)
DECISIONS = {
    "a table without indexes is activated when it is served": (pb.TABLE_CREATING, [], Partition(), "activate_table"),
    "a table is not activated before its indexes have begun": (
        pb.TABLE_CREATING,
        CREATING,
        Partition(begun={FIRST}),
        None,
    ),
    "a table is activated once its indexes have begun": (
        pb.TABLE_CREATING,
        CREATING,
        Partition(begun={*BOTH_INDEXES}),
        "activate_table",
    ),
    "a table is not forgotten before its indexes are dropped": (
        pb.TABLE_DELETING,
        ACTIVE,
        Partition(dropped_tables={TABLE, FIRST}),
        None,
    ),
    "a table is forgotten once its indexes are dropped": (
        pb.TABLE_DELETING,
        ACTIVE,
        Partition(dropped_tables={TABLE, *BOTH_INDEXES}),
        "forget_table",
    ),
    "an index stays CREATING until it has begun": (pb.TABLE_ACTIVE, ADDING, Partition(), None),
    "an index is backfilling once it has begun": (pb.TABLE_ACTIVE, ADDING, Partition(begun={FIRST}), "set_index_state"),
    "an index waits for its backfill": (pb.TABLE_ACTIVE, BACKFILLING, Partition(begun={FIRST}), None),
    "an index is active once it is backfilled": (
        pb.TABLE_ACTIVE,
        BACKFILLING,
        Partition(begun={FIRST}, backfilled={FIRST}),
        "set_index_state",
    ),
    "a deleted index waits until its rows are dropped": (pb.TABLE_ACTIVE, DELETING, Partition(begun={FIRST}), None),
    "a deleted index is forgotten once its rows are dropped": (
        pb.TABLE_ACTIVE,
        DELETING,
        Partition(dropped_tables={FIRST}),
        "forget_index",
    ),
}
NEW_INDEX_STATES = {
    "an index is backfilling once it has begun": pb.INDEX_BACKFILLING,
    "an index is active once it is backfilled": pb.INDEX_ACTIVE,
}


@pytest.mark.parametrize("case", DECISIONS)
def test_table_and_index_states_advance_only_after_every_partition_has_reported(case: str) -> None:
    state, indexes, partition, expected = DECISIONS[case]
    catalog, book = catalog_of(state, indexes), ReportBook()
    add_report(book, catalog, dict.fromkeys(PARTITIONS[:-1], partition))
    if indexes:
        assert decisions(catalog, book) == [], "one partition has not reported yet"
    add_report(book, catalog, {PARTITIONS[-1]: partition})
    subject = FIRST if expected is not None and "index" in expected else TABLE
    assert decisions(catalog, book) == (
        [(expected, subject, NEW_INDEX_STATES.get(case, 0))] if expected is not None else []
    )


@pytest.mark.parametrize("created_kind", ["a table", "a loaded table", "an index"])
def test_new_table_or_index_becomes_active_only_after_live_routers_know_of_it(created_kind: str) -> None:
    is_table = created_kind != "an index"
    catalog = catalog_of(pb.TABLE_CREATING, CREATING) if is_table else catalog_of(pb.TABLE_ACTIVE, BACKFILLING)
    catalog.tables[0].was_loaded = created_kind == "a loaded table"
    book = ReportBook()
    done = Partition(begun={*BOTH_INDEXES}, backfilled={*BOTH_INDEXES})
    add_report(book, catalog, dict.fromkeys(PARTITIONS, done))
    book.take(data_pb2.NodeReport(node_id="n2", catalog_version=4), 0.0)
    assert bool(decisions(catalog, book)) == (created_kind == "a table"), (
        "a node that leads nothing need not know a new table"
    )
    # The node has the new catalog, but reports a router that does not.
    behind = data_pb2.NodeReport(node_id="n2", catalog_version=5)
    behind.routers.add(router_id="r1", catalog_version=4)
    book.take(behind, 0.0)
    assert decisions(catalog, book) == []
    # A process that has been silent for long enough is no longer waited for. The partitions' reports remain valid.
    add_report(book, catalog, {}, at=REPORT_TIMEOUT_S + 1)
    assert len(decisions(catalog, book, now=REPORT_TIMEOUT_S + 1)) == 1


def test_new_index_becomes_active_without_waiting_for_later_metadata_changes() -> None:
    book = ReportBook()
    created = catalog_of(pb.TABLE_ACTIVE, ADDING, version=5)
    done = dict.fromkeys(PARTITIONS, Partition(begun={FIRST}, backfilled={FIRST}))
    add_report(book, created, done, version=5)
    assert decisions(created, book) == [("set_index_state", FIRST, pb.INDEX_BACKFILLING)]
    later = catalog_of(pb.TABLE_ACTIVE, BACKFILLING, version=9)
    assert decisions(later, book) == [("set_index_state", FIRST, pb.INDEX_ACTIVE)]


def test_backfill_tracking_state_is_freed_once_the_indexes_are_active() -> None:
    book = ReportBook()
    creating = catalog_of(pb.TABLE_CREATING, CREATING)
    done = dict.fromkeys(PARTITIONS, Partition(begun={*BOTH_INDEXES}, backfilled={*BOTH_INDEXES}))
    add_report(book, creating, done)
    decisions(creating, book)
    assert book.begun
    assert book.seen_at_version
    assert decisions(catalog_of(pb.TABLE_ACTIVE, ACTIVE), book) == []
    assert [*book.begun, *book.backfilled, *book.dropped, *book.seen_at_version] == []


def test_imported_or_restored_table_becomes_active_only_after_load_and_index_backfill() -> None:
    catalog, book, partition = catalog_of(pb.TABLE_CREATING, CREATING), ReportBook(), Partition()

    def next_commands() -> list[str]:
        add_report(book, catalog, dict.fromkeys(PARTITIONS, partition))
        return [kind for kind, _, _ in decisions(catalog, book)]

    catalog.tables[0].load_job_json = b"job"
    assert (proposed_steps(catalog, partition), next_commands()) == ([("begin", SECOND)], [])
    partition.begun, partition.backfilled = {SECOND}, {SECOND}
    assert next_commands() == ["set_index_state"]
    catalog.tables[0].load_job_json, catalog.tables[0].was_loaded = b"", True
    assert proposed_steps(catalog, partition) == [("backfill", FIRST)]
    partition.begun.add(FIRST)
    assert next_commands() == []
    partition.backfilled.add(FIRST)
    assert next_commands() == ["activate_table"]


def test_deleted_table_keeps_its_rows_while_point_in_time_recovery_needs_them() -> None:
    catalog = catalog_of(pb.TABLE_DELETING)
    catalog.tables[0].recordings.append("recovery 1")
    assert proposed_steps(catalog, Partition()) == decisions(catalog, ReportBook()) == []


def test_node_reports_to_the_leader_when_a_router_has_a_newer_catalog() -> None:
    def report(version: int, **routers: int) -> data_pb2.NodeReport:
        known = [data_pb2.RouterVersion(router_id=name, catalog_version=seen) for name, seen in routers.items()]
        return data_pb2.NodeReport(node_id="n1", catalog_version=version, routers=known)

    assert not has_changes(report(2, r1=2), report(2, r1=1))
    assert has_changes(report(2, r1=1), report(1, r1=1))
    assert has_changes(report(1, r1=2), report(1, r1=1)), "this node has to fetch the catalog"
    assert not has_changes(report(1, r1=2), report(1, r1=2))
    assert has_changes(report(2), report(2, r1=1)), "the leader must stop waiting for a router that has gone"


def test_catalog_remembers_a_deleted_table_until_every_partition_has_dropped_it() -> None:
    catalog, book = catalog_of(pb.TABLE_ACTIVE), ReportBook()
    catalog.retired_ids[:] = [7, 8]
    (entry,) = drops_of_retired(catalog, Partition(dropped_tables={7}))
    assert [drop.table_id for drop in entry.drop_tables] == [8]
    assert not list(drops_of_retired(catalog, Partition(dropped_tables={7, 8})))

    forgotten = []
    for partition, dropped in ((1, {7, 8}), (2, {7}), (3, {7, 8}), (2, {7, 8})):
        report = data_pb2.NodeReport(node_id="n1")
        add_dropped_retired(report, catalog.retired_ids, partition, Partition(dropped_tables=dropped))
        book.take(report, 0.0)
        commands = commands_for(catalog, [], book, now=0.0)
        forgotten.append([retired_id for command in commands for retired_id in command.forget_retired.ids])
    assert forgotten == [[], [], [7], [7, 8]]


def test_catalog_comparison_without_tables_still_detects_changed_settings() -> None:
    emptied = catalog_of(pb.TABLE_CREATING, version=6)
    emptied.MergeFrom(pb.Catalog(resets=1, last_reset_id=9, next_table_id=11, retired_ids=[9], cleanups=1))
    before = without_tables(records_of(catalog_of(pb.TABLE_DELETING)).head)
    assert without_tables(records_of(emptied).head) == before
    emptied.replica_delay_ms = 5
    assert without_tables(records_of(emptied).head) != before


def commands_after_backfill(catalog: pb.Catalog, book: ReportBook, now: float) -> list[tuple[str, int, int]]:
    add_report(book, catalog, dict.fromkeys(PARTITIONS, Partition(begun={FIRST}, backfilled={FIRST})), at=now)
    return decisions(catalog, book, now)


def test_new_vector_index_stays_in_each_creation_phase_for_a_minimum_time() -> None:
    catalog, book = catalog_of(pb.TABLE_ACTIVE, ADDING), ReportBook()
    index, changes = catalog.tables[0].indexes[0], []
    index.vector.dimensions = 2
    for now in range(12):
        for _, _, index.state in commands_after_backfill(catalog, book, now):
            changes.append((now, index.state))
    assert changes == [(2, pb.INDEX_BACKFILLING), (9, pb.INDEX_ACTIVE)]
    assert not book.entered_at


@pytest.mark.parametrize(("state", "name"), [(pb.TABLE_CREATING, "with-its-table"), (pb.TABLE_ACTIVE, "")])
def test_vector_index_created_with_its_table_becomes_active_without_delay(state: pb.TableState, name: str) -> None:
    catalog = catalog_of(state, ADDING)
    index = catalog.tables[0].indexes[0]
    index.name, index.vector.dimensions = name, 2
    assert commands_after_backfill(catalog, ReportBook(), 0.0)


def test_node_that_reports_but_receives_no_responses_is_not_waited_for_forever():
    book = ReportBook()
    for now in range(9):
        for node_id, version in (("n1", 5), ("n2", 3)):
            report = data_pb2.NodeReport(node_id=node_id, catalog_version=version)
            book.note_response(report, now, has_catalog=version < 5)
            book.take(report, now)
        assert book.served_version(now) == (3 if now < 7 else 5)
