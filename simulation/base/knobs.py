"""The parameters that vary from seed to seed: limits, speeds, workloads and the mix of faults.

Everything that a seed decides about the shape of its cluster is in one `Knobs` value, so a report can print it.
"""

import enum
from dataclasses import dataclass, field

from replication.group import ReplicationSettings
from simulation.base.cache_misses import CacheMisses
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
