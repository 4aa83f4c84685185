"""The client of the nodes' admin service: TTL sweeps, run-time settings, moves, splits, node changes and upgrades.

Invariant: all requests are idempotent, so failed calls are simply retried. Errors name the nodes that did not respond.
"""

from collections.abc import Sequence
from typing import Any

import grpc

from local.base.errors import CommandError
from local.base.invocation import DEFAULT_COMMANDS, TRIZONE, Commands
from local.base.processes import wait_for_end
from local.clients.status_probe import node_channels
from runtime.clock import SystemClock
from runtime.plurals import counted
from topology.settings.cluster import NodeSettings
from wire import catalog_pb2
from wire import data_pb2 as pb
from wire.channels import TIMED_OUT, has_timed_out
from wire.http2.client import TLS_ERROR
from wire.services import (
    ADMIN_FINISH_UPGRADE,
    ADMIN_MOVE,
    ADMIN_ROLL_OVER,
    ADMIN_SET_INDEX_DELAY,
    ADMIN_SET_NODE,
    ADMIN_SPLIT,
    ADMIN_SWEEP,
    ADMIN_TUNE,
)
from wire.tls import Certificates

# A sweep reads every row of its tables.
SWEEP_TIMEOUT_S = 600.0
COMMAND_TIMEOUT_S = 5.0
# A healthy catalog has no leader during an election, and appears to have none if leadership moves to a node that was
# just queried. Calls are therefore retried on all nodes for several election timeouts.
LEADER_WAIT_S = 3.0
ROUND_PAUSE_S = 0.05


class Operator:
    """Sends admin requests to the nodes of a cluster. Use it as a context manager, which closes its channels."""

    def __init__(
        self,
        nodes: Sequence[NodeSettings],
        commands: Commands = DEFAULT_COMMANDS,
        leader_wait_s: float = LEADER_WAIT_S,
        *,
        certificates: Certificates | None = None,
    ) -> None:
        """`commands` are the command lines to suggest in hints (ClusterFolder.commands)."""
        self._commands = commands
        self._leader_wait_s = leader_wait_s
        self._channels = node_channels(nodes, certificates)

    def __enter__(self) -> Operator:
        return self

    def __exit__(self, *_: object) -> None:
        self._channels.close()

    def sweep(self) -> int:
        """Delete the expired items of all partitions and return their number.

        If a partition changes its leader during the sweep, it is swept again. If it splits, the child is swept too.
        Raises CommandError if a node does not respond or a partition stays without a leader.
        """
        deleted, deadline_s, swept = 0, 0.0, set[int]()
        request = pb.SweepRequest()
        while True:
            replies, silent = list[pb.SweepReply](), []
            for node, future in self._channels.start(ADMIN_SWEEP, request, pb.SweepReply, SWEEP_TIMEOUT_S).items():
                try:
                    replies.append(future.result())
                except grpc.RpcError as error:
                    silent.append(f"{node} ({_reason(error)})")
            deleted += sum(reply.deleted for reply in replies)
            failure = f"{counted(deleted, 'expired item')} deleted, but"
            hint = self._hint(silent, "retry when every partition has a leader")
            if silent:
                raise CommandError(f"{failure} got no response from {', '.join(silent)}", hint=hint)
            swept.update(one for reply in replies for one in reply.swept)
            children = {one for reply in replies for one in reply.children} - swept
            unswept = sorted(set.intersection(*(set(reply.unswept) for reply in replies)) | children)
            if not unswept:
                return deleted
            if unswept != request.partitions:
                request, deadline_s = pb.SweepRequest(partitions=unswept), SystemClock.monotonic() + self._leader_wait_s
            elif SystemClock.monotonic() >= deadline_s:
                cause = "has no stable leader, or no other replica tells its leader the time"
                raise CommandError(f"{failure} partition {unswept[0]} {cause}", hint=hint)
            wait_for_end([], ROUND_PAUSE_S)

    def set_index_delay(self, index_delay_ms: int) -> None:
        """Set the delay of global index updates. Raises CommandError if the catalog has no leader."""
        request = pb.IndexDelayRequest(index_delay_ms=index_delay_ms)
        self._call_catalog_leader(ADMIN_SET_INDEX_DELAY, request, pb.IndexDelayReply, "cannot set the delay")

    def tune(self, tunable: catalog_pb2.Tunable, value: int | None) -> None:
        """Override a setting, or restore the value in cluster.yaml with None. Raises CommandError without a leader."""
        request = catalog_pb2.Tuning(tunable=tunable, value=value)
        self._call_catalog_leader(ADMIN_TUNE, request, pb.TuneReply, "cannot change the setting")

    def roll_over(self, region: str, table_name: str) -> None:
        """Request a shard rollover of a table's stream. Raises CommandError if the catalog has no leader."""
        request = catalog_pb2.RollOverStream(region=region, table_name=table_name)
        self._call_catalog_leader(ADMIN_ROLL_OVER, request, pb.TuneReply, "cannot roll over the shards")

    def move(self, partition: int, target: Sequence[str]) -> None:
        """Set the target replicas of a partition. Raises CommandError if the catalog rejects the move."""
        request = pb.MoveRequest(partition=partition, target_replicas=target)
        reply: pb.MoveReply = self._call_catalog_leader(
            ADMIN_MOVE, request, pb.MoveReply, f"cannot move partition {partition}"
        )
        if not reply.accepted:
            raise CommandError(f"cannot move partition {partition}: {reply.reason}", hint=self._commands.status)

    def split(self, partition: int, first_hash: bytes) -> int:
        """Plan a split, and return the id of the new partition. Raises CommandError if the catalog refuses."""
        failure = f"cannot split partition {partition}"
        request = pb.SplitRequest(partition=partition, first_hash=first_hash)
        reply: pb.SplitReply = self._call_catalog_leader(ADMIN_SPLIT, request, pb.SplitReply, failure)
        if not reply.accepted:
            is_at_limit = "partitions.count_max" in reply.reason
            hint = "raise partitions.count_max in the settings, and restart the cluster"
            raise CommandError(f"{failure}: {reply.reason}", hint=hint if is_at_limit else self._commands.status)
        return reply.child

    def change_node(self, node_id: str, change: catalog_pb2.NodeChange, failure: str, hint: str) -> None:
        """Drain, remove or resume a node. Raises CommandError with `failure` and the reason if the cluster refuses."""
        request = catalog_pb2.ChangeNode(node_id=node_id, change=change)
        reply: pb.NodeReply = self._call_catalog_leader(ADMIN_SET_NODE, request, pb.NodeReply, failure)
        if not reply.accepted:
            raise CommandError(f"{failure}: {reply.reason}", hint=hint)

    def finish_upgrade(self, without: Sequence[str] = ()) -> int:
        """Raise the cluster's level and return it. Raises CommandError if a process still runs an older version."""
        request = pb.FinishUpgradeRequest(without=without)
        reply: pb.FinishUpgradeReply = self._call_catalog_leader(
            ADMIN_FINISH_UPGRADE, request, pb.FinishUpgradeReply, "cannot finish the upgrade"
        )
        if not reply.accepted:
            raise CommandError(f"the cluster stays at level {reply.level}: {reply.reason}", hint=self._commands.upgrade)
        return reply.level

    def _call_catalog_leader(self, method: str, request: Any, reply_type: Any, failure: str) -> Any:
        """Try each node until the catalog leader responds, and return its reply. Raises CommandError if none does."""
        deadline_s = None
        while True:
            refusals, silent = [], list[str]()
            for node, channel in self._channels.items():
                try:
                    reply = channel.start(method, request, reply_type, COMMAND_TIMEOUT_S).result()
                except grpc.RpcError as error:
                    refusals.append(f"{node}: {_reason(error)}")
                    silent.append(refusals[-1])
                    continue
                if reply.accepted or getattr(reply, "reason", ""):
                    return reply
                refusals.append(f"{node} is not the catalog leader")
            now_s = SystemClock.monotonic()
            deadline_s = deadline_s or now_s + self._leader_wait_s
            is_stopped = len(silent) == len(self._channels) and not any(TIMED_OUT in reason for reason in silent)
            if is_stopped or now_s >= deadline_s:
                hint = self._hint(silent, "retry when the catalog has a leader")
                raise CommandError(f"{failure}: {', '.join(refusals)}", hint=hint)
            wait_for_end([], ROUND_PAUSE_S)

    def _hint(self, silent: Sequence[str], otherwise: str) -> str:
        """Choose the hint for a failed call. `silent` has a reason for each node that did not respond."""
        if any(TLS_ERROR in reason for reason in silent):
            return f"check the certificates with `{TRIZONE} certs show`"
        if any(TIMED_OUT in reason for reason in silent):
            return busy_hint(self._commands)
        return f"start the cluster: {self._commands.up}" if len(silent) == len(self._channels) else otherwise


def busy_hint(commands: Commands) -> str:
    """Return the hint for nodes that have timed out."""
    return f"a node that times out may be busy, paused or cut off; retry, or see `{commands.status}`"


def _reason(error: grpc.RpcError) -> str:
    # An RpcError from a call also implements grpc.Call, which the type stubs omit.
    code: grpc.StatusCode = error.code()
    is_refusal = code in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.PERMISSION_DENIED)
    if is_refusal or str(error.details()).startswith(TLS_ERROR):
        # These errors come with a message that is meant for the user.
        return str(error.details())
    return TIMED_OUT if has_timed_out(error) else code.name.lower().replace("_", " ")
