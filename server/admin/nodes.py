"""Asks nodes how they are, and tells them what to break: the admin port's own calls, apart from the streams for data.

Used by server.admin.snapshots (state) and server.admin.faults. Runs in threads of the admin port. Invariant: a node
that says nothing delays nobody: there is one question to each at a time, and what is not answered yet is read at a
later snapshot.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping
from contextlib import closing
from typing import Any

import grpc

from runtime.clock import Clock
from server.admin import limits
from server.admin.cluster_view import DOWN, SILENT, UP, NodeSnapshot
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
    """One node: its channel, the question that is under way, the last answer."""

    def __init__(self, address: str, certificates: Certificates | None) -> None:
        self.channel = BlockingChannel(address, certificates)
        self.call: Any = None
        self.snapshot = NodeSnapshot(SILENT, "no response yet")
        self.responded_s = 0.0

    def poll(self, finished: threading.Event) -> bool:
        """Begin to ask, unless a question is under way; says which. Sets `finished` when the question has an end."""
        if self.call is not None:
            return False
        self.call = self.channel.start(ADMIN_STATUS, pb.StatusRequest(), pb.NodeStatus, limits.RESPONSE_S_MAX)
        self.call.add_done_callback(lambda _: finished.set())
        return True

    def read(self, node_id: str, cluster_id: str, now_s: float) -> None:
        """Take the answer if there is one by now."""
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
    """What every node said last. One thread uses it."""

    def __init__(self, cluster_id: str, clock: Clock, certificates: Certificates | None = None) -> None:
        self._certificates = certificates
        self._cluster_id = cluster_id
        self._now_s = clock.monotonic
        self._nodes: dict[str, _Node] = {}
        self._finished = threading.Event()

    def poll(self, addresses: Mapping[str, str], wait_s: float) -> None:
        """Begin to ask the nodes at these addresses by id, and wait for answers at most `wait_s`."""
        for removed in self._nodes.keys() - addresses.keys():
            self._nodes.pop(removed).channel.close()
        awaited = []
        for node_id, address in addresses.items():
            known = self._nodes.get(node_id)
            if known is None or known.channel.address != address:
                if known is not None:
                    known.channel.close()
                known = self._nodes[node_id] = _Node(address, self._certificates)
            # Who has not answered the last question yet is not waited for again.
            if known.poll(self._finished):
                awaited.append(known)
        until_s = self._now_s() + wait_s
        while not all(node.call.done() for node in awaited):
            if not self._finished.wait(max(0.0, until_s - self._now_s())):
                return
            self._finished.clear()

    def read(self) -> dict[str, NodeSnapshot]:
        """What is known of each node now."""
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
    """Send each node its SetFaultsRequest or ClearFaultsRequest, all at once; by node why it did not take it, or ""."""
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
