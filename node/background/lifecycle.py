"""What tables and indexes that come and go need next: log entries in a partition, commands in the catalog. Pure.

Called by node.background.tables on every node: for each data partition it leads (`entries_for`, `add_progress`), and on
the catalog's leader (`commands_for`). Invariant: everything is derived anew from the catalog and from what partitions
have applied, so that a new leader goes on where the old one stopped; saying anything twice does no harm.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Set
from dataclasses import dataclass, field
from typing import Protocol

from topology.catalog.encryption import is_encrypting
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2, log_pb2

# A node or router that did not report for this long is not waited for: it corrects itself before it serves again, for a
# router that does not know a table asks the catalog's leader before it denies one.
REPORT_TIMEOUT_S = 1.5
_BEING_BUILT = frozenset((catalog_pb2.INDEX_CREATING, catalog_pb2.INDEX_BACKFILLING))


class AppliedState(Protocol):
    """What a partition has applied (node.machine.state)."""

    @property
    def dropped_tables(self) -> Set[int]:
        """Tables and indexes whose rows are gone for good."""
        ...

    def has_index(self, index_id: int) -> bool:
        """Whether writes maintain the index."""
        ...

    def is_backfilled(self, index_id: int) -> bool:
        """Whether every item is in the index and nothing of its backfill is under way."""
        ...


def unsettled_tables(catalog: catalog_pb2.Catalog) -> list[catalog_pb2.Table]:
    """Tables that come, go or are being encrypted, or have an index that comes or goes.

    Asked once for each catalog: there may be thousands.
    """
    return [
        table
        for table in catalog.tables
        if table.state != catalog_pb2.TABLE_ACTIVE
        or is_encrypting(table)
        or any(index.state != catalog_pb2.INDEX_ACTIVE for index in table.indexes)
        or _is_dropping_for_archival(table)
    ]


def is_routine(table: catalog_pb2.Table) -> bool:
    """Whether an unsettled table is simply being created or deleted, which concerns only leaders and routers."""
    is_special = table.was_loaded or table.load_job_json or is_encrypting(table)
    return table.state != catalog_pb2.TABLE_ACTIVE and not is_special


def without_tables(catalog: catalog_pb2.Catalog) -> catalog_pb2.Catalog:
    """What stays the same while tables are created, emptied and deleted."""
    rest = catalog_pb2.Catalog()
    rest.CopyFrom(catalog)
    for name in ("version", "tables", "next_table_id", "resets", "last_reset_id", "retired_ids", "cleanups"):
        rest.ClearField(name)
    return rest


def _is_dropping_for_archival(table: catalog_pb2.Table) -> bool:
    return table.key_problem.archival == catalog_pb2.ARCHIVAL_DROPPING


def entries_for(unsettled: Iterable[catalog_pb2.Table], applied: AppliedState) -> Iterator[log_pb2.LogEntry]:
    """What the leader of a data partition must propose to be where the catalog is, one thing an entry."""
    for table in unsettled:
        for table_id in ids_to_drop(table):
            if table_id not in applied.dropped_tables:
                yield log_pb2.LogEntry(drop_tables=[log_pb2.DropTable(table_id=table_id)])
        for index in _being_built(table):
            # A leader with an old catalog must not bring an index back that was dropped since.
            if not applied.has_index(index.index_id) and index.index_id not in applied.dropped_tables:
                yield log_pb2.LogEntry(begin_indexes=[_begin(table, index)])


def drops_of_retired(catalog: catalog_pb2.Catalog, applied: AppliedState) -> Iterator[log_pb2.LogEntry]:
    """The entry that drops the rows of all retired ids in a partition, unless they are gone."""
    if ids := [one for one in catalog.retired_ids if one not in applied.dropped_tables]:
        yield log_pb2.LogEntry(drop_tables=[log_pb2.DropTable(table_id=one) for one in ids])


def add_dropped_retired(
    report: data_pb2.NodeReport, retired_ids: Iterable[int], partition: int, applied: AppliedState
) -> None:
    for retired in retired_ids:
        if retired in applied.dropped_tables:
            report.dropped.add(table_id=retired, partition=partition)


def _begin(table: catalog_pb2.Table, index: catalog_pb2.Index) -> log_pb2.BeginIndex:
    begin = log_pb2.BeginIndex(
        table_id=table.table_id,
        index=index,
        partition_key=table.partition_key,
        sort_key=table.sort_key if table.HasField("sort_key") else None,
        # Into a table that is being made no client has written yet.
        backfill=table.state == catalog_pb2.TABLE_ACTIVE or table.was_loaded,
    )
    if index.replaces:
        # Partitions need the name that it is going to have, for error messages.
        begin.index.name = next((one.name for one in table.indexes if one.index_id == index.replaces), "")
    return begin


def ids_to_drop(table: catalog_pb2.Table) -> Iterator[int]:
    """The ids whose rows must go: of a DELETING or archived table and all its indexes, else of DELETING indexes."""
    # Its last backup may still have to read them.
    is_deleting = table.state == catalog_pb2.TABLE_DELETING and not table.recordings
    is_deleting = is_deleting or _is_dropping_for_archival(table)
    if is_deleting:
        yield table.table_id
    for index in table.indexes:
        if is_deleting or index.state == catalog_pb2.INDEX_DELETING:
            yield index.index_id


def _being_built(table: catalog_pb2.Table) -> Iterator[catalog_pb2.Index]:
    if table.state in (catalog_pb2.TABLE_CREATING, catalog_pb2.TABLE_ACTIVE):
        for index in table.indexes:
            # Global ones are built behind a load: it is faster without them, and a backfill tells when they are whole.
            if index.state in _BEING_BUILT and not (table.load_job_json and index.kind == catalog_pb2.INDEX_GLOBAL):
                yield index


def add_progress(
    report: data_pb2.NodeReport, unsettled: Iterable[catalog_pb2.Table], partition: int, applied: AppliedState
) -> None:
    """Say in `report` how far a partition is with what the catalog's leader waits for."""
    for table in unsettled:
        for table_id in ids_to_drop(table):
            if table_id in applied.dropped_tables:
                report.dropped.add(table_id=table_id, partition=partition)
        for index in _being_built(table):
            if applied.has_index(index.index_id):
                report.indexes.add(
                    index_id=index.index_id, partition=partition, backfilled=applied.is_backfilled(index.index_id)
                )


def has_changes(report: data_pb2.NodeReport, last: data_pb2.NodeReport) -> bool:
    """Whether a report is worth sending. Routers tell the leader their catalog versions themselves.

    A router that is ahead shows that this node lacks a catalog, which the response to a report brings.
    """
    is_behind = any(router.catalog_version > report.catalog_version for router in report.routers)
    return (is_behind and report != last) or _without_router_versions(report) != _without_router_versions(last)


def _without_router_versions(report: data_pb2.NodeReport) -> data_pb2.NodeReport:
    result = data_pb2.NodeReport()
    result.CopyFrom(report)
    for router in result.routers:
        router.catalog_version = 0
    return result


@dataclass(slots=True)
class _Report:
    at: float
    body: data_pb2.NodeReport


@dataclass(slots=True)
class ReportBook:
    """What the catalog's leader heard."""

    reports: dict[str, _Report] = field(default_factory=dict)
    # Facts of logs, which never become untrue: (table or index id, partition).
    dropped: set[tuple[int, int]] = field(default_factory=set)
    begun: set[tuple[int, int]] = field(default_factory=set)
    backfilled: set[tuple[int, int]] = field(default_factory=set)
    # The catalog version in which this leader first saw a table or index being built.
    seen_at_version: dict[int, int] = field(default_factory=dict)
    # Partition -> the newest that its leaders said of its replicas (node.background.moves).
    settled: dict[int, data_pb2.SettledReplicas] = field(default_factory=dict)

    def take(self, report: data_pb2.NodeReport, now: float) -> bool:
        """Note one report; whether it says only that its node lives and serves what it served before."""
        before = self.reports.get(report.node_id)
        has_facts = report.dropped or report.indexes or report.settled
        if before is not None and before.body == report and not has_facts and now - before.at <= REPORT_TIMEOUT_S:
            before.at = now
            return True
        self.reports[report.node_id] = _Report(now, report)
        self.dropped.update((dropped.table_id, dropped.partition) for dropped in report.dropped)
        for progress in report.indexes:
            self.begun.add((progress.index_id, progress.partition))
            if progress.backfilled:
                self.backfilled.add((progress.index_id, progress.partition))
        for replicas in report.settled:
            known = self.settled.get(replicas.partition)
            if known is None or known.generation < replicas.generation:
                self.settled[replicas.partition] = replicas
        return False

    def drop_unknown_replicas(self, catalog: catalog_pb2.Catalog) -> None:
        """The catalog would refuse them again and again, and they would hide reports with a lower generation."""
        if self.settled:
            nodes = {node.id for node in catalog.nodes}
            self.settled = {one: body for one, body in self.settled.items() if nodes.issuperset(body.replicas)}

    def alive(self, now: float) -> list[data_pb2.NodeReport]:
        """What the nodes said last that reported a moment ago."""
        return [report.body for report in self.reports.values() if now - report.at <= REPORT_TIMEOUT_S]

    def served_version(self, now: float, *, by_nodes: bool = True) -> int:
        """The lowest catalog version that any live router, and by default node, serves from; 0 if no node is alive."""
        alive = self.alive(now)
        if not alive:
            return 0
        # A router reports through every node: the newest word counts.
        routers: dict[str, int] = {}
        for report in alive:
            for router in report.routers:
                routers[router.router_id] = max(router.catalog_version, routers.get(router.router_id, 0))
        nodes = [report.catalog_version for report in alive]
        return min([min(nodes) if by_nodes else max(nodes), *routers.values()])

    def retain_only(self, ids: set[int]) -> None:
        """Keep only what was heard of these tables and indexes: the book does not grow for ever."""
        for facts in (self.dropped, self.begun, self.backfilled):
            facts.intersection_update([fact for fact in facts if fact[0] in ids])
        self.seen_at_version = {known: version for known, version in self.seen_at_version.items() if known in ids}


def commands_for(
    catalog: catalog_pb2.Catalog, unsettled: Iterable[catalog_pb2.Table], book: ReportBook, now: float
) -> list[catalog_pb2.CatalogCommand]:
    """What the catalog's leader proposes next, by what it heard; in the order of the tables."""
    readiness = _Readiness(catalog, book, now)
    waited_for = set(catalog.retired_ids)
    commands: list[catalog_pb2.CatalogCommand] = []
    if dropped := [one for one in catalog.retired_ids if readiness.is_dropped(one)]:
        commands.append(catalog_pb2.CatalogCommand(forget_retired=catalog_pb2.ForgetRetired(ids=dropped)))
    for table in unsettled:
        if table.state == catalog_pb2.TABLE_CREATING:
            waited_for.add(table.table_id)
        waited_for.update(ids_to_drop(table))
        waited_for.update(index.index_id for index in _being_built(table))
        commands += readiness.next_steps(table)
    book.retain_only(waited_for)
    return commands


class _Readiness:
    """One look of the catalog's leader at everything it waits for."""

    def __init__(self, catalog: catalog_pb2.Catalog, book: ReportBook, now: float) -> None:
        self._version = catalog.version
        self._partitions = [partition.id for partition in catalog.partitions if partition.id != CATALOG_PARTITION]
        self._book = book
        self._served_by_all = book.served_version(now)
        self._served_by_routers = book.served_version(now, by_nodes=False)

    def next_steps(self, table: catalog_pb2.Table) -> Iterator[catalog_pb2.CatalogCommand]:
        """The commands that the table is ready for."""
        table_id = table.table_id
        if table.state == catalog_pb2.TABLE_CREATING and table.load_job_json:
            local = list(_being_built(table))
            if all(self._everywhere(self._book.begun, index.index_id) for index in local):
                # The loader waits for this state.
                for index in local:
                    if index.state == catalog_pb2.INDEX_CREATING:
                        yield _set_index_state(table_id, index.index_id, catalog_pb2.INDEX_BACKFILLING)
        elif table.state == catalog_pb2.TABLE_CREATING:
            is_served = self._is_served(table_id, by_nodes=not is_routine(table)) and not table.has_unsettled_stream
            is_served = is_served and table.encryption != catalog_pb2.ENCRYPTION_STARTING
            ready = self._book.backfilled if table.was_loaded else self._book.begun
            if is_served and all(self._everywhere(ready, index.index_id) for index in table.indexes):
                yield catalog_pb2.CatalogCommand(activate_table=catalog_pb2.ActivateTable(table_id=table_id))
        elif table.state == catalog_pb2.TABLE_DELETING:
            if not table.recordings and all(map(self.is_dropped, ids_to_drop(table))):
                yield catalog_pb2.CatalogCommand(forget_table=catalog_pb2.ForgetTable(table_id=table_id))
        elif _is_dropping_for_archival(table):
            if all(map(self.is_dropped, ids_to_drop(table))):
                yield _archived(table)
        else:
            for index in table.indexes:
                yield from self._next_step_of(table_id, index)

    def _next_step_of(self, table_id: int, index: catalog_pb2.Index) -> Iterator[catalog_pb2.CatalogCommand]:
        index_id = index.index_id
        if index.state == catalog_pb2.INDEX_DELETING:
            if self.is_dropped(index_id):
                yield catalog_pb2.CatalogCommand(
                    forget_index=catalog_pb2.ForgetIndex(table_id=table_id, index_id=index_id)
                )
            return
        if index.state not in _BEING_BUILT:
            return
        # Asked for from the first look on, so that the version to wait for is the one in which the index appeared.
        is_served = self._is_served(index_id)
        is_creating = index.state == catalog_pb2.INDEX_CREATING
        if is_creating and self._everywhere(self._book.begun, index_id):
            yield _set_index_state(table_id, index_id, catalog_pb2.INDEX_BACKFILLING)
        elif not is_creating and is_served and self._everywhere(self._book.backfilled, index_id):
            yield _set_index_state(table_id, index_id, catalog_pb2.INDEX_ACTIVE)

    def is_dropped(self, rows_id: int) -> bool:
        """Whether every partition has dropped the rows of a table or an index."""
        return self._everywhere(self._book.dropped, rows_id)

    def _everywhere(self, facts: set[tuple[int, int]], table_id: int) -> bool:
        return all((table_id, partition) in facts for partition in self._partitions)

    def _is_served(self, table_id: int, *, by_nodes: bool = True) -> bool:
        """Whether everything alive serves the catalog in which this leader first saw the table or index."""
        served_version = self._served_by_all if by_nodes else self._served_by_routers
        return served_version >= self._book.seen_at_version.setdefault(table_id, self._version)


def _archived(table: catalog_pb2.Table) -> catalog_pb2.CatalogCommand:
    change = catalog_pb2.SetKeyProblem(table_id=table.table_id, if_revision=table.revision, problem=table.key_problem)
    change.problem.archival = catalog_pb2.ARCHIVED
    return catalog_pb2.CatalogCommand(set_key_problem=change)


def _set_index_state(table_id: int, index_id: int, state: catalog_pb2.IndexState) -> catalog_pb2.CatalogCommand:
    change = catalog_pb2.SetIndexState(table_id=table_id, index_id=index_id, state=state)
    return catalog_pb2.CatalogCommand(set_index_state=change)
