"""Opens a node's store and runs the node on it. A damaged store is set aside and rebuilt, if the settings allow.

Called by node.__main__. Invariant: damage is logged and recorded in the data directory before anything else is done.
"""

import dataclasses
import os
import sys
from typing import NoReturn

import uvloop

from node.encryption.keys import check_store_keys, keys_in
from node.hosting.node_directory import stored_nodes
from node.membership.founding import await_founders, check_restart, other_statuses
from node.membership.home import removal_mark
from node.membership.joining import CALL_TIMEOUT_S
from node.process.configuration import DAMAGE_OPTION, EXIT_UNSAFE, EXIT_USAGE, StartOptions, memory_plan
from node.process.wiring import NodeProcess, stop_now
from node.storage.boots import BOOT_KEY
from node.storage.damaged_store import SetAsideFailed, must_rebuild, note_damage, noted_damage, set_aside
from node.storage.errors import StoreDamaged, StoreError
from node.storage.flushing import slots_of_zone
from node.storage.identity import DataMismatch, has_old_format, identity_in
from node.storage.rocks import RocksStore
from replication.invariants import RaftInvariantBroken
from replication.log.records import JournalCorrupt
from replication.ports import Family
from runtime import logs
from runtime.clock import SystemClock
from runtime.files import is_empty
from runtime.root_key import RootKeyUnavailable, open_root_key
from runtime.stopping import exiting_without
from topology.catalog.founding import bootstrap_catalog
from wire.levels import rolling_refusal

log = logs.get_logger()


def run_or_rebuild(start: StartOptions) -> None:
    """Run the node until it is stopped. If its store is damaged, restart the node with an empty store."""
    if removal_mark(start.folder).exists():
        log.warning("node_removed", reason="this node is no longer part of the cluster")
        return
    try:
        # Check the keys first, because a node without its root key must change nothing, not even a damaged store.
        check_store_keys(start.folder, open_root_key(start.settings.security.root_key_file))
        if noted := noted_damage(start.folder):
            raise StoreDamaged(noted)
        run(dataclasses.replace(start, rebuild=start.rebuild or must_rebuild(start.folder)))
    except (StoreDamaged, JournalCorrupt) as error:
        _rebuild(start, error)
    except RaftInvariantBroken as error:
        stop_now(error, node_id=start.node.id)
    except StoreError as error:
        log.error("store_not_opened", reason=str(error))
        raise SystemExit(EXIT_UNSAFE) from error
    except RootKeyUnavailable as error:
        log.error("key_unavailable", reason=str(error))
        raise SystemExit(EXIT_USAGE) from error
    except DataMismatch as error:
        log.error("data_refused", reason=str(error))
        raise SystemExit(EXIT_USAGE) from error


def run(start: StartOptions) -> None:
    """Open the store and serve until stopped. Raises DataMismatch, StoreDamaged or JournalCorrupt at startup."""
    may_found = start.enrollment is None and not start.rebuild
    # Wait before the store is created, so that the real directory can still be put in this one's place.
    if is_first_start := may_found and is_empty(start.folder):
        uvloop.run(await_founders(start.settings, start.node, start.cluster_id))
    keys = keys_in(start.folder, open_root_key(start.settings.security.root_key_file))
    memory, storage = memory_plan(start), start.settings.storage
    zones = {node.az for node in (*start.settings.nodes, start.node)}
    try:
        store = RocksStore(
            start.folder,
            memtable_bytes=memory.memtable_bytes,
            block_cache_bytes=memory.block_cache_bytes,
            wal_recycle_files=storage.wal_recycle_files,
            slots=slots_of_zone(start.node.az, zones, memory.memtable_bytes),
            allows_truncated_log=storage.on_damage == "rebuild",
        )
    except StoreDamaged:
        raise
    except StoreError as error:
        log.error("store_not_opened", reason=str(error))
        raise SystemExit(EXIT_UNSAFE) from error
    if store.cut:
        log.error("store_damaged", folder=str(start.folder), reason=store.cut)

    async def serve() -> None:
        if has_old_format(store) and not is_first_start:
            await _refuse_older_peers(start, store)
        if may_found and not (is_first_start or store.cut) and identity_in(store) is None:
            await await_founders(start.settings, start.node, start.cluster_id)
        elif start.enrollment is None:
            await check_restart(start.settings, start.node.id, start.cluster_id, store)
        process = NodeProcess(start, store, keys, memory)
        if is_first_start:
            process.host.hurry_first_elections(bootstrap_catalog(start.settings, start.cluster_id))
        await process.serve()

    try:
        # RocksDB would keep acknowledging writes to deleted files. It writes this one once, with a random id.
        with exiting_without(start.folder / "IDENTITY"):
            uvloop.run(serve())
    except StoreDamaged, JournalCorrupt:
        _close_damaged(store)
        raise
    # Bypass the shared batch, which may hold part of a turn.
    store.write_now(Family.META, BOOT_KEY, None)
    store.sync()
    store.close()
    log.info("node_stopped")


async def _refuse_older_peers(start: StartOptions, store: RocksStore) -> None:
    """Raise DataMismatch if nodes below the floor are running, while their release can still open this store."""
    joined = stored_nodes(store).nodes
    statuses = await other_statuses(start.settings, start.node.id, start.cluster_id, CALL_TIMEOUT_S, joined)
    if reason := rolling_refusal(statuses):
        raise DataMismatch(reason)


def _close_damaged(store: RocksStore) -> None:
    """Close a damaged store. A failure is only logged, so that it does not replace the report of the damage."""
    try:
        store.close()
    except Exception as error:
        log.warning("store_not_closed", reason=str(error))


def _rebuild(start: StartOptions, error: BaseException) -> None:
    """Keep the damaged store for diagnosis and restart with an empty store, if the settings allow it."""
    log.error("store_damaged", folder=str(start.folder), reason=str(error))
    note_damage(start.folder, str(error))
    if start.damage:
        # The new store is already damaged, so another rebuild on this disk would fail too.
        raise SystemExit(EXIT_UNSAFE) from error
    if start.settings.storage.on_damage == "stop":
        log.error("node_stops", reason="storage.on_damage is `stop`; to rebuild, run `trizone start NAME --rebuild`")
        raise SystemExit(EXIT_UNSAFE)
    try:
        aside = set_aside(start.folder, str(error), SystemClock.wall_ms())
    except SetAsideFailed as refusal:
        log.error("store_not_set_aside", reason=str(refusal))
        raise SystemExit(EXIT_UNSAFE) from refusal
    log.warning("store_set_aside", aside=str(aside))
    _restart(f"{error} (kept in {aside})")


def _restart(damage: str) -> NoReturn:
    """Re-execute this process under the same pid, because the old store may still be open.

    RocksDB closes only when its last iterator and column family are released, and a failed call may still hold a
    reference. Until then RocksDB keeps the path locked and writes files there, which would corrupt the new store.
    """
    sys.stdout.flush()
    sys.stderr.flush()
    os.execv(sys.executable, [*sys.orig_argv, DAMAGE_OPTION, damage])
