"""The parameters that vary from seed to seed: limits, speeds, workloads and the mix of faults.

Everything that a seed decides about the shape of its cluster is in one `Knobs` value, so a report can print it. Each
seed injects a few kinds of fault often, which finds more bugs than an even mix of all kinds.
"""

import enum
import random
from dataclasses import dataclass, field, replace

from replication.group import ReplicationSettings
from simulation.base.cache_misses import CacheMisses, cache_misses_of
from simulation.base.log_events import AIMS
from topology.settings.archive import ArchiveSettings
from topology.settings.cluster import MembershipSettings, StreamSettings
from topology.settings.regions import RegionSettings
from topology.settings.vectors import VectorSettings

ROUTERS = ("r1", "r2")
AUTOMATIC_SPLITS = 2
# The zone of each process. In a larger cluster, the first zones have two machines.
ZONES = {"n1": "az-a", "n2": "az-b", "n3": "az-c", "n4": "az-a", "n5": "az-b", "r1": "az-a", "r2": "az-b"}


class Fault(enum.Enum):
    KILL = "kill"  # the process dies, and the disk keeps all writes
    POWER_LOSS = "power_loss"  # the disk keeps a prefix of its writes, including all synced ones
    BLACKOUT = "blackout"  # several machines lose power at once
    PAUSE = "pause"
    RESET = "reset"  # one stream between nodes breaks
    CUT = "cut"  # traffic between two nodes is blocked in one direction
    ISOLATE = "isolate"  # an availability zone is cut off from the others
    SLOW_LINK = "slow_link"
    SLOW_SYNC = "slow_sync"
    FAILED_SYNC = "failed_sync"
    HUNG_READS = "hung_reads"  # nothing is cached, and no disk read completes
    TRANSFER = "transfer"
    SILENCE = "silence"  # an availability zone can receive but not send, or the reverse
    LOSSY_LINK = "lossy_link"  # packet loss under TCP: later data waits for the retransmission
    FULL_DISK = "full_disk"  # writes fail, so the process exits at every start until there is space
    CLOCK_JUMP = "clock_jump"  # a wall clock jumps by seconds or hours, or is corrected
    CLOCK_RATE = "clock_rate"  # monotonic clocks change their rate
    RESTART_ALL = "restart_all"  # all node processes die at once, and the disks keep all writes
    ROLLING_RESTART = "rolling_restart"  # each node in turn transfers its leaderships and restarts
    MOVE = "move"  # an operator moves the replicas of a partition to other machines of their zones
    LOST_DISK = "lost_disk"  # the machine restarts with an empty disk and is rebuilt
    FORGETFUL_DISKS = "forgetful_disks"  # some disks lose synced writes, and one may be lost as well
    POWER_CUT = "power_cut"  # core runs only: machines lose their unsynced writes under `durability: os`
    SILENT_LOSS = "silent_loss"  # core runs only: all disks lose synced writes, and no node can tell
    LOST_MACHINE = "lost_machine"  # core runs only; other kinds of run use NodeChange.LOSE
    EMPTIED_FOUNDERS = "emptied_founders"  # two founders run on empty directories for a while, without --rebuild
    LOW_SPACE = "low_space"  # enough free space for client writes, but not for background jobs
    TORN = "torn"  # routers or leaders die between a transaction's vote and its commit or abort
    ROUTER_KILL = "router_kill"
    ROUTER_PAUSE = "router_pause"
    ROUTER_RESET = "router_reset"  # the streams between a router and a node break
    ROUTER_CUT = "router_cut"  # traffic between a router and a node is blocked in one or both directions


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


class NodeChange(enum.Enum):
    """A change to the cluster's nodes (simulation.faults.node_changes)."""

    JOIN = "join"
    DRAIN = "drain"  # the node stays in the cluster, and may be resumed once it is empty
    CANCELLED_DRAIN = "cancelled_drain"
    REMOVE = "remove"
    LOSE = "lose"  # the machine never comes back
    REPLACE_FOUNDERS = "replace_founders"  # every founding node is replaced, and then all processes restart


class Encryption(enum.Enum):
    """How and when a cluster starts to encrypt its tables."""

    NONE = "none"
    ALL = "all"  # `security.encryption: all` from the start
    ALL_LATER = "all_later"  # the routers restart with that setting during the faults
    KEY = "key"  # every table is created with a KMS key
    KEY_LATER = "key_later"  # the tables get a KMS key during the faults


class Load(enum.Enum):
    REGISTERS = "registers"
    COUNTERS = "counters"
    LISTS = "lists"
    BANK = "bank"
    INDEXES = "indexes"
    TABLES = "tables"
    TRANSFERS = "transfers"
    TRANSACTIONS = "transactions"
    STREAMS = "streams"
    BACKUPS = "backups"
    THROTTLED = "throttled"
    FROZEN = "frozen"
    TRIGGERS = "triggers"
    VECTORS = "vectors"


@dataclass(frozen=True, slots=True, kw_only=True)
class IndexLimits:
    """Limits of node.indexing. With the production defaults, a run's few items would fit in one step and one batch."""

    step_items_max: int = 200
    batch_records_max: int = 512
    backfill_outbox_records_max: int = 5_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Knobs:
    replication: ReplicationSettings
    proposals_in_flight_max: int
    latency_s: float
    sync_s: float
    slow_sync_probability: float
    clock_drift: float
    fault_interval_s: float
    faults: tuple[Fault, ...]
    faults_end_s: float
    # The factor by which timers, request intervals and fault durations are longer than in the fastest cluster.
    pace: float = 1.0
    timer_interval_s: float = 0.01
    router_tick_ms: int = 20
    operation_ms: int = 3000
    connect_ms: int = 1000
    table_activation_ms: int = 2000
    client_timeout_s: float = 4.0
    # Whether single-item writes go through the SDK's retry code.
    uses_sdk: bool = False
    # Requests per second, from all clients together.
    request_rate: float = 10.0
    loads: tuple[Load, ...] = ()
    machines: int = 3
    # The number of data partitions, not counting the catalog's.
    partitions: int = 2
    index_delay_ms: int = 0
    replica_delay_ms: int = 0
    index_wait_ms: int = 0
    index_limits: IndexLimits = IndexLimits()
    # Whether an index is added while clients write, and whether it is then dropped and replaced by a similar one.
    adds_index: bool = False
    drops_index: bool = False
    vectors: VectorSettings = field(default_factory=lambda: VectorSettings(creating_ms=0, backfilling_ms=0))
    search_page_entries: int = 3
    # The maximum padding of the register workload's items.
    padding_bytes: int = 0
    # The probability that a new stream starts by resending the last messages of the broken one.
    resend_probability: float = 0.0
    # Limits of a partition's record of applied requests. With production limits, no run would evict a request.
    request_memory_ms: int = 60_000
    requests_max: int = 1 << 16
    # With at least this many arrivals in a turn, a node delays the appends to followers outside the commit quorum.
    busy_arrivals: int = 4
    streams: StreamSettings = field(default_factory=StreamSettings)
    archive: ArchiveSettings = field(default_factory=ArchiveSettings)
    # The size of archive objects, or 0 for the default. Related limits shrink too, so that a few items take many steps.
    object_bytes: int = 0
    regions: RegionSettings = field(default_factory=RegionSettings)
    ttl_sweep_interval_ms: int = 60_000
    node_changes: tuple[NodeChange, ...] = ()
    membership: MembershipSettings = field(default_factory=MembershipSettings)
    encryption: Encryption = Encryption.NONE
    # The number of splits that the operator requests, and the longest delay in reporting a split to the catalog.
    splits: int = 0
    split_report_delay_s: float = 0.0
    # The size at which a partition splits automatically, up to AUTOMATIC_SPLITS times per cluster. 0 disables this.
    automatic_split_bytes: int = 0
    has_routers: bool = True
    hurries_first_election: bool = False
    disk_bytes: int = 1 << 40
    # Whether disks and machines fail independently, so that groups may lose writes or stop permanently.
    may_lose: bool = False
    # False for `durability: os`.
    is_durable: bool = True
    cache_misses: CacheMisses | None = None
    # One of AIMS, or empty.
    aimed_at: str = ""

    @property
    def jobs_bound_s(self) -> float:
        """The time allowed for a backup and its restore, or for a trigger. 0 if the run has neither.

        The constant term covers job leases, which do not scale with the pace.
        """
        return 60.0 + 15.0 * self.pace if Load.BACKUPS in self.loads or Load.TRIGGERS in self.loads else 0.0

    @property
    def vector_states_s(self) -> float:
        """The minimum time that an added vector index takes to become ACTIVE."""
        return (self.vectors.creating_ms + self.vectors.backfilling_ms) / 1000

    @property
    def has_workers(self) -> bool:
        """Whether the cluster has jobs that need workers."""
        return bool(self.jobs_bound_s or self.regions.own) or self.encryption is not Encryption.NONE

    @property
    def nodes(self) -> tuple[str, ...]:
        """The ids of the founding nodes."""
        return tuple(f"n{number}" for number in range(1, self.machines + 1))

    @property
    def groups(self) -> tuple[int, ...]:
        """The ids of the initial data partitions."""
        return tuple(range(1, self.partitions + 1))

    @property
    def children(self) -> range:
        """The expected ids of the partitions that splits create. After a catalog recovery, splits may use others."""
        count = self.splits + (AUTOMATIC_SPLITS if self.automatic_split_bytes else 0)
        return range(self.partitions + 1, self.partitions + count + 1)

    @property
    def convergence_bound_s(self) -> float:
        """The time within which the cluster must become quiescent after the last fault.

        It covers noticing a broken stream, reconnecting, elections and restarting a stalled snapshot. With small index
        limits, it also covers a backlog of hundreds of changes that pass through slow disks two at a time. Up to three
        vector indexes may still have to be added, one after another.
        """
        waits_s = self.jobs_bound_s + 3 * self.vector_states_s
        return (15.0 if self.index_limits == IndexLimits() else 60.0) * self.pace + waits_s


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
