"""Determines the next steps of encrypting a table: log entries for partitions, and commands for the catalog. Pure.

Invariant: everything is derived from the catalog and from the nodes' latest reports, so a new leader continues where
the old one stopped.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

from node.machine.entries import ENCRYPTION_ENTRY_VERSION
from topology.catalog import encryption
from topology.catalog.tables import SYSTEM_REGION
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2 as pb
from wire import data_pb2, log_pb2

# A node that has not confirmed the root key after this long is taken to be down, and is not waited for.
CONFIRM_WAIT_S: Final = 2.0
# A replaced index is kept this long, for reads that were sent to it just before the swap.
SWAP_GRACE_S: Final = 1.0


def entries_for(tables: Iterable[pb.Table], marks: Mapping[int, bool]) -> Iterator[log_pb2.LogEntry]:
    """Yield the entries that a data partition's leader must propose. `marks` is EncryptionMarks.tables."""
    for table in filter(encryption.is_encrypting, tables):
        is_final = table.encryption == pb.ENCRYPTION_PURGING
        if table.table_id not in marks or (is_final and not marks[table.table_id]):
            mark = log_pb2.EncryptTable(
                table_id=table.table_id, partition_key_type=table.partition_key.type, is_final=is_final
            )
            yield log_pb2.LogEntry(version=ENCRYPTION_ENTRY_VERSION, encrypt_tables=[mark])


def add_progress(
    report: data_pb2.NodeReport, tables: Iterable[pb.Table], partition: int, marks: Mapping[int, bool]
) -> None:
    for table in tables:
        if table.encryption == pb.ENCRYPTION_STARTING and table.table_id in marks:
            report.encrypting.add(table_id=table.table_id, partition=partition)


def is_involved(table: pb.Table) -> bool:
    """Whether a table is being encrypted, or is an internal table that others may have to wait for."""
    return encryption.is_encrypting(table) or table.region == SYSTEM_REGION


class EncryptionCoordinator:
    """Decides, on the catalog's leader, when to confirm a root key and when a table's encryption can advance."""

    def __init__(self, secret_of: Callable[[str], bytes]) -> None:
        """`secret_of` derives the cluster's secret from a root key version, or returns b"" if this node lacks it."""
        self._secret_of = secret_of
        # The root key version of the pending request, and the time and catalog version when this leader first saw it.
        self._request = ("", 0.0, 0)
        # By table id and revision: the catalog version and time at which this leader first saw its indexes replaced.
        self._swaps: dict[tuple[int, int], tuple[int, float]] = {}
        # The tables that all nodes have purged, and the start time of the round in which they confirm that, or 0.
        self._purged: set[int] = set()
        self.purge_round = 0.0

    def entries(
        self,
        catalog: pb.Catalog,
        tables: Sequence[pb.Table],
        reports: list[data_pb2.NodeReport],
        served_version: int,
        now: float,
    ) -> list[log_pb2.LogEntry]:
        """Return the catalog entries to propose. `reports` come from the live nodes, including this one.

        `tables` must include all for which `is_involved` holds.
        """
        entries = list(self._confirmation(catalog, reports, now))
        swaps, self._swaps = self._swaps, {}
        started = {(one.table_id, one.partition) for report in reports for one in report.encrypting}
        purged = self._confirmed_purges(catalog, reports, now)
        for table in filter(encryption.is_encrypting, tables):
            if encryption.has_replaced_indexes(table):
                step = (table.table_id, table.revision)
                version, at = self._swaps[step] = swaps.get(step, (catalog.version, now))
                if served_version < version or now - at < SWAP_GRACE_S:
                    continue
            if _is_ready(catalog, table, started, purged, tables):
                advance = pb.AdvanceEncryption(table_id=table.table_id, if_revision=table.revision)
                entries.append(log_pb2.LogEntry(catalog_commands=[pb.CatalogCommand(advance_encryption=advance)]))
        return entries

    def _confirmed_purges(self, catalog: pb.Catalog, reports: list[data_pb2.NodeReport], now: float) -> set[int]:
        """Return the tables that every node has reported as purged, and again after all the others had.

        Until the last node has truncated its logs, a node that has already reported can get a new replica that replays
        plaintext. Even a node that is down or holds no replica may still have plaintext in its files.
        """
        by_node = {report.node_id: report for report in reports}
        latest = [by_node.get(node.id, data_pb2.NodeReport()) for node in catalog.nodes]
        purged = set.intersection(*(set(report.purged_tables) for report in latest)) if latest else set()
        if not purged or purged - self._purged:
            self.purge_round = now if purged else 0.0
        self._purged = purged
        return purged if all(report.purge_round == self.purge_round for report in latest) else set()

    def _confirmation(
        self, catalog: pb.Catalog, reports: list[data_pb2.NodeReport], now: float
    ) -> Iterator[log_pb2.LogEntry]:
        version = catalog.encryption.request.root_key_id
        if version != self._request[0]:
            self._request = (version, now, catalog.version)
        if not version:
            return
        confirmed = {report.node_id for report in reports if report.root_key_id == version}
        if now - self._request[1] < CONFIRM_WAIT_S and not all(node.id in confirmed for node in catalog.nodes):
            return
        command = pb.ConfirmEncryption(root_key_id=version)
        # A node whose last report is older than the request has probably just gone down.
        informed = {report.node_id for report in reports if report.catalog_version >= self._request[2]}
        command.nodes_without_key.extend(sorted(informed - confirmed))
        if command.nodes_without_key:
            yield log_pb2.LogEntry(catalog_commands=[pb.CatalogCommand(confirm_encryption=command)])
        elif secret := self._secret_of(version):
            command.secret = secret
            commands = [pb.CatalogCommand(confirm_encryption=command)]
            yield log_pb2.LogEntry(version=ENCRYPTION_ENTRY_VERSION, catalog_commands=commands)


def _is_ready(
    catalog: pb.Catalog, table: pb.Table, started: set[tuple[int, int]], purged: set[int], tables: Sequence[pb.Table]
) -> bool:
    if table.encryption == pb.ENCRYPTION_STARTING:
        return all((table.table_id, one.id) in started or one.id == CATALOG_PARTITION for one in catalog.partitions)
    if table.encryption == pb.ENCRYPTION_REINDEXING:
        return encryption.can_reindex(table)
    is_purged = table.table_id in purged
    return is_purged and encryption.can_finish(table) and not encryption.awaits_hot_keys(table, tables)
