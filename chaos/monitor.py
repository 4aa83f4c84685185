"""Polls the cluster from a separate thread, and records leader changes, splits, moves, faults and Raft events.

Only changes that a node reports are recorded, and reports from an older term are ignored.
"""

import threading
import time
from bisect import bisect_right
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from chaos.metrics import gap_events, unexplained
from chaos.moves import MoveLog
from chaos.result import RunResult
from chaos.splits import SplitLog
from chaos.targets.base import Target
from local.data_dir.folder import ClusterFolder
from local.status.cluster_status import ClusterStatus
from testbed.harness.observations import FaultLog, LeaderLog
from testbed.harness.router_watch import RouterWatch
from topology.base.addresses import join_address
from topology.status.raft_events import RaftHistory
from wire.channels import Channels
from wire.raft_reports import fetch_raft

POLL_INTERVAL_S = 0.15
# Events carry their own times, so this limits only how many of them are lost with a killed node.
RAFT_INTERVAL_S = 0.4
# Short, so that a paused node does not delay the status of the others for long.
RESPONSE_TIMEOUT_S = 0.4
END_TIMEOUT_S = 10.0


class Monitor(LeaderLog):
    def __init__(self, target: Target, emit: Callable[[str, str], None]) -> None:
        """`emit` is called on the monitor's thread, with the kind and the text of an event."""
        super().__init__()
        self._target = target
        self._ending = threading.Event()
        # `begin` shifts the clock's origin while the polling thread is running.
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._run, name="monitor", daemon=True)
        self._zero_s = time.monotonic()
        self._has_begun = False
        self._terms_before: dict[int, int] = {}
        self._faults = FaultLog()
        self._routers: RouterWatch | None = None
        self._raft = RaftHistory()
        self._raft_due_s = 0.0
        self._channels = Channels({}, target.roster.access.certificates)
        self.move_log = MoveLog(partial(emit, "move"))
        self.split_log = SplitLog(partial(emit, "split"))

    def start(self) -> None:
        """Poll once synchronously, then start the polling thread."""
        self._poll()
        self._thread.start()

    def begin(self, zero_s: float) -> None:
        """Measure times from the monotonic time `zero_s`, and record elections, moves and splits from now on."""
        with self._lock:
            moved_s = zero_s - self._zero_s
            self._zero_s, self._has_begun = zero_s, True
            self.changes = [replace(change, at_s=round(change.at_s - moved_s, 3)) for change in self.changes]
            self._terms_before = dict(self.terms)
            self._faults = FaultLog()
            self.split_log.note(self._target.roster.layout, 0.0)
        # The routers are found through the data directory, which containers do not share.
        if self._target.kind != "compose":
            self._routers = RouterWatch(ClusterFolder(self._target.data_directory()), zero_s, self._ending)

    def stop(self) -> None:
        """Stop the polling thread and poll one last time. Later calls do nothing, because the load has ended."""
        if self._ending.is_set():
            return
        self._ending.set()
        if self._thread.is_alive():
            self._thread.join(END_TIMEOUT_S)
        if self._routers is not None:
            self._routers.thread.join(END_TIMEOUT_S)
        self._poll()
        self._channels.set_addresses({})

    @property
    def elections(self) -> int:
        """The number of new terms since `begin`, across all Raft groups."""
        return sum(max(0, term - self._terms_before.get(group, term)) for group, term in self.terms.items())

    def quiet_s(self) -> float:
        """Return the seconds since the last leader change."""
        last_s = max((change.at_s for change in self.changes), default=0.0)
        return time.monotonic() - self._zero_s - last_s

    def led_at(self, names: frozenset[str], moment_s: float) -> frozenset[int]:
        """Return the partitions that any of `names` led at `moment_s`. A split's child counts as its initial
        ancestor.
        """
        found = set()
        for partition in self.leaders:
            own = [change for change in self.changes if change.partition == partition]
            position = bisect_right([change.at_s for change in own], moment_s)
            if position and own[position - 1].leader in names:
                found.add(self.split_log.founder_of(partition))
        return frozenset(found)

    def annotate(self, result: RunResult) -> RunResult:
        """Add the faults that the scenario does not explain, and the Raft events of the longest gap."""
        zero_unix_s = time.time() - time.monotonic() + self._zero_s
        events = gap_events(result.longest_gap, self._raft.lines(), zero_unix_s, self.split_log.founder_of)
        observed = self._faults.spans() + (self._routers.spans() if self._routers else [])
        return replace(result, observed_faults=unexplained(observed, result.faults), gap_events=events)

    def _run(self) -> None:
        while not self._ending.wait(POLL_INTERVAL_S):
            self._poll()

    def _poll(self) -> None:
        status = self._target.status(RESPONSE_TIMEOUT_S)
        with self._lock:
            self._note(status)
        if time.monotonic() >= self._raft_due_s or self._ending.is_set():
            self._poll_raft(status)

    def _poll_raft(self, status: ClusterStatus) -> None:
        self._raft_due_s = time.monotonic() + RAFT_INTERVAL_S
        # Skip the nodes that did not respond, so that a poll does not wait for them twice.
        up = [node.id for node in status.nodes if node.up]
        self._channels.set_addresses({node: join_address(*self._target.grpc_address(node)) for node in up})
        for reply in fetch_raft(self._channels, status.cluster_id, RESPONSE_TIMEOUT_S, self._raft.request_for).values():
            self._raft.add(reply)

    def _note(self, status: ClusterStatus) -> None:
        at_s = round(time.monotonic() - self._zero_s, 3)
        if self._has_begun:
            self.move_log.note(self._target.roster.layout, at_s)
            self.split_log.note(self._target.roster.layout, at_s)
        self._faults.note_nodes(status.nodes, at_s, ignored_ids=("chaos-",))
        self.note_leaders(status.partitions, at_s)
        for row in status.partitions:
            if row.leader:
                # A new partition starts in its parent's term.
                self._terms_before.setdefault(row.id, row.term)
