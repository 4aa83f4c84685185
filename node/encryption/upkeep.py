"""The background work of an encrypted store: rewriting rows, purging old plaintext, and rotating the store's keys.

Driven by node.background.control_loop. No task exists while there is no work. Invariant: a table is reported as purged
only if, before the purge began, every replica on this node had applied the table's final encryption mark and so could
no longer write plaintext.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final, Protocol

from node.encryption.store import EncryptedStore
from node.hosting.host import NodeHost
from runtime.logs import get_logger
from runtime.root_key import RootKeyUnavailable
from runtime.tasks import TaskOwner
from runtime.threads import RunBlocking
from topology.catalog.tables import SYSTEM_REGION
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2 as pb
from wire import data_pb2

log = get_logger()

# The name under which the status reports a wait for disk space.
JOB: Final = "encryption"
# The pause between two rewrite steps, which limits rewriting to about a third of the event loop's time.
STEP_PAUSE_S: Final = 0.005
# Followers get this long to receive the entries that are about to be dropped, so that they need no snapshot.
LOG_GRACE_S: Final = 0.5


class StoreFiles(Protocol):
    """The files of a store (node.encryption.purge)."""

    is_waiting_for_scan: bool

    async def purge(self) -> None:
        """Make the store durable, and remove obsolete data from its files."""
        ...

    def old_copies(self) -> list[str]:
        """Return the paths of this node's earlier stores that were set aside."""
        ...


class EncryptionUpkeep:
    def __init__(
        self, host: NodeHost, store: EncryptedStore, files: StoreFiles, offload: RunBlocking, tasks: TaskOwner
    ) -> None:
        self._host = host
        self._store = store
        self._keys = store.keys
        self._files = files
        self._offload = offload
        self._tasks = tasks
        self._is_working = False
        self._purged: set[int] = set()
        # The ids of the system tables that are in the state PURGING.
        self._system_tables: set[int] = set()
        self._key_problem = ""
        self.on_progress: Callable[[], None] = lambda: None

    def secret_of(self, version: str) -> bytes:
        """Derive the cluster's secret from a version of the root key. Returns b"" if this node lacks that version."""
        if self._lacks(version):
            return b""
        return self._keys.root_key.derive(version, b"cluster " + self._host.settings.cluster_id.encode())

    def status(self) -> data_pb2.NodeEncryption | None:
        problem = self._problem()
        if self._store.cipher is None and not problem:
            return None
        is_rewriting = self._is_working or bool(self._store.to_rewrite) or len(self._keys.keys) > 1
        return data_pb2.NodeEncryption(root_key_id=self._keys.version, is_rewriting=is_rewriting, problem=problem)

    def _problem(self) -> str:
        if self._purged - self._system_tables and (copies := self._files.old_copies()):
            return f"old stores may hold plaintext; delete them or move them to a safe place: {', '.join(copies)}"
        if self._files.is_waiting_for_scan:
            return "a backup or a copy of a replica is still reading the old files"
        return self._key_problem

    def add_to(self, report: data_pb2.NodeReport) -> None:
        catalog = self._host.catalog
        if catalog is not None and (version := catalog.encryption.request.root_key_id) and not self._lacks(version):
            report.root_key_id = self._keys.confirmed_version = version
        self._forget_outdated()
        # Stores that were set aside may be needed to salvage data, so only the operator deletes them.
        has_copies = bool(self._purged and self._files.old_copies())
        report.purged_tables.extend(sorted(self._purged & self._system_tables if has_copies else self._purged))

    def _lacks(self, version: str) -> str:
        """Return why this node cannot use a version of the root key, or an empty string if it can."""
        try:
            self._keys.root_key.derive(version, b"")
        except RootKeyUnavailable as error:
            return str(error)
        return ""

    def follow(self, tables: Iterable[pb.Table], *, is_catalog_confirmed: bool) -> None:
        """Start any purge, rewrite or key rotation that is due. A rotation starts only if `is_catalog_confirmed`."""
        catalog = self._host.catalog
        if self._is_working:
            return
        if catalog is None or not catalog.encryption.root_key_id:
            # A store that has started to encrypt must finish, even if the catalog is unknown or has lost the request.
            self._start_if_needed(set(), "")
            return
        self._keys.confirmed_version = catalog.encryption.root_key_id
        self._forget_outdated()
        purging = {table.table_id: table for table in tables if table.encryption == pb.ENCRYPTION_PURGING}
        self._system_tables = {one for one, table in purging.items() if table.region == SYSTEM_REGION}
        self._purged.intersection_update(purging)
        # Purge even if the node has no replicas and never started to encrypt: its files may hold former replicas' data.
        due = {one for one in (purging.keys() - self._purged) | self._replayed() if self._is_final(one)}
        version = self._next_version(catalog.encryption.root_key_id) if is_catalog_confirmed else ""
        self._start_if_needed(due, version)

    def _start_if_needed(self, due: set[int], version: str) -> None:
        if due or version or self._store.to_rewrite or len(self._keys.keys) > 1:
            self._is_working = True
            self._tasks.start("encryption", self._work(due, version))

    def _next_version(self, wanted: str) -> str:
        """Return the root key version to rotate to now, or an empty string. Only one rotation runs at a time."""
        self._key_problem = ""
        if wanted == self._keys.version or len(self._keys.keys) != 1:
            return ""
        if problem := self._lacks(wanted):
            self._key_problem = f"{problem}; append the lines of the cluster's root key to it, and keep its own"
            return ""
        return wanted

    def _replayed(self) -> set[int]:
        return {one for replica in self._host.replicas.values() for one in replica.state.encryption.to_purge}

    def _forget_outdated(self) -> None:
        """Remove from `_purged` the tables that need another purge.

        A table needs one if a replica applied the table's final encryption mark after the purge, or if a replica may
        still write the table's rows in plaintext.
        """
        if self._purged:
            self._purged = {one for one in self._purged - self._replayed() if self._is_final(one)}

    def _is_final(self, table_id: int) -> bool:
        for group_id, replica in self._host.replicas.items():
            state = replica.state
            if group_id == CATALOG_PARTITION:
                if not state.encryption.is_started:
                    return False
            elif not state.encryption.tables.get(table_id) and table_id not in state.dropped_tables:
                return False
        return True

    async def _work(self, tables: set[int], version: str) -> None:
        applied = {replica: replica.state.applied_index for replica in self._host.replicas.values()}
        for replica in applied:
            replica.state.encryption.to_purge.difference_update(tables)
        if version:
            await self._host.space.wait(JOB)
            await self._offload(self._keys.add, version)
            self._store.use_keys()
            self._store.rewrite_all()
        if tables:
            await asyncio.sleep(LOG_GRACE_S)
            # Truncate the logs, or a new replica could replay entries from before the encryption and store plaintext.
            for group_id, replica in self._host.replicas.items():
                if replica in applied:
                    replica.group.drop_entries(applied[replica])
                    self._host.wake(group_id)
        # The first step also writes the log truncations.
        if self._store.cipher is not None:
            await self._step()
        while self._store.to_rewrite:
            await asyncio.sleep(STEP_PAUSE_S)
            await self._host.space.wait(JOB)
            await self._step()
        if tables or len(self._keys.keys) > 1:
            await self._files.purge()
            if len(self._keys.keys) > 1:
                await self._offload(self._keys.retire_old)
            log.info("store_rewritten", tables=sorted(tables), root_key=self._keys.version)
        # A replica that was added during the purge may have replayed plaintext. In that case the purge is repeated.
        if all(replica in applied for replica in self._host.replicas.values()):
            self._purged |= tables
        self._is_working = False
        self.on_progress()

    async def _step(self) -> None:
        ended = asyncio.Event()
        self._store.request_step(ended.set)
        self._host.kick()
        await ended.wait()
