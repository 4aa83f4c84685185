"""What the host asks of the process around it: streams to other nodes, an event loop, and what this node is.

Implemented by node.process (gRPC, uvloop) and by the simulation (virtual time). Interfaces and values only, and what a
failure in one of the host's ways in does.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Concatenate, ParamSpec, Protocol, TypeVar

from replication.group import ReplicationSettings
from replication.messages import PeerMessage
from topology.settings.capacity import CapacitySettings
from topology.settings.cluster import MembershipSettings, StreamSettings
from topology.settings.partitions import PartitionSettings, SplitSettings


class Links(Protocol):
    """Messages out to other nodes."""

    def send(self, target: str, group_id: int, message: PeerMessage) -> None:
        """Queue for the stream to `target`; dropped when the stream is down."""
        ...

    def flush(self) -> None:
        """Let what is queued leave now, if that can be; else it leaves behind the turn."""
        ...


class Loop(Protocol):
    """What the host needs of an event loop."""

    def call_soon(self, callback: Callable[[], None]) -> object:
        """Run after what is ready now."""
        ...

    def call_spaced(self, callback: Callable[[], None]) -> object:
        """Run after a short pause, for more to arrive."""
        ...

    def sync_in_thread(self, sync: Callable[[], None], ended: Callable[[BaseException | None], None]) -> None:
        """Run `sync` off the loop, then `ended` on it."""
        ...

    def compute_in_thread(self, thread: str, work: Callable[[], object], ended: Callable[[object], None]) -> None:
        """Run `work` in the thread of this name, then `ended` on the loop with what it returned or raised."""
        ...


# Loop.compute_in_thread for one thread.
Compute = Callable[[Callable[[], object], Callable[[object], None]], None]


def outcome_of(work: Callable[[], object]) -> object:
    """What `work` returns or raises."""
    try:
        return work()
    except Exception as error:
        return error


def compute_at_once(work: Callable[[], object], ended: Callable[[object], None]) -> None:
    """A Compute for callers without an event loop."""
    ended(outcome_of(work))


@dataclass(frozen=True, slots=True, kw_only=True)
class HostSettings:
    """Who this node is and what it holds."""

    node_id: str
    az: str = ""
    address: str = ""
    cluster_id: str = ""
    # The addresses of the founding nodes, by id.
    founders: dict[str, str] = field(default_factory=dict)
    # Partition id -> node ids of its first replicas; what is hosted later says node.placement.
    partitions: dict[int, tuple[str, ...]]
    replication: ReplicationSettings
    proposals_in_flight_max: int
    durable: bool
    # What cluster.yaml says; a command may have said something else (topology.base.tunables).
    replica_delay_ms: int = 0
    index_wait_ms: int = 0
    streams: StreamSettings = field(default_factory=StreamSettings)
    membership: MembershipSettings = field(default_factory=MembershipSettings)
    capacity: CapacitySettings = field(default_factory=CapacitySettings)
    splits: SplitSettings = field(default_factory=SplitSettings)
    partitions_max: int = PartitionSettings.model_fields["count_max"].default
    # As in ClusterSettings.
    leaders_az: str = ""
    # Of requests under way and their answers (node.memory).
    requests_bytes: int = 256 * 1024 * 1024
    # The logs and the append windows of all groups together (node.memory).
    logs_bytes: int = 1 << 40
    windows_bytes: int = 1 << 40
    # Pages of Query and Scan that are read at once.
    pages_max: int = 128
    # Operations and messages in one turn from which on a node counts as busy.
    busy_arrivals: int = 4


class ProcessOwner(Protocol):
    """Ends the process."""

    stop_process: Callable[[BaseException], None]


Arguments = ParamSpec("Arguments")
Owner = TypeVar("Owner", bound=ProcessOwner)


def stops_process(
    method: Callable[Concatenate[Owner, Arguments], None],
) -> Callable[Concatenate[Owner, Arguments], None]:
    """A way into the host: a broken invariant or a failing store must stop the process, not only the calling task."""

    @functools.wraps(method)
    def guarded(host: Owner, /, *arguments: Arguments.args, **keywords: Arguments.kwargs) -> None:
        try:
            method(host, *arguments, **keywords)
        except Exception as error:
            host.stop_process(error)

    return guarded
