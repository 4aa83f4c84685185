"""Compares running replicas, for `trizone inspect compare` and chaos runs (see node.monitoring.comparison).

Invariants: all replicas are compared at one log index, and only one page of each is in memory. A replica agrees only if
all of its rows were compared with those of another replica.
"""

import heapq
import secrets
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from operator import itemgetter
from typing import Final

from local.base.processes import wait_for_end
from local.clients.status_probe import NodeProbe
from runtime.clock import SystemClock
from wire import data_pb2 as pb
from wire.catalog_pb2 import Catalog
from wire.services import ADMIN_COMPARE

DIFFERENCES_MAX: Final = 1000
CALL_TIMEOUT_S: Final = 5.0
LEADER_WAIT_S: Final = 5.0
ENTRY_WAIT_S: Final = 15.0
_POLL_S: Final = 0.05

# Performs one step of a comparison on a node. A failed call is a reply with a `problem`.
Call = Callable[[str, "pb.CompareStep"], pb.CompareReply]


@dataclass(frozen=True, slots=True)
class Difference:
    """A row that differs between two replicas. `key` is its logical key."""

    key: bytes
    # The node with whose replica the row was compared.
    reference: str
    # None if the replica does not have the row.
    reference_bytes: int | None
    size_bytes: int | None


@dataclass(slots=True)
class Comparison:
    """The result of comparing a replica with the reference replica or, on a running cluster, with the majority."""

    applied_index: int
    rows: int = 0
    # The number of rows that were skipped because this replica has not yet applied an entry that writes them.
    ahead: int = 0
    differences: list[Difference] = field(default_factory=list)
    # The log indexes at which the two replicas have applied different entries.
    entries: list[int] = field(default_factory=list)
    # The key ranges that one of the two replicas cannot read.
    damaged: list[tuple[bytes, bytes | None]] = field(default_factory=list)
    # The reasons why parts of the replicas were not compared.
    unknown: list[str] = field(default_factory=list)
    # The number of differences beyond DIFFERENCES_MAX.
    unlisted: int = 0
    # Whether it differs from a majority of the replicas that agree with each other.
    is_outvoted: bool = False

    @property
    def agrees(self) -> bool:
        return not (self.differences or self.entries or self.unknown)


@dataclass(slots=True)
class PartitionComparison:
    """The results for a partition's replicas, by node. Stopped replicas have a `reference`, which has no result."""

    partition: int
    replicas: dict[str, Comparison]
    is_running: bool = False
    reference: str | None = None
    applied_index: int = 0
    # Names the tables and keys of the rows that differ.
    catalog: Catalog = field(default_factory=Catalog)

    @property
    def agrees(self) -> bool:
        return bool(self.replicas) and all(found.agrees for found in self.replicas.values())

    @property
    def remaining(self) -> list[str]:
        """The nodes for which nothing has prevented the comparison so far."""
        return [node for node, found in self.replicas.items() if not found.unknown]


def compare_partition(
    probe: NodeProbe, partition: int, members: Iterable[str], down: Mapping[str, str]
) -> PartitionComparison:
    """Compare the replicas on `members`. `down` maps the nodes that are not worth calling to the reason."""
    comparison_id = secrets.randbits(64)

    def call(node: str, step: pb.CompareStep) -> pb.CompareReply:
        request = pb.CompareRequest(partition=partition, comparison_id=comparison_id, step=step)
        reply = down.get(node) or probe.call(node, ADMIN_COMPARE, request, pb.CompareReply, CALL_TIMEOUT_S)
        return pb.CompareReply(problem=reply) if isinstance(reply, str) else reply

    return compare_replicas(partition, sorted(members), call)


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
        result.catalog = max(catalogs, key=lambda catalog: catalog.version)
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
