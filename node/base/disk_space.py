"""Decides whether background jobs may write to disk now, and records the jobs that have to wait.

Every job that adds data checks before each step. Invariant: jobs pause while a reserve is still free. The reserve
covers the flushes and compactions that the jobs cause, on all nodes that share the file system. Client writes are never
checked, and a node stops when a write fails.
"""

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, NamedTuple

from runtime.files import UNLIMITED_BYTES, free_bytes
from runtime.machine import this_machine
from topology.status.waiting import COPYING_A_REPLICA
from wire import data_pb2

MIB: Final = 1 << 20
# With less free space than this, even one turn's batch of small writes may fail.
FREE_BYTES_MIN: Final = 64 * 1024
# Space for the steps that are in flight when a job pauses. Capped at a sixteenth of the disk.
IN_FLIGHT_BYTES: Final = 32 * MIB
# RocksDB divides its work so that one compaction writes less than this.
COMPACTION_BYTES_MAX: Final = 2048 * MIB
# The smallest cluster size. Until this many nodes have reported, assume that this many share the file system.
_NODES_MIN: Final = 3
# How long to keep another node's report, because a new catalog leader does not have all reports yet.
REPORT_KEPT_S: Final = 5.0
# How long the status shows a waiting job. Longer than any job's retry interval.
WAIT_SHOWN_S: Final = 10.0
RETRY_S: Final = 0.5


def has_free_space(folder: Path) -> bool:
    return free_bytes(folder) >= FREE_BYTES_MIN


def file_system_of(folder: Path) -> str:
    """Return an id for the file system of `folder`. It is the same in all containers that share the file system."""
    return f"{this_machine().id}:{folder.stat().st_dev}"


class Gauge(NamedTuple):
    """Measures a node's disk. The defaults describe an empty disk of unlimited size."""

    file_system: str = ""
    free_bytes: Callable[[], int] = lambda: UNLIMITED_BYTES
    # The size of the SST files of the largest column family. RocksDB compacts one family at a time.
    family_bytes: Callable[[], int] = lambda: 0
    memtable_bytes: Callable[[], int] = lambda: 0
    total_bytes: Callable[[], int] = lambda: UNLIMITED_BYTES


class DiskSpace:
    """Tracks the free disk space of this node, and the shortages that other nodes report."""

    def __init__(self, node_id: str, monotonic: Callable[[], float]) -> None:
        self.gauge = Gauge()
        self._node_id = node_id
        self._monotonic = monotonic
        self._sharing_nodes = _NODES_MIN
        # By node, its last report and the time it arrived.
        self._others: dict[str, tuple[data_pb2.DiskReport, float]] = {}
        # By job, why it was last refused, and when.
        self._waits: dict[str, tuple[str, float]] = {}

    def reserve_bytes(self) -> int:
        return self._writing_bytes() + min(self.gauge.family_bytes(), COMPACTION_BYTES_MAX)

    def _writing_bytes(self) -> int:
        """Return the space for writes in flight. Memtable contents count twice, for the log and for the SST files."""
        return min(IN_FLIGHT_BYTES, self.gauge.total_bytes() // 16) + 2 * self.gauge.memtable_bytes()

    def share_bytes(self) -> int:
        """The free space divided among the nodes on this file system, which tend to need space at the same time."""
        return self.gauge.free_bytes() // self._sharing_nodes

    def spare_bytes(self) -> int:
        """The free space beyond the reserves."""
        return max(0, self.share_bytes() - self.reserve_bytes()) * self._sharing_nodes

    def shortage(self, needed_bytes: int | None = None) -> str:
        """Describe the shortage if less than `needed_bytes` (default: the reserve) is free, else return ""."""
        total = self._sharing_nodes * (self.reserve_bytes() if needed_bytes is None else needed_bytes)
        free = self.gauge.free_bytes()
        if free >= total:
            return ""
        return f"the disk of node {self._node_id} has {free // MIB} MiB free and needs at least {total // MIB + 1} MiB"

    def cluster_shortage(self) -> str:
        """Describe a shortage on any node, or return "". Replicated writes also fill the followers' disks."""
        return self.shortage() or next((one.shortage for one, _ in self._others.values() if one.shortage), "")

    # ------------------------------------------------------------------ jobs
    def admit(self, job: str, shortage: str) -> bool:
        """Return whether `job` may continue. `shortage` describes any lack of disk space, and marks the job as
        waiting.
        """
        if shortage:
            self._waits[job] = (shortage, self._monotonic())
        else:
            self._waits.pop(job, None)
        return not shortage

    def admit_snapshot(self, *, is_peer_down: bool) -> bool:
        """Whether there is enough disk space to receive a snapshot chunk.

        Background jobs may take all free space except the reserve, so a snapshot may use half of the reserve. It may
        use more while a peer is down, because a quorum may depend on this replica.
        """
        needed_bytes = self._writing_bytes()
        if not is_peer_down:
            needed_bytes = max(needed_bytes, self.reserve_bytes() // 2)
        return self.admit(COPYING_A_REPLICA, self.shortage(needed_bytes))

    async def wait(self, job: str, needed_bytes: int | None = None) -> None:
        """Wait until this node has `needed_bytes` free, by default its reserve."""
        while not self.admit(job, self.shortage(needed_bytes)):  # noqa: ASYNC110 (nothing signals free space)
            await asyncio.sleep(RETRY_S)

    def waiting_jobs(self) -> dict[str, str]:
        """Return why each job is waiting. A job that stops checking was cancelled or moved, so its entry expires."""
        now = self._monotonic()
        return {job: shortage for job, (shortage, at) in self._waits.items() if now - at < WAIT_SHOWN_S}

    # ------------------------------------------------------------------ other nodes
    def report(self, *, has_replicas: bool) -> data_pb2.DiskReport:
        """Return this node's disk report. A node without replicas gets no writes, so it never reports a shortage."""
        shortage = self.shortage() if has_replicas else ""
        return data_pb2.DiskReport(node_id=self._node_id, file_system=self.gauge.file_system, shortage=shortage)

    def update_peers(self, reports: Iterable[data_pb2.DiskReport]) -> None:
        """Record the disk reports of the live nodes, as relayed by the catalog's leader."""
        now = self._monotonic()
        self._others = {node: entry for node, entry in self._others.items() if now - entry[1] < REPORT_KEPT_S}
        self._others |= {one.node_id: (one, now) for one in reports if one.node_id != self._node_id}
        if 1 + len(self._others) >= _NODES_MIN:
            own = self.gauge.file_system
            self._sharing_nodes = 1 + sum(one.file_system == own for one, _ in self._others.values())
