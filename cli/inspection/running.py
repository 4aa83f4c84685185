"""Compares the replicas of a running cluster, for `trizone inspect compare` (see node.monitoring.comparison).

Invariants: all replicas are compared at one log index, and only one page of each is in memory. A replica agrees only if
all of its rows were compared with those of another replica.
"""

from __future__ import annotations

import heapq
import secrets
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Final

from cli.inspection.agreement import DIFFERENCES_MAX, Comparison, Difference, PartitionComparison
from cli.inspection.names import Names
from cli.raft import members_of
from local.base.errors import CommandError
from local.base.processes import wait_for_end
from local.clients.status_probe import NodeProbe
from local.data_dir.folder import ClusterFolder
from runtime.clock import SystemClock
from topology.settings.certificates import operator_certificates
from wire import data_pb2 as pb
from wire.levels import COMPARISONS_LEVEL, needs_finished_upgrade
from wire.services import ADMIN_COMPARE

CALL_TIMEOUT_S: Final = 5.0
LEADER_WAIT_S: Final = 5.0
ENTRY_WAIT_S: Final = 15.0
_POLL_S: Final = 0.05

# Performs one step of a comparison on a node. A failed call is a reply with a `problem`.
Call = Callable[[str, "pb.CompareStep"], pb.CompareReply]


def compare_running(data: Path, partition: int | None) -> Iterator[PartitionComparison]:
    """Compare one partition, or all if it is None, including those that splits add meanwhile. Raises CommandError."""
    folder, compared = ClusterFolder(data), set[int]()
    settings = folder.settings()
    with NodeProbe(settings.nodes, folder.cluster_id(), operator_certificates(settings), CALL_TIMEOUT_S) as probe:
        while partition not in compared:
            down = {node.node_id: node.reason for node in probe.query_members(CALL_TIMEOUT_S) if node.status is None}
            if not probe.layout.partitions:
                reasons = "".join(f"; {node}: {reason}" for node, reason in down.items())
                raise CommandError(f"no node reports the cluster's partitions{reasons}", hint=folder.commands.status)
            if probe.layout.level < COMPARISONS_LEVEL:
                message = needs_finished_upgrade("The comparison of running replicas")
                raise CommandError(message, hint=folder.commands.finish_upgrade)
            wanted = {placed.id for placed in probe.layout.partitions} if partition is None else {partition}
            if wanted <= compared:
                return
            compared.add(number := min(wanted - compared))
            call = partial(_call, probe, down, number, secrets.randbits(64))
            yield compare_replicas(number, sorted(members_of(probe.layout, number)), call)


def _call(
    probe: NodeProbe, down: Mapping[str, str], partition: int, comparison_id: int, node: str, step: pb.CompareStep
) -> pb.CompareReply:
    request = pb.CompareRequest(partition=partition, comparison_id=comparison_id, step=step)
    reply = down.get(node) or probe.call(node, ADMIN_COMPARE, request, pb.CompareReply, CALL_TIMEOUT_S)
    return pb.CompareReply(problem=reply) if isinstance(reply, str) else reply


def compare_replicas(partition: int, members: Sequence[str], call: Call) -> PartitionComparison:
    result = PartitionComparison(partition, {node: Comparison(0) for node in members}, is_running=True)
    try:
        if _start(result, call):
            _wait_for_entry(result, call)
            _compare_rows(result, call)
    finally:
        for node in members:
            call(node, pb.COMPARE_CLOSE)
    if len(result.remaining) == 1:
        result.replicas[result.remaining[0]].unknown.append("there is no other replica to compare it with")
    if any(found.differences for found in result.replicas.values()):
        catalogs = (call(node, pb.COMPARE_NAMES).names for node in members)
        result.names = Names(max(catalogs, key=lambda catalog: catalog.version))
    return result


def _request(result: PartitionComparison, call: Call, node: str, step: pb.CompareStep) -> pb.CompareReply:
    """Perform a step, and exclude the replica from the rest of the comparison if it fails."""
    reply = call(node, step)
    if reply.problem:
        result.replicas[node].unknown.append(reply.problem)
    return reply


def _attempts(timeout_s: float) -> Iterator[None]:
    deadline_s = SystemClock.monotonic() + timeout_s
    while SystemClock.monotonic() < deadline_s:
        yield
        wait_for_end([], _POLL_S)


def _start(result: PartitionComparison, call: Call) -> bool:
    """Open the comparison and commit its entry. A retry may log the id twice, but replicas use the first entry."""
    for node in result.replicas:
        _request(result, call, node, pb.COMPARE_OPEN)
    for _ in _attempts(LEADER_WAIT_S):
        if not result.remaining or any(not call(node, pb.COMPARE_PROPOSE).problem for node in result.replicas):
            return True
    for node in result.remaining:
        result.replicas[node].unknown.append("the partition has no leader that can commit")
    return False


def _wait_for_entry(result: PartitionComparison, call: Call) -> None:
    replies: dict[str, pb.CompareReply] = {}
    for _ in _attempts(ENTRY_WAIT_S):
        replies = {node: _request(result, call, node, pb.COMPARE_OPEN) for node in result.remaining}
        if all(replies[node].index for node in result.remaining):
            break
    result.applied_index = min((reply.index for reply in replies.values() if reply.index), default=0)
    for node in result.remaining:
        found, delay_ms = result.replicas[node], replies[node].replica_delay_ms
        found.applied_index = replies[node].index
        if not found.applied_index or found.applied_index != result.applied_index:
            delay = f" (the replica delay is {delay_ms} ms)" if delay_ms else ""
            found.unknown.append(f"it did not apply the comparison's log entry within {ENTRY_WAIT_S:.0f} s{delay}")


def _rows(result: PartitionComparison, call: Call, node: str) -> Iterator[tuple[bytes, str, pb.RowDigest]]:
    while not (page := _request(result, call, node, pb.COMPARE_READ)).problem:
        yield from ((row.key, node, row) for row in page.rows)
        if page.is_last:
            return


def _compare_rows(result: PartitionComparison, call: Call) -> None:
    merged = heapq.merge(*(_rows(result, call, node) for node in result.remaining), key=itemgetter(0))
    for key, group in groupby(merged, key=itemgetter(0)):
        stored = {node: (row.digest, row.size_bytes) for _, node, row in group}
        # A replica whose pages have failed does not count as lacking the remaining rows.
        rows = {
            node: stored.get(node, (b"", None))
            for node in result.replicas
            if node in stored or node in result.remaining
        }
        if len(rows) < 2:
            return
        common, count = Counter(rows.values()).most_common(1)[0]
        has_majority = 2 * count > len(result.replicas)
        for node, row in rows.items():
            found = result.replicas[node]
            found.rows += 1
            if row == common and (has_majority or count == len(rows)):
                continue
            found.is_outvoted |= has_majority
            other = next(name for name in rows if rows[name] != row and (rows[name] == common or not has_majority))
            if len(found.differences) < DIFFERENCES_MAX:
                found.differences.append(Difference(key, other, rows[other][1], row[1]))
            else:
                found.unlisted += 1
