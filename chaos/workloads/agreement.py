"""The final check that all replicas hold the same data.

It runs when no fault is active and the scenario's clients have stopped. The nodes are queried directly, so the check
does not depend on where the routers are. If any replica could not be compared, the check is undecided.
"""

from collections.abc import Sequence
from dataclasses import replace

from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.targets.base import Target
from chaos.workloads.base import final_item, verdict
from local.clients.replica_comparison import CALL_TIMEOUT_S, PartitionComparison, compare_partition
from local.clients.status_probe import NodeProbe
from runtime.plurals import counted

NAME = "replicas agree"


def compare_partitions(target: Target) -> list[PartitionComparison]:
    """Compare the rows of every partition's replicas, including those of the catalog. This call blocks."""
    down = {node.id: node.reason for node in target.status(CALL_TIMEOUT_S).nodes if not node.up}
    roster = target.roster
    with NodeProbe(roster.nodes, target.cluster_id, roster.access.certificates, CALL_TIMEOUT_S) as probe:
        return [compare_partition(probe, placed.id, placed.replicas, down) for placed in roster.layout.partitions]


async def stale_reads(session: Session) -> list[str]:
    """Describe each eventual read of a used key that differs from a strong read. Call this once replicas caught up."""
    stale = []
    for key in session.used_keys():
        expected = await final_item(session, key)
        for number, pool in enumerate(session.pools):
            if (item := await final_item(session, key, client=number, strong=False)) != expected:
                stale.append(f"{key}: an eventual read through {pool.name} returned {item} instead of {expected}")
    return stale


def agreement(partitions: Sequence[PartitionComparison], stale: Sequence[str]) -> Verdict:
    """Build the verdict from the results of `compare_partitions` and `stale_reads`."""
    wrong, skipped, nodes, rows = [], [], set[str](), 0
    for result in partitions:
        nodes.update(result.remaining)
        rows += max((found.rows for found in result.replicas.values()), default=0)
        for node, found in result.replicas.items():
            replica = f"partition {result.partition} on {node}"
            skipped += [f"{replica} was not compared: {reason}" for reason in found.unknown]
            wrong += [f"{replica} differs from {row.reference} in the row {row.key!r}" for row in found.differences]
    size = f"{counted(rows, 'row')} in {counted(len(partitions), 'partition')}"
    detail = f"{size} compared on {', '.join(sorted(nodes)) or 'no node'}"
    # A replica that was not compared may not have caught up, in which case its reads are allowed to be stale.
    if wrong or (rows and not skipped):
        return verdict(NAME, [*wrong, *stale], detail)
    return replace(verdict(NAME, skipped or ["there was nothing to compare"], detail), decided=False)
