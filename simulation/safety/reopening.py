"""Opens a second set of replicas from a copy of a node's disk, and compares it with the running ones."""

from typing import TYPE_CHECKING

from node.machine.state import PartitionState
from replication.log.journal import GroupJournal
from runtime.hybrid_clock import HybridClock
from simulation.safety.disk_contents import DiskContents

if TYPE_CHECKING:
    from simulation.cluster.process import Process


def _summary(journal: GroupJournal, state: PartitionState) -> dict[str, object]:
    return {
        "log": journal.entries,
        "membership": journal.membership,
        "term": journal.getCurrentTerm(),
        "vote": journal.getVotedForNodeId(),
        "rebuild mark": (journal.rebuild_nonce, journal.has_lost_tail),
        "applied index": max(state.applied_index, 1),
        "range": state.lineage.record,
        "index outbox": state.outbox_count,
        # This includes the stream rows that are deferred.
        "rows": list(state.snapshot()),
    }


def check_reopened(process: Process) -> None:
    """Check that a restart would restore the running state. The node's write batch must be empty. Raises Violation."""
    machine = process.machine
    disk = DiskContents(machine, machine.store.crash(machine.store.unsynced_batches))
    if (stored := list(disk.logs)) != (held := sorted(process.host.replicas)):
        raise machine.world.violation(f"{machine.node_id} has the groups {held}, but would restart with {stored}")
    for group_id, replica in process.host.replicas.items():
        reopened = _summary(disk.logs[group_id], PartitionState(disk.store, group_id, HybridClock(machine.clock)))
        for name, value in _summary(replica.group.journal, replica.state).items():
            if reopened[name] != value:
                raise machine.world.violation(
                    f"group {group_id} on {machine.node_id}: a restart would change the {name}"
                )
