"""The types that a node and its Raft replicas share: callbacks, settings, dependencies and status.

Invariant: every method of a replica is called on the node's event loop and returns at once. Each outcome is delivered
by a callback, at most once.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, field

from replication.latencies import Latencies
from replication.log.journal import GroupJournal
from replication.membership import Membership
from replication.outcomes import ProposalOutcome
from replication.ports import Host, StateMachine

# Gets the outcome, and the result of StateMachine.apply if the entry was committed.
ProposalCallback = Callable[[ProposalOutcome, object], None]
# Gets the index that must be applied before a strong read, or None if the leadership was not confirmed.
ReadCallback = Callable[[int | None], None]
# Queues an entry for a message shared with other groups. Takes the follower, a SHARED_APPEND record and the payload.
ShareAppend = Callable[[str, bytes, bytes], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationSettings:
    """The timeouts and limits of every group."""

    election_timeout_min_s: float = 0.5
    election_timeout_max_s: float = 1.0
    heartbeat_s: float = 0.1
    append_bytes_max: int = 256 * 1024
    append_window_entries: int = 4096
    append_window_bytes: int = 8 * 1024 * 1024
    log_entries_kept: int = 20_000
    log_bytes_kept: int = 16 * 1024 * 1024
    snapshot_chunk_bytes: int = 256 * 1024
    snapshot_window_chunks: int = 4
    # The speed limit of a snapshot to a learner. `repair_bytes_per_s` applies instead while a voter is missing.
    # Snapshots to voters are not limited.
    learner_bytes_per_s: int = 1 << 40
    repair_bytes_per_s: int = 1 << 40
    # Whether every response of a follower grants a lease for the minimum election timeout.
    read_lease: bool = False
    # Whether a confirmed read round grants a lease for replication.raft.read_barrier.SHORT_LEASE_S.
    short_lease: bool = False
    # Whether there are more nodes than cores, so that unnecessary work on a follower slows down the other nodes.
    shares_cores: bool = False


@dataclass(slots=True, kw_only=True)
class ReplicaParts:
    """The identity and the dependencies of one replica."""

    group_id: int
    self_id: str
    journal: GroupJournal
    machine: StateMachine
    host: Host
    monotonic: Callable[[], float]
    randomness: random.Random
    settings: ReplicationSettings
    # The time for replication.events, if it is not `monotonic`.
    event_time: Callable[[], float] | None = None
    # Shared by all replicas of a node.
    latencies: Latencies = field(default_factory=Latencies)
    # Whether the node's disk has room for data that is not essential.
    has_disk_space: Callable[[], bool] = lambda: True

    def use_settings(self, settings: ReplicationSettings) -> None:
        """Replace the settings. Only the sizes of the log and of the append window may differ."""
        self.settings = settings


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupStatus:
    """The state of one replica, as shown by `trizone status`."""

    role: str
    leader: str | None
    term: int
    commit_index: int
    applied_index: int
    last_index: int
    first_index: int
    membership: Membership
    match_index: dict[str, int] = field(default_factory=dict)
