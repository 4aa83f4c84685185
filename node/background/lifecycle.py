"""Decides the next steps in creating and deleting tables and indexes. Pure.

Partition leaders use `entries_for` and `add_progress`, and the catalog's leader uses `commands_for`. Invariant: every
step is idempotent and derived from the catalog and the applied state, so a new leader can continue at any point.
"""

from collections.abc import Iterable, Iterator, Set
from dataclasses import dataclass, field
from typing import Protocol

from runtime.latency import ROUND_TRIP_S_MAX
from topology.catalog.encryption import is_encrypting
from topology.placement.assignment import CATALOG_PARTITION
from topology.settings.vectors import VectorSettings
from wire import catalog_pb2, data_pb2, log_pb2

# The catalog's leader stops waiting for a node or router that has not reported for this long. That is safe because a
# router checks with the catalog's leader before it tells a client that a table does not exist.
REPORT_TIMEOUT_S = 1.5
BEING_BUILT = frozenset((catalog_pb2.INDEX_CREATING, catalog_pb2.INDEX_BACKFILLING))
_DEFAULT_VECTORS = VectorSettings()


class AppliedState(Protocol):
    """The applied state of a partition, implemented by node.machine.state."""

    @property
    def dropped_tables(self) -> Set[int]:
        """The ids of the tables and indexes whose rows are permanently deleted."""
        ...

    def has_index(self, index_id: int) -> bool:
        """Whether writes maintain the index."""
        ...

    def is_backfilled(self, index_id: int) -> bool:
        """Whether the backfill has finished, so that every item is in the index."""
        ...


def is_unsettled(table: catalog_pb2.Table) -> bool:
    """Whether a table is being created, deleted, encrypted or archived, or has an index that is not ACTIVE."""
    return (
        table.state != catalog_pb2.TABLE_ACTIVE
        or is_encrypting(table)
        or any(index.state != catalog_pb2.INDEX_ACTIVE for index in table.indexes)
        or _is_dropping_for_archival(table)
    )


def is_routine(table: catalog_pb2.Table) -> bool:
    """Whether a table is only being created or deleted, without a data load or encryption.

    Such a change involves only the partitions' leaders and the routers, so it does not wait for the other nodes.
    """
    is_special = table.was_loaded or table.load_job_json or is_encrypting(table)
    return table.state != catalog_pb2.TABLE_ACTIVE and not is_special


def without_tables(catalog: catalog_pb2.Catalog) -> catalog_pb2.Catalog:
    """Return a copy of the catalog without the fields that change when tables are created, reset or deleted."""
    rest = catalog_pb2.Catalog()
    rest.CopyFrom(catalog)
    for name in ("version", "next_table_id", "resets", "last_reset_id", "retired_ids", "cleanups"):
        rest.ClearField(name)
    return rest


def _is_dropping_for_archival(table: catalog_pb2.Table) -> bool:
    return table.key_problem.archival == catalog_pb2.ARCHIVAL_DROPPING


def entries_for(unsettled: Iterable[catalog_pb2.Table], applied: AppliedState) -> Iterator[log_pb2.LogEntry]:
    """Yield the log entries that bring a data partition up to date with the catalog, one change per entry."""
    for table in unsettled:
        for table_id in ids_to_drop(table):
            if table_id not in applied.dropped_tables:
                yield log_pb2.LogEntry(drop_tables=[log_pb2.DropTable(table_id=table_id)])
        for index in _being_built(table):
            # A leader with a stale catalog must not recreate an index that has since been dropped.
            if not applied.has_index(index.index_id) and index.index_id not in applied.dropped_tables:
                yield log_pb2.LogEntry(begin_indexes=[_begin(table, index)])


def drops_of_retired(catalog: catalog_pb2.Catalog, applied: AppliedState) -> Iterator[log_pb2.LogEntry]:
    """Yield one entry that drops the rows of all retired table and index ids that the partition still has."""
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
        # No client has written to a table that is still being created, so only loaded rows need a backfill.
        backfill=table.state == catalog_pb2.TABLE_ACTIVE or table.was_loaded,
    )
    if index.replaces:
        # Partitions need the index's final name for error messages.
        begin.index.name = next((one.name for one in table.indexes if one.index_id == index.replaces), "")
    return begin


def ids_to_drop(table: catalog_pb2.Table) -> Iterator[int]:
    """Yield the ids whose rows must be dropped: a deleted or archived table with its indexes, and DELETING indexes."""
    # While the table has recordings, its final backup may still need the rows.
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
            # Global indexes are built after a bulk load: the load runs faster, and the backfill signals completion.
            if index.state in BEING_BUILT and not (table.load_job_json and index.kind == catalog_pb2.INDEX_GLOBAL):
                yield index


def add_progress(
    report: data_pb2.NodeReport, unsettled: Iterable[catalog_pb2.Table], partition: int, applied: AppliedState
) -> None:
    """Add to `report` the tables and indexes that a partition has dropped, and the progress of its index builds."""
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
    """Whether `report` differs from `last` enough to be sent.

    A change in a router's catalog version is normally ignored, because routers send their versions to the catalog's
    leader directly. It does count if a router has a newer catalog than this node, because the response to the report
    will bring this node that catalog.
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
    """The node reports that the catalog's leader has received."""

    reports: dict[str, _Report] = field(default_factory=dict)
    # Pairs of (table or index id, partition). They describe committed entries, so they never become false.
    dropped: set[tuple[int, int]] = field(default_factory=set)
    begun: set[tuple[int, int]] = field(default_factory=set)
    backfilled: set[tuple[int, int]] = field(default_factory=set)
    # By table or index id, the catalog version in which this leader first saw it being built.
    seen_at_version: dict[int, int] = field(default_factory=dict)
    # By the id and state of a vector index, when this leader first saw the index in that state.
    entered_at: dict[tuple[int, int], float] = field(default_factory=dict)
    # By partition, the latest replica set that its leaders have reported (node.background.move_steps).
    settled: dict[int, data_pb2.SettledReplicas] = field(default_factory=dict)
    # By node: an outdated catalog version, and since when the node has reported it despite the responses.
    behind: dict[str, tuple[int, float]] = field(default_factory=dict)

    def note_response(self, report: data_pb2.NodeReport, now: float, *, has_catalog: bool) -> None:
        """Record whether the response to a report brings its node a newer catalog."""
        if not has_catalog:
            self.behind.pop(report.node_id, None)
        elif self.behind.get(report.node_id, (-1, now))[0] != report.catalog_version:
            self.behind[report.node_id] = report.catalog_version, now

    def _misses_responses(self, node_id: str, now: float) -> bool:
        return node_id in self.behind and now - self.behind[node_id][1] > REPORT_TIMEOUT_S + ROUND_TRIP_S_MAX

    def take(self, report: data_pb2.NodeReport, now: float, round_trip_s: float = 0.0) -> bool:
        """Record a report. Return True if it only repeats the node's previous report and needs no action.

        A node waits for the response before it reports again, so its report is valid for `round_trip_s` longer.
        """
        before = self.reports.get(report.node_id)
        has_facts = report.dropped or report.indexes or report.settled
        if before is not None and before.body == report and not has_facts and now - before.at <= REPORT_TIMEOUT_S:
            before.at = now + round_trip_s
            return True
        self.reports[report.node_id] = _Report(now + round_trip_s, report)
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
        """Discard reported replica sets that include a node that is not in the catalog.

        The catalog would reject such a set forever, and the set would hide valid reports with a lower generation.
        """
        if self.settled:
            nodes = {node.id for node in catalog.nodes}
            self.settled = {one: known for one, known in self.settled.items() if nodes.issuperset(known.replicas)}

    def alive(self, now: float) -> list[data_pb2.NodeReport]:
        """Return the latest report of each node that has reported within REPORT_TIMEOUT_S."""
        return [report.body for report in self.reports.values() if now - report.at <= REPORT_TIMEOUT_S]

    def served_version(self, now: float, *, by_nodes: bool = True) -> int:
        """Return the lowest catalog version among live routers and, if `by_nodes`, nodes. 0 if no node is alive.

        Without `by_nodes`, a request may be waiting, so a slow router is left out like one that does not report. So is
        a node that reports but receives no responses, because its link is cut in one direction.
        """
        alive = [report for report in self.alive(now) if not self._misses_responses(report.node_id, now)]
        if not alive:
            return 0
        # Several nodes report each router, so use the highest version reported for it.
        routers: dict[str, int] = {}
        for report in alive:
            for router in (one for one in report.routers if by_nodes or not one.is_slow):
                routers[router.router_id] = max(router.catalog_version, routers.get(router.router_id, 0))
        nodes = [report.catalog_version for report in alive]
        return min([min(nodes) if by_nodes else max(nodes), *routers.values()])

    def retain_only(self, ids: set[int]) -> None:
        """Discard the progress of all tables and indexes except `ids`, to keep memory bounded."""
        for facts in (self.dropped, self.begun, self.backfilled):
            facts.intersection_update([fact for fact in facts if fact[0] in ids])
        self.seen_at_version = {known: version for known, version in self.seen_at_version.items() if known in ids}
        self.entered_at = {known: at for known, at in self.entered_at.items() if known[0] in ids}


def commands_for(
    catalog: catalog_pb2.Catalog,
    unsettled: Iterable[catalog_pb2.Table],
    book: ReportBook,
    now: float,
    vectors: VectorSettings = _DEFAULT_VECTORS,
) -> list[catalog_pb2.CatalogCommand]:
    """Return the commands that the catalog's leader should propose next, in table order."""
    readiness = _Readiness(catalog, book, now, vectors)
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
    """Decides from the current reports which tables and indexes can advance to their next state."""

    def __init__(self, catalog: catalog_pb2.Catalog, book: ReportBook, now: float, vectors: VectorSettings) -> None:
        self._now = now
        self._vectors = vectors
        self._version = catalog.version
        self._partitions = [partition.id for partition in catalog.partitions if partition.id != CATALOG_PARTITION]
        self._book = book
        self._served_by_all = book.served_version(now)
        self._served_by_routers = book.served_version(now, by_nodes=False)

    def next_steps(self, table: catalog_pb2.Table) -> Iterator[catalog_pb2.CatalogCommand]:
        """Yield the catalog commands for which the table or its indexes are ready."""
        table_id = table.table_id
        if table.state == catalog_pb2.TABLE_CREATING and table.load_job_json:
            local = list(_being_built(table))
            if all(self._everywhere(self._book.begun, index.index_id) for index in local):
                # The bulk loader waits for the BACKFILLING state.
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
        if index.state not in BEING_BUILT:
            return
        # Call this in every state, because the first call records the catalog version to wait for.
        is_served = self._is_served(index_id)
        is_creating = index.state == catalog_pb2.INDEX_CREATING
        # An index without a name is a copy that encryption builds, whose states no client can see.
        if index.name and index.HasField("vector"):
            elapsed_s = self._now - self._book.entered_at.setdefault((index_id, index.state), self._now)
            if 1000 * elapsed_s < (self._vectors.creating_ms if is_creating else self._vectors.backfilling_ms):
                return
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
        """Whether all live routers, and with `by_nodes` all live nodes, have a catalog that lists the table or index.

        They need at least the catalog version in which this leader first saw the id.
        """
        served_version = self._served_by_all if by_nodes else self._served_by_routers
        return served_version >= self._book.seen_at_version.setdefault(table_id, self._version)


def _archived(table: catalog_pb2.Table) -> catalog_pb2.CatalogCommand:
    change = catalog_pb2.SetKeyProblem(table_id=table.table_id, if_revision=table.revision, problem=table.key_problem)
    change.problem.archival = catalog_pb2.ARCHIVED
    return catalog_pb2.CatalogCommand(set_key_problem=change)


def _set_index_state(table_id: int, index_id: int, state: catalog_pb2.IndexState) -> catalog_pb2.CatalogCommand:
    change = catalog_pb2.SetIndexState(table_id=table_id, index_id=index_id, state=state)
    return catalog_pb2.CatalogCommand(set_index_state=change)
