"""Samples the knobs of a seed, and adapts them to a kind of run.

Each seed injects a few kinds of fault often, which finds more bugs than an even mix of all kinds.
"""

import random
from dataclasses import replace

from replication.group import ReplicationSettings
from simulation.base.cache_misses import cache_misses_of
from simulation.base.knobs import Encryption, Fault, IndexLimits, Knobs, Load, NodeChange
from simulation.base.log_events import AIMS
from topology.settings.archive import ArchiveSettings
from topology.settings.cluster import MembershipSettings, StreamSettings
from topology.settings.vectors import VectorSettings

# Combinations of faults that expose a class of bug. A seed uses one of these mixes or a random set of faults.
_LEADERSHIP = (Fault.CUT, Fault.SLOW_LINK, Fault.TRANSFER, Fault.ISOLATE)
_DURABILITY = (Fault.POWER_LOSS, Fault.BLACKOUT, Fault.SLOW_SYNC, Fault.ISOLATE)
_CATCHING_UP = (Fault.KILL, Fault.PAUSE, Fault.RESET, Fault.POWER_LOSS)
_CLOCKS = (Fault.CLOCK_JUMP, Fault.CLOCK_RATE, Fault.KILL, Fault.TRANSFER)
_OPERATING = (Fault.ROLLING_RESTART, Fault.RESTART_ALL, Fault.FULL_DISK, Fault.LOSSY_LINK)
_REBUILDING = (Fault.LOST_DISK, Fault.CUT, Fault.POWER_LOSS, Fault.TRANSFER)
_ROUTING = (Fault.ROUTER_CUT, Fault.ROUTER_KILL, Fault.TRANSFER, Fault.ISOLATE, Fault.PAUSE)
_TEARING = (Fault.TORN, Fault.TORN, Fault.ROUTER_RESET, Fault.TRANSFER, Fault.CUT)
_DISKS = (Fault.FORGETFUL_DISKS, Fault.LOW_SPACE, Fault.LOW_SPACE, Fault.KILL)
_MIXES = (_LEADERSHIP, _DURABILITY, _CATCHING_UP, _CLOCKS, _OPERATING, _REBUILDING, _ROUTING, _TEARING, _DISKS)

_SMALL = IndexLimits(step_items_max=3, batch_records_max=4, backfill_outbox_records_max=8)
_SMALLEST = IndexLimits(step_items_max=1, batch_records_max=2, backfill_outbox_records_max=3)

CORE_FAULTS = (Fault.LOST_MACHINE, Fault.POWER_CUT, Fault.SILENT_LOSS)
# The faults that any seed may draw. MOVE needs more than three machines, and HUNG_READS needs cache misses.
_GENERAL_FAULTS = [fault for fault in Fault if fault not in (Fault.MOVE, Fault.HUNG_READS, *CORE_FAULTS)]
_MOVE_PROBABILITY = 0.75

# Two thirds of the seeds have three machines that each hold every partition, which is the cheapest to run. The others
# use one of these (machines, partitions) shapes.
_THREE_MACHINES_PROBABILITY = 2 / 3
_SHAPES = ((4, 2), (4, 2), (4, 3), (5, 2), (5, 2), (5, 4), (3, 3))

# Only a few seeds run at pace 1. The others cover more virtual time for the same amount of work.
_DENSE_PROBABILITY = 0.08
_SDK_PROBABILITY = 0.5
_SLOW_PACE = 6.0
# The streams workload is sampled separately, and shares the request rate with the workloads in this list.
_DRAWN_LOADS = [
    *(Load.REGISTERS, Load.COUNTERS, Load.LISTS, Load.BANK),
    *(Load.INDEXES, Load.TABLES, Load.TRANSFERS, Load.TRANSACTIONS),
]
# Few seeds get extra workloads, because those that need workers cost several times as much as an ordinary seed.
_EXTRA_LOADS = (Load.BACKUPS, Load.THROTTLED, Load.TRIGGERS, Load.STREAMS, Load.TRANSACTIONS)
_EXTRA_LOADS_PROBABILITY = 0.06
# Maps a workload to the base workload that it replaces. Both use the same values or tokens, so they cannot coexist.
_REPLACES = {Load.BACKUPS: Load.TRANSFERS, Load.THROTTLED: Load.INDEXES}
_STREAMS_PROBABILITY = 0.2
_NODE_CHANGES_PROBABILITY = 0.5
_REPLACE_FOUNDERS_PROBABILITY = 0.2
_SPLITS_PROBABILITY = 0.5
# Applies to the seeds in which an operator requests splits.
_ALSO_AUTOMATIC_PROBABILITY = 0.15
_AUTOMATIC_SPLIT_BYTES = 1000
# Seeds with these remainders modulo 7 use encryption. That reaches every kind of run in a mixed batch.
_ENCRYPTED_REMAINDERS: tuple[int, ...] = (5, 6)
# Seeds with these remainders modulo 11 also run the vectors workload. No other choice uses that modulus.
_VECTOR_REMAINDERS: tuple[int, ...] = (4, 8)
_SMALL_CHANGES = [change for change in NodeChange if change is not NodeChange.REPLACE_FOUNDERS] + [NodeChange.LOSE]


def draw_knobs(randomness: random.Random, *, may_be_dense: bool = True) -> Knobs:
    """Sample the knobs of an ordinary run."""
    is_dense = randomness.random() < _DENSE_PROBABILITY and may_be_dense
    pace = 1.0 if is_dense else _SLOW_PACE
    replication = _draw_replication(randomness, pace)
    faults: tuple[Fault, ...]
    if randomness.random() < 0.5:
        faults = randomness.choice(_MIXES)
    else:
        faults = tuple(randomness.sample(_GENERAL_FAULTS, randomness.randint(2, 6)))
    drawn = Knobs(
        replication=replication,
        proposals_in_flight_max=randomness.choice((6, 64)),
        latency_s=randomness.choice((0.0005, 0.003)) * randomness.choice((1.0, pace)),
        sync_s=randomness.choice((0.001, 0.004, 0.02)) * randomness.choice((1.0, pace)),
        slow_sync_probability=randomness.choice((0.02, 0.2)),
        clock_drift=randomness.choice((0.0, 0.03)),
        fault_interval_s=randomness.choice((0.1, 0.3, 0.8)) * pace,
        faults=faults,
        faults_end_s=randomness.uniform(8.0, 11.0) if is_dense else randomness.uniform(46.0, 54.0),
        pace=pace,
        timer_interval_s=randomness.choice((0.01, 0.02)) * pace,
        router_tick_ms=int(20 * pace),
        operation_ms=int(randomness.choice((1000, 3000)) * (1.0 if is_dense else 3.0)),
        client_timeout_s=randomness.choice((0.5, 4.0)) * (1.0 if is_dense else 3.0),
        request_rate=randomness.choice((20.0, 60.0)) / pace,
        loads=tuple(randomness.sample(_DRAWN_LOADS, randomness.choice((1, 2, 2, 3)))),
        index_delay_ms=randomness.choice((0, 0, 300)),
        index_limits=randomness.choice((IndexLimits(), IndexLimits(), _SMALL, _SMALLEST)),
        adds_index=randomness.random() < 0.7,
        drops_index=randomness.random() < 0.5,
        padding_bytes=randomness.choice((0, 0, 50, 4000)),
        resend_probability=randomness.choice((0.0, 0.3)),
        request_memory_ms=randomness.choice((60_000, 60_000, 12_000, 4_000)),
        requests_max=randomness.choice((1 << 16, 1 << 16, 64, 12)),
        busy_arrivals=randomness.choice((1, 4)),
    )
    drawn = _with_machines(drawn, randomness)
    drawn = replace(
        drawn,
        uses_sdk=randomness.random() < _SDK_PROBABILITY,
        replica_delay_ms=randomness.choice((0, 0, 0, 150)),
        index_wait_ms=randomness.choice((0, 0, 300)),
    )
    loads = (*drawn.loads, Load.STREAMS) if randomness.random() < _STREAMS_PROBABILITY else drawn.loads
    return replace(
        drawn,
        loads=loads,
        streams=_draw_streams(randomness, pace),
        replication=replace(replication, shares_cores=randomness.random() < 0.5),
        hurries_first_election=randomness.random() < 0.5,
        disk_bytes=randomness.choice((4 << 30, 1 << 40)),
        aimed_at=randomness.choice(AIMS) if randomness.random() < 0.5 else "",
    )


def _draw_streams(randomness: random.Random, pace: float) -> StreamSettings:
    """Sample stream settings: shards roll over several times, and a third of the seeds trim early, by age or size."""
    by_age = {"retention_ms": int(randomness.choice((500, 1500)) * pace)}
    by_size = {"node_bytes_max": 6000, "when_full": "trim"}
    limits = randomness.choices(({}, by_age, by_size), (6, 2, 1))[0]
    # model_copy skips validation, because these limits are below the minimums of cluster.yaml.
    return StreamSettings(shard_ms=int(randomness.choice((1500, 4000)) * pace)).model_copy(update=limits)


def with_transactions(drawn: Knobs, randomness: random.Random) -> Knobs:
    """Return `drawn` with only transaction workloads, an added TORN fault, and a fault phase a third as long.

    Most ordinary runs have no transactions, so even the shorter phase exposes about as many transactions to faults as
    an average run does.
    """
    loads = randomness.choice(((Load.TRANSFERS,), (Load.TRANSACTIONS,), (Load.TRANSFERS, Load.TRANSACTIONS)))
    return replace(drawn, loads=loads, faults=(*drawn.faults, Fault.TORN), faults_end_s=drawn.faults_end_s / 3)


def with_backups(drawn: Knobs, randomness: random.Random) -> Knobs:
    """Return `drawn` with only the backups workload, and archive intervals that may be as short as seconds."""
    archive = ArchiveSettings(
        ship_interval_ms=int(randomness.choice((100, 500, 60_000)) * drawn.pace),
        check_interval_ms=int(randomness.choice((2000, 3_600_000)) * drawn.pace),
        base_interval_ms=int(randomness.choice((2000, 3_600_000)) * drawn.pace),
    )
    faults = (*drawn.faults, *randomness.choice(((), (Fault.TORN,), (Fault.CLOCK_JUMP,))))
    object_bytes = randomness.choice((0, 500 + drawn.padding_bytes))
    return replace(drawn, loads=(Load.BACKUPS,), faults=faults, archive=archive, object_bytes=object_bytes)


def with_throttling(drawn: Knobs) -> Knobs:
    """Return `drawn` with only throttled workloads, and without clock jumps, which would distort bucket refills."""
    faults = tuple(fault for fault in drawn.faults if fault is not Fault.CLOCK_JUMP)
    return replace(drawn, loads=(Load.THROTTLED, Load.FROZEN), faults=faults, adds_index=False)


def _with_vectors(drawn: Knobs, seed: int) -> Knobs:
    if seed % 11 not in _VECTOR_REMAINDERS:
        return drawn
    draw = random.Random(f"{seed}/vector knobs")
    vectors, entries = draw.choice((drawn.vectors, VectorSettings())), draw.choice((1, 3, 8))
    return replace(drawn, loads=(*drawn.loads, Load.VECTORS), vectors=vectors, search_page_entries=entries)


def with_extra_loads(drawn: Knobs, seed: int, weight: float = 1.0) -> Knobs:
    """Add vectors to two of 11 seeds, and some `_EXTRA_LOADS` to a small share, which `weight` multiplies."""
    drawn = _with_vectors(drawn, seed)
    draw = random.Random(f"{seed}/extra loads")
    if draw.random() >= _EXTRA_LOADS_PROBABILITY * weight:
        return drawn
    extra = draw.sample(_EXTRA_LOADS, draw.randint(2, 4))
    loads = dict.fromkeys((*drawn.loads, *extra))
    if Load.BACKUPS in extra:
        drawn = with_backups(drawn, draw)
    if Load.THROTTLED in extra:
        # An index that is added to a provisioned table would need its own capacity.
        drawn = replace(drawn, adds_index=False)
    if Load.TRIGGERS in extra:
        drawn = with_expiry(drawn, draw)
    replaced = [_REPLACES.get(load) for load in loads]
    return replace(drawn, loads=tuple(load for load in loads if load not in replaced))


def with_expiry(drawn: Knobs, randomness: random.Random) -> Knobs:
    """Adapt `drawn` to the checks of time to live and triggers, which need every record of a stream."""
    return replace(
        drawn,
        # Several clocks that jump by hours would expire items early and trim streams.
        faults=tuple(fault for fault in drawn.faults if fault is not Fault.CLOCK_JUMP),
        streams=StreamSettings(shard_ms=drawn.streams.shard_ms),
        ttl_sweep_interval_ms=randomness.choice((1000, 4000)),
    )


def with_operators(drawn: Knobs, seed: int, splits: bool | None = None) -> Knobs:
    """Add the seed's node changes, encryption, splits and cache misses to `drawn`."""
    return with_splits(with_encryption(with_node_changes(with_cache_misses(drawn, seed), seed), seed), seed, splits)


def with_cache_misses(drawn: Knobs, seed: int) -> Knobs:
    misses = cache_misses_of(seed)
    hung_reads = (Fault.HUNG_READS,) if drawn.faults and misses and misses.may_hang else ()
    return replace(drawn, cache_misses=misses, faults=(*drawn.faults, *hung_reads))


def with_encryption(drawn: Knobs, seed: int) -> Knobs:
    """Enable encryption in two of seven seeds. Each region of such a seed samples its own mode."""
    if seed % 7 not in _ENCRYPTED_REMAINDERS:
        return drawn
    modes = [mode for mode in Encryption if mode is not Encryption.NONE]
    return replace(drawn, encryption=random.Random(f"{seed}/{drawn.regions.own}/encryption").choice(modes))


def with_node_changes(drawn: Knobs, seed: int) -> Knobs:
    """Add node changes in half of the seeds. Either all regions of a seed have node changes or none does."""
    if random.Random(f"{seed}/changes nodes").random() >= _NODE_CHANGES_PROBABILITY:
        return drawn
    draw = random.Random(f"{seed}/{drawn.regions.own}/node changes")
    changes: tuple[NodeChange, ...] = tuple(draw.choices(_SMALL_CHANGES, k=draw.randint(2, 5)))
    if draw.random() < _REPLACE_FOUNDERS_PROBABILITY:
        changes = (NodeChange.REPLACE_FOUNDERS,)
    bytes_per_s = draw.choice((2000 + 10 * drawn.padding_bytes, 1 << 40))
    return replace(
        drawn,
        node_changes=changes,
        faults=tuple(dict.fromkeys((*drawn.faults, Fault.MOVE))) if draw.random() < 0.2 else drawn.faults,
        # Often shorter than other faults, so that nodes are declared lost and then come back.
        membership=MembershipSettings(replace_after_ms=draw.choice((2000, 5000, 12_000))),
        replication=replace(drawn.replication, learner_bytes_per_s=bytes_per_s, repair_bytes_per_s=2 * bytes_per_s),
    )


def with_splits(drawn: Knobs, seed: int, wanted: bool | None = None) -> Knobs:
    """Add splits if `wanted`, or in half of the seeds if it is None. Their number and report delay vary by region."""
    if wanted is None:
        sample = random.Random(f"{seed}/has splits").random()
        if sample < _SPLITS_PROBABILITY / 4:
            return replace(drawn, automatic_split_bytes=_AUTOMATIC_SPLIT_BYTES)
        wanted = sample < _SPLITS_PROBABILITY
        if wanted and random.Random(f"{seed}/also splits by itself").random() < _ALSO_AUTOMATIC_PROBABILITY:
            drawn = replace(drawn, automatic_split_bytes=_AUTOMATIC_SPLIT_BYTES)
    if not wanted:
        return drawn
    draw = random.Random(f"{seed}/{drawn.regions.own}/split knobs")
    count = draw.randint(1, 3) if drawn.regions.own else draw.randint(2, 5)
    return replace(drawn, splits=count, split_report_delay_s=draw.choice((0.0, 0.5, 2.0)) * drawn.pace)


def _with_machines(drawn: Knobs, randomness: random.Random) -> Knobs:
    if randomness.random() < _THREE_MACHINES_PROBABILITY:
        return drawn
    machines, partitions = randomness.choice(_SHAPES)
    drawn = replace(drawn, machines=machines, partitions=partitions)
    if machines > 3 and randomness.random() < _MOVE_PROBABILITY:
        return replace(drawn, faults=(*drawn.faults, Fault.MOVE))
    return drawn


def _draw_replication(randomness: random.Random, pace: float) -> ReplicationSettings:
    election_min_s = randomness.choice((0.25, 0.4)) * pace
    return ReplicationSettings(
        election_timeout_min_s=election_min_s,
        election_timeout_max_s=election_min_s * 2,
        heartbeat_s=randomness.choice((0.05, 0.08)) * pace,
        append_bytes_max=randomness.choice((300, 2000, 100_000)),
        append_window_entries=randomness.choice((8, 64, 4096)),
        append_window_bytes=randomness.choice((2000, 8 << 20)),
        log_entries_kept=randomness.choice((2, 8, 40)),
        log_bytes_kept=randomness.choice((3000, 1_000_000)),
        snapshot_chunk_bytes=randomness.choice((150, 600, 64 << 10)),
        snapshot_window_chunks=randomness.choice((1, 3)),
        read_lease=(leases := randomness.random()) < 0.35,
        short_lease=leases >= 0.6,
    )
