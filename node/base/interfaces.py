"""The interfaces and settings that a NodeHost needs from its environment, and the `stops_process` decorator.

node.process.wiring implements the interfaces with gRPC and uvloop, and the simulation implements them in virtual time.
"""

import functools
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Concatenate, Protocol

from replication.group import ReplicationSettings
from replication.messages import PeerMessage
from topology.settings.capacity import CapacitySettings
from topology.settings.cluster import MembershipSettings, StreamSettings
from topology.settings.partitions import PartitionSettings, SplitSettings
from topology.settings.vectors import VectorSettings


class Links(Protocol):
    """The outgoing streams to other nodes."""

    def send(self, target: str, group_id: int, message: PeerMessage) -> None:
        """Queue a message for `target`. It is dropped if the stream is down."""
        ...

    def flush(self) -> None:
        """Send the queued messages now if possible. Otherwise they are sent after the current turn."""
        ...


class Loop(Protocol):
    def call_soon(self, callback: Callable[[], None]) -> object:
        """Run `callback` after the callbacks that are already scheduled."""
        ...

    def call_spaced(self, callback: Callable[[], None]) -> object:
        """Run `callback` after a short pause, so that more work can arrive first."""
        ...

    def sync_in_thread(self, sync: Callable[[], None], ended: Callable[[BaseException | None], None]) -> None:
        """Run `sync` in a thread, then call `ended` on the event loop with the exception that it raised, or None."""
        ...

    def compute_in_thread(self, thread: str, work: Callable[[], object], ended: Callable[[object], None]) -> None:
        """Run `work` in the named thread, then call `ended` on the event loop with its result or exception."""
        ...

    def read_in_thread(self, work: Callable[[], object], ended: Callable[[object], None]) -> None:
        """Like `compute_in_thread`, but `work` uses the store, and gets a thread that has nothing else to do."""
        ...


# Loop.compute_in_thread for one thread, or Loop.read_in_thread.
Compute = Callable[[Callable[[], object], Callable[[object], None]], None]


def outcome_of(work: Callable[[], object]) -> object:
    """Call `work` and return its result, or the exception that it raised."""
    try:
        return work()
    except Exception as error:
        return error


def compute_at_once(work: Callable[[], object], ended: Callable[[object], None]) -> None:
    """A Compute that runs `work` synchronously, for callers without an event loop."""
    ended(outcome_of(work))


@dataclass(frozen=True, slots=True, kw_only=True)
class HostSettings:
    """A node's identity, initial placement and limits."""

    node_id: str
    az: str = ""
    address: str = ""
    cluster_id: str = ""
    # The addresses of the founding nodes, by id.
    founders: dict[str, str] = field(default_factory=dict)
    # By partition id, the nodes of its initial replicas. node.hosting.placement decides what is hosted later.
    partitions: dict[int, tuple[str, ...]]
    replication: ReplicationSettings
    proposals_in_flight_max: int
    durable: bool
    # Defaults from cluster.yaml, which an operator can override at run time (topology.base.tunables).
    replica_delay_ms: int = 0
    index_wait_ms: int = 0
    streams: StreamSettings = field(default_factory=StreamSettings)
    membership: MembershipSettings = field(default_factory=MembershipSettings)
    capacity: CapacitySettings = field(default_factory=CapacitySettings)
    splits: SplitSettings = field(default_factory=SplitSettings)
    vectors: VectorSettings = field(default_factory=VectorSettings)
    partitions_max: int = PartitionSettings.model_fields["count_max"].default
    # The zone in which leaders are preferred, as in ClusterSettings.
    leaders_az: str = ""
    # The memory limit for requests in flight and their responses (node.base.memory_budget).
    requests_bytes: int = 256 * 1024 * 1024
    # The memory limits for the logs and the append windows of all groups together (node.base.memory_budget).
    logs_bytes: int = 1 << 40
    windows_bytes: int = 1 << 40
    # The number of Query and Scan pages that may be read concurrently.
    pages_max: int = 128
    vector_cache_bytes: int = 64 << 20
    # A node counts as busy if at least this many operations and messages arrive for one turn.
    busy_arrivals: int = 4


class ProcessOwner(Protocol):
    stop_process: Callable[[BaseException], None]


def stops_process[Owner: ProcessOwner, **Arguments](
    method: Callable[Concatenate[Owner, Arguments], None],
) -> Callable[Concatenate[Owner, Arguments], None]:
    """Decorate an entry point so that any exception stops the process instead of failing only the calling task."""

    @functools.wraps(method)
    def guarded(host: Owner, /, *arguments: Arguments.args, **keywords: Arguments.kwargs) -> None:
        try:
            method(host, *arguments, **keywords)
        except Exception as error:
            host.stop_process(error)

    return guarded
