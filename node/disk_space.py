"""Decides whether background work may write to disk now, and records the jobs that have to wait.

Every job that adds data asks before each step. Invariant: jobs stop while a reserve is still free, which is enough for
the flushes and compactions that their writes cause, on all nodes that share the file system. Client writes are never
checked, and a node stops when a write fails.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, NamedTuple

from runtime.files import UNLIMITED_BYTES, free_bytes
from runtime.machine import this_machine
from wire import data_pb2

MIB: Final = 1 << 20
# Less than one turn's batch of small writes may take.
FREE_BYTES_MIN: Final = 64 * 1024
# For the steps that are in flight when a job stops. A small disk leaves a sixteenth of its size instead.
IN_FLIGHT_BYTES: Final = 32 * MIB
# RocksDB divides its work so that one compaction writes less than this.
COMPACTION_BYTES_MAX: Final = 2048 * MIB
# The size of the smallest cluster. Until a node has heard of that many, it assumes that they share its file system.
_NODES_MIN: Final = 3
# A new leader of the catalog has not heard from every node yet, so what a node has reported is kept this long.
REPORT_KEPT_S: Final = 5.0
# Longer than any job takes to ask again.
WAIT_SHOWN_S: Final = 10.0
RETRY_S: Final = 0.5


def has_free_space(folder: Path) -> bool:
    """Whether the file system of `folder` would accept another write."""
    return free_bytes(folder) >= FREE_BYTES_MIN


def file_system_of(folder: Path) -> str:
    """A name that is equal for directories on one file system, even if they are in different containers."""
    return f"{this_machine().id}:{folder.stat().st_dev}"


class Gauge(NamedTuple):
    """Measures a node's disk. The defaults describe an empty one without a limit."""

    file_system: str = ""
    free_bytes: Callable[[], int] = lambda: UNLIMITED_BYTES
    # The table files of the store's largest column family, because RocksDB compacts one at a time.
    family_bytes: Callable[[], int] = lambda: 0
    memtable_bytes: Callable[[], int] = lambda: 0
    total_bytes: Callable[[], int] = lambda: UNLIMITED_BYTES


class DiskSpace:
    """The free space of one node, and what it has heard about that of the others."""

    def __init__(self, node_id: str, monotonic: Callable[[], float]) -> None:
        self.gauge = Gauge()
        self._node_id = node_id
        self._monotonic = monotonic
        self._sharing_nodes = _NODES_MIN
        # By node, its last report and when that was heard.
        self._others: dict[str, tuple[data_pb2.DiskReport, float]] = {}
        # By job, why it was last refused, and when.
        self._waits: dict[str, tuple[str, float]] = {}

    def reserve_bytes(self) -> int:
        """What one node keeps free."""
        return self._writing_bytes() + min(self.gauge.family_bytes(), COMPACTION_BYTES_MAX)

    def _writing_bytes(self) -> int:
        """The contents of memtables are written twice: to the log, and to table files."""
        return min(IN_FLIGHT_BYTES, self.gauge.total_bytes() // 16) + 2 * self.gauge.memtable_bytes()

    def share_bytes(self) -> int:
        """This node's share of the free space. Nodes that share a file system do the same work at the same time."""
        return self.gauge.free_bytes() // self._sharing_nodes

    def spare_bytes(self) -> int:
        """The free space beyond the reserves."""
        return max(0, self.share_bytes() - self.reserve_bytes()) * self._sharing_nodes

    def shortage(self, needed_bytes: int | None = None) -> str:
        """Describes the lack of `needed_bytes` on this node, or else of its reserve. Empty if there is enough."""
        total = self._sharing_nodes * (self.reserve_bytes() if needed_bytes is None else needed_bytes)
        free = self.gauge.free_bytes()
        if free >= total:
            return ""
        return f"the disk of node {self._node_id} has {free // MIB} MiB free and needs at least {total // MIB + 1} MiB"

    def cluster_shortage(self) -> str:
        """The same for any node, because replicated writes reach disks other than the leader's."""
        return self.shortage() or next((one.shortage for one, _ in self._others.values() if one.shortage), "")

    # ------------------------------------------------------------------ jobs
    def admit(self, job: str, shortage: str) -> bool:
        """Whether a job may take its next step, given the shortage that concerns it. If not, the status reports it."""
        if shortage:
            self._waits[job] = (shortage, self._monotonic())
        else:
            self._waits.pop(job, None)
        return not shortage

    def admit_snapshot(self, *, is_peer_down: bool) -> bool:
        """Jobs fill a disk up to its reserve, so a replica may use half of that, or more if a majority may need it."""
        needed_bytes = self._writing_bytes()
        if not is_peer_down:
            needed_bytes = max(needed_bytes, self.reserve_bytes() // 2)
        return self.admit("copying a replica", self.shortage(needed_bytes))

    async def wait(self, job: str, needed_bytes: int | None = None) -> None:
        """Return when this node has `needed_bytes`, or else its reserve."""
        while not self.admit(job, self.shortage(needed_bytes)):  # noqa: ASYNC110 (nothing signals free space)
            await asyncio.sleep(RETRY_S)

    def waiting_jobs(self) -> dict[str, str]:
        """By job, why it is waiting. A job that has stopped asking was cancelled or has moved to another node."""
        now = self._monotonic()
        return {job: shortage for job, (shortage, at) in self._waits.items() if now - at < WAIT_SHOWN_S}

    # ------------------------------------------------------------------ other nodes
    def report(self, *, has_replicas: bool) -> data_pb2.DiskReport:
        """What the other nodes need to know. A node without replicas receives no writes, so it holds up nothing."""
        shortage = self.shortage() if has_replicas else ""
        return data_pb2.DiskReport(node_id=self._node_id, file_system=self.gauge.file_system, shortage=shortage)

    def update_peers(self, reports: Iterable[data_pb2.DiskReport]) -> None:
        """Take the reports of the live nodes from the catalog's leader."""
        now = self._monotonic()
        self._others = {node: entry for node, entry in self._others.items() if now - entry[1] < REPORT_KEPT_S}
        self._others |= {one.node_id: (one, now) for one in reports if one.node_id != self._node_id}
        if 1 + len(self._others) >= _NODES_MIN:
            own = self.gauge.file_system
            self._sharing_nodes = 1 + sum(one.file_system == own for one, _ in self._others.values())
