"""Temporarily overrides constants of the production code with the values chosen for a simulation seed."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from types import ModuleType

from node.encryption import store, upkeep
from node.evaluation import raw_pages, search_pages
from node.indexing import backfill, feeder
from node.leader import indexes
from node.machine import requests, transactions, vector_cache
from node.storage import identity
from router import limits
from services.archive import chain, runs
from services.backups import copying, shipping
from services.global_tables.strong import receipts, trimming
from simulation.base.knobs import Knobs
from topology.base.ring import PARTITIONS_MAX
from topology.placement import splits


@contextmanager
def seed_limits(knobs: Knobs) -> Iterator[None]:
    """Override constants with the seed's limits, and restore the constants however the run ends.

    Indexes, the archive and global tables then work in smaller steps, and partitions remember fewer applied requests
    and transactions. The routers' timer is slowed to the seed's pace.
    """
    wanted: dict[tuple[ModuleType, str], object] = {
        # Marking all thousand possible groups for rebuilding would take a fifth of a core run's time.
        (identity, "_ALL_GROUPS"): (*range(48), PARTITIONS_MAX),
        (splits, "FORGOTTEN_SPLITS_MAX"): 4,
        (requests, "WINDOW_MS"): knobs.request_memory_ms,
        (requests, "REQUESTS_MAX"): knobs.requests_max,
        (transactions, "WINDOW_MS"): knobs.request_memory_ms,
        (transactions, "ROWS_MAX"): knobs.requests_max,
        (backfill, "STEP_ITEMS_MAX"): knobs.index_limits.step_items_max,
        (feeder, "BATCH_RECORDS_MAX"): knobs.index_limits.batch_records_max,
        (indexes, "BACKFILL_OUTBOX_RECORDS_MAX"): knobs.index_limits.backfill_outbox_records_max,
        (search_pages, "BLOCK_ENTRIES_MAX"): knobs.search_page_entries,
        (vector_cache, "IDLE_S_MIN"): 0.5,
        (limits, "TICK_MS"): knobs.router_tick_ms,
    }
    if knobs.object_bytes:
        wanted |= {
            (runs, "OBJECT_BYTES"): knobs.object_bytes,
            (copying, "OBJECT_BYTES"): knobs.object_bytes,
            (shipping, "RUN_BYTES"): 4 * knobs.object_bytes,
            (raw_pages, "PAGE_ITEMS_MAX"): 3,
            (trimming, "UNREACHABLE_BYTES_MAX"): knobs.object_bytes,
            (receipts, "ENTRIES_MAX"): 4,
            (chain, "MERGED_RUNS"): 3,
        }
    if not knobs.has_routers:
        # Rewriting the few rows of a core run then takes seconds, in which faults can happen.
        wanted |= {(store, "STEP_ROWS_MAX"): 7, (upkeep, "STEP_PAUSE_S"): 0.15}
    with ExitStack() as undo:
        for (module, name), value in wanted.items():
            undo.callback(setattr, module, name, getattr(module, name))
            setattr(module, name, value)
        yield
