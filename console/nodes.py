"""The admin port's own calls to the nodes, which poll their status and inject faults.

These calls run in the admin port's threads and do not use the data streams. Invariant: an unresponsive node does not
delay snapshots. Each node has at most one request in flight, and a late response is read at a later snapshot.
"""

import threading
from collections.abc import Mapping
from contextlib import closing
from typing import Any

import grpc

from console import limits
from console.cluster_view import DOWN, SILENT, UP, NodeSnapshot
from runtime.clock import Clock
from wire import data_pb2 as pb
from wire import faults_pb2
from wire.channels import BlockingChannel, Channels, failure_reason, has_timed_out
from wire.services import ADMIN_STATUS, FAULT_TOKEN_METADATA, FAULTS_CLEAR, FAULTS_SET
from wire.tls import Certificates

WRONG_TOKEN = "invalid fault token"
_FAULT_REASONS = {
    grpc.StatusCode.UNAUTHENTICATED: WRONG_TOKEN,
    grpc.StatusCode.UNIMPLEMENTED: "fault injection is disabled on this node",
}


class _Node:
    """The polling state of one node: its channel, the call in flight and its latest snapshot."""

    def __init__(self, address: str, certificates: Certificates | None) -> None:
        self.channel = BlockingChannel(address, certificates)
        self.call: Any = None
        self.snapshot = NodeSnapshot(SILENT, "no response yet")
        self.responded_s = 0.0

    def poll(self, finished: threading.Event) -> bool:
        """Request the node's status, and set `finished` when the call ends. Returns False if a call is in flight."""
        if self.call is not None:
            return False
        self.call = self.channel.start(ADMIN_STATUS, pb.StatusRequest(), pb.NodeStatus, limits.RESPONSE_S_MAX)
        self.call.add_done_callback(lambda _: finished.set())
        return True

    def read(self, node_id: str, cluster_id: str, now_s: float) -> None:
        """Update the snapshot if the call in flight has finished."""
        if self.call is None or not self.call.done():
            return
        call, self.call = self.call, None
        error = call.exception()
        if error is None:
            status: pb.NodeStatus = call.result()
            self.responded_s = now_s
            self.snapshot = NodeSnapshot(UP, status=status)
            if (status.node_id, status.cluster_id) != (node_id, cluster_id):
                self.snapshot = NodeSnapshot(DOWN, f"a different process is listening at {self.channel.address}")
        elif has_timed_out(error):
            if self.snapshot.state == DOWN:
                self.snapshot = NodeSnapshot(SILENT, failure_reason(error))
        elif error.code() == grpc.StatusCode.UNAVAILABLE:
            self.snapshot = NodeSnapshot(DOWN, failure_reason(error))


class StateReader:
    """Polls the nodes and keeps the latest status of each. Not thread-safe."""

    def __init__(self, cluster_id: str, clock: Clock, certificates: Certificates | None = None) -> None:
        self._certificates = certificates
        self._cluster_id = cluster_id
        self._now_s = clock.monotonic
        self._nodes: dict[str, _Node] = {}
        self._finished = threading.Event()

    def poll(self, addresses: Mapping[str, str], wait_s: float) -> None:
        """Request the status of the nodes in `addresses`, keyed by id, and wait up to `wait_s` for the responses."""
        for removed in self._nodes.keys() - addresses.keys():
            self._nodes.pop(removed).channel.close()
        awaited = []
        for node_id, address in addresses.items():
            known = self._nodes.get(node_id)
            if known is None or known.channel.address != address:
                if known is not None:
                    known.channel.close()
                known = self._nodes[node_id] = _Node(address, self._certificates)
            # Do not wait again for a node whose previous call is still in flight.
            if known.poll(self._finished):
                awaited.append(known)
        until_s = self._now_s() + wait_s
        while not all(node.call.done() for node in awaited):
            if not self._finished.wait(max(0.0, until_s - self._now_s())):
                return
            self._finished.clear()

    def read(self) -> dict[str, NodeSnapshot]:
        """Return the latest snapshot of each node, keyed by id."""
        now_s = self._now_s()
        snapshots = {}
        for node_id, node in self._nodes.items():
            node.read(node_id, self._cluster_id, now_s)
            is_stale = node.snapshot.state == UP and now_s - node.responded_s > limits.SILENT_AFTER_S
            snapshots[node_id] = (
                NodeSnapshot(SILENT, f"no response for {now_s - node.responded_s:.1f} s") if is_stale else node.snapshot
            )
        return snapshots

    def close(self) -> None:
        for node in self._nodes.values():
            node.channel.close()
        self._nodes.clear()


def send_fault_requests(
    addresses: Mapping[str, str], requests: Mapping[str, Any], token: str, certificates: Certificates | None = None
) -> dict[str, str]:
    """Send each node its SetFaultsRequest or ClearFaultsRequest in parallel. Returns each node's error, or ""."""
    metadata = ((FAULT_TOKEN_METADATA, token),)
    with closing(Channels({node: addresses[node] for node in requests}, certificates)) as channels:
        waiting = {}
        for node, request in requests.items():
            path = FAULTS_SET if isinstance(request, faults_pb2.SetFaultsRequest) else FAULTS_CLEAR
            waiting[node] = channels[node].start(
                path, request, faults_pb2.FaultsReply, limits.FAULT_CALL_S, metadata=metadata
            )
        return {
            node: failure_reason(call, _FAULT_REASONS) if call.exception() else "" for node, call in waiting.items()
        }
