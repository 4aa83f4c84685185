"""The interface of a cluster under test.

Methods are called from the main thread, except that background threads also query the status and addresses. Unless
documented otherwise, an action is complete when its method returns.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from chaos.targets.roster import Member, Roster
from local.clients.status_probe import PROBE_TIMEOUT_S
from local.status.cluster_status import ClusterStatus


class TargetError(Exception):
    """An operation on the target failed. The message explains why to the user."""


class NotSupported(TargetError):
    """This kind of target does not support the operation."""


@dataclass(frozen=True, slots=True)
class ProcessExit:
    """The exit of a process that the target did not stop or kill."""

    name: str
    # The exit status, which is negative for a signal. None if it is unknown.
    status: int | None


class Target(Protocol):
    """The cluster of one run."""

    kind: str  # the value of --against that selects this target

    # --- lifecycle

    def start(self) -> None:
        """Start all processes and wait until the cluster serves requests. Raises TargetError."""

    def wait_healthy(self, timeout_s: float) -> None:
        """Wait until all processes are ready, all partitions have leaders and no replica lags. Raises TargetError."""

    def close(self) -> None:
        """Remove what the run created, even paused or half-started processes. Raises TargetError on a leak."""

    # --- members and status

    @property
    def cluster_id(self) -> str:
        """The id that the cluster's processes report, once it has started."""

    @property
    def partitions(self) -> int:
        """The number of data partitions that the cluster starts with. They are numbered from 1."""

    @property
    def members(self) -> Sequence[Member]:
        """The current nodes and routers."""

    @property
    def roster(self) -> Roster:
        """The current and former members, and the newest layout that `status` has seen."""

    def http_address(self, router: str) -> tuple[str, int]:
        """Return the host and port at which clients reach a router."""

    def grpc_address(self, node: str) -> tuple[str, int]:
        """Return the host and port at which this process reaches a node's gRPC services."""

    def status(self, timeout_s: float = PROBE_TIMEOUT_S) -> ClusterStatus:
        """Query the nodes, but not the routers. A node that times out is shown as down. This is thread-safe."""

    def is_running(self, name: str) -> bool:
        """Whether the process exists. A paused process counts as running."""

    def ended(self) -> Sequence[ProcessExit]:
        """Return the processes that have exited on their own since the last call."""

    # --- process control

    def kill(self, names: Sequence[str]) -> None:
        """Send SIGKILL to all the named processes at once, and wait until they have exited."""

    def terminate(self, name: str) -> None:
        """Send SIGTERM to a process, and wait until it has drained and exited."""

    def start_process(self, name: str) -> None:
        """Restart a stopped process and wait until it responds."""

    def start_processes(self, names: Sequence[str]) -> None:
        """Start all the processes before waiting, because a process may be unable to serve without the others."""

    def rebuild(self, node: str) -> None:
        """Move a stopped node's data aside and start it, so that it rebuilds from peers. May raise NotSupported."""

    def pause(self, name: str) -> None:
        """Freeze a process. It stops responding, but its connections stay open."""

    def resume(self, name: str) -> None:
        """Resume a paused process."""

    # --- membership changes

    def add_node(self, az: str) -> str:
        """Start a new node and return its id once it has joined. Its replicas arrive afterwards."""

    def remove_node(self, node: str) -> None:
        """Ask the cluster to drain and remove a node, without waiting. Raises TargetError if the cluster refuses."""

    def discard_node(self, node: str) -> None:
        """Kill a node if it is running, and stop treating it as a member. The cluster is not informed."""

    # --- networks

    def cut_az(self, az: str) -> None:
        """Disconnect an AZ from the other AZs. Traffic within the AZ continues. May raise NotSupported."""

    def join_az(self, az: str) -> None:
        """Reconnect an AZ. This is idempotent, and may raise NotSupported."""

    # --- process ids and files

    def pid(self, name: str) -> int:
        """Return the process id as seen from this process. Raises NotSupported if the process is not visible."""

    @property
    def data(self) -> Path:
        """The cluster's data directory, as passed to `--data`. For containers, it does not exist."""

    def data_folder(self, node: str) -> Path:
        """Return a node's data directory, which may be modified while the node is stopped. May raise NotSupported."""

    def log_text(self, name: str) -> str:
        """Return the complete log of a process, as JSON lines."""

    def data_directory(self) -> Path:
        """Return the directory that leads to the fault token (runtime.fault_token)."""
