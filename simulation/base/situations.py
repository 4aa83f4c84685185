"""Rare situations that some seeds must reach, because a check proves nothing about a situation that never occurs.

A batch of seeds prints how often each situation occurred, and a soak run fails if one never did. Most situations are
recognized by an event that a node logs, or by a rare message that it sends (simulation.safety.checks).
"""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

from node.hosting.host import NodeHost
from replication.log.records import FIRST_POSITION
from replication.raft.replica import RaftReplica
from topology.placement.assignment import CATALOG_PARTITION, REPLICAS
from topology.placement.moves import find
from wire import catalog_pb2

if TYPE_CHECKING:
    from simulation.cluster.process import Process


class _Event:
    def __init__(self, process: Process, fields: Mapping[str, Any]) -> None:
        self.process = process
        self.host: NodeHost = process.host
        self.fields = fields

    def __getitem__(self, name: str) -> Any:
        return self.fields[name]

    @cached_property
    def group(self) -> RaftReplica:
        return self.host.group(self["partition"])

    @property
    def child(self) -> RaftReplica:
        return self.host.group(self["child"])

    @property
    def is_child(self) -> bool:
        return self["partition"] not in self.host.settings.partitions

    def shares_rows(self, node_id: str) -> bool:
        host = self.process.machine.checks.hosts.get(node_id)
        replica = host.replicas.get(self["partition"]) if host is not None else None
        return replica is not None and replica.state.lineage.is_shared

    @property
    def is_automatic_split(self) -> bool:
        parent = find(self.host.catalog or catalog_pb2.Catalog(), self["partition"])
        return parent is not None and parent.split.reason == catalog_pb2.SPLIT_BY_SIZE


# Event -> situation -> a condition under which the event shows that situation, or None if it always does.
_BY_EVENT: dict[str, dict[str, Callable[[_Event], object] | None]] = {
    "partition_split": {
        "a child created with a rebuild mark": lambda event: event.child.journal.is_rebuilding,
        "a child created with a lost-tail mark": lambda event: event.child.journal.has_lost_tail,
        "a child that inherits its parent's leader": lambda event: event.group.is_leader,
        "a split of a child": lambda event: event.is_child,
        "a split by size": lambda event: event.is_automatic_split,
    },
    "split_waits": {"a split that waits for transactions": lambda event: event["open_transactions"]},
    "replica_opened": {"a child opened without data": lambda event: event.is_child},
    "membership_proposed": {
        "a learner promoted to voter": lambda event: event["change"] == "promote",
        "a move of the catalog": lambda event: event["partition"] == CATALOG_PARTITION,
        "a move of a child": lambda event: event.is_child,
        "a lost voter removed early": lambda event: len(event["voters"]) < REPLICAS,
    },
    "move_waits": {"a move that waits for a new child": lambda event: "new child" in event["reason"]},
    "move_stalled": {"a stalled move": None},
    "leadership_hand_over": {"a leadership transfer": None},
    "replica_closed": {"a deleted replica": None},
    "node_change_planned": {
        "a node declared lost": lambda event: event["change"] == "mark_node_lost",
        "a lost node that comes back": lambda event: event["change"] == "mark_node_found",
        "a node declared full": lambda event: event["change"] == "mark_node_full",
    },
    "replica_rebuilt": {"a rebuilt replica": None, "a rebuilt child": lambda event: event.is_child},
    "writes_may_be_missing": {
        "a recovery by all voters": None,
        "a recovery of the catalog": lambda event: event["partition"] == CATALOG_PARTITION,
        "a recovery after a power cut without syncs": lambda event: not event.host.settings.durable,
        "a recovery of a child": lambda event: event.is_child,
        "a recovery during a move": lambda event: len(event.group.membership.members) != REPLICAS,
        "a recovery after a move": lambda event: event.group.recovery.known_membership.index > 1,
    },
    "replica_set_aside": {
        "a diverged replica": None,
        "a diverged replica of the catalog": lambda event: event["partition"] == CATALOG_PARTITION,
    },
    "store_rewritten": {"a store rewritten with a new key": None},
    "snapshot_chunk": {
        "a snapshot from a shared prefix": lambda event: event.shares_rows(event.process.node_id),
        "a snapshot over a shared prefix": lambda event: event.shares_rows(event["target"]),
        "a snapshot to a learner": lambda event: event["target"] in event.group.membership.learners,
    },
    "recovery_vote_request": {"an election by all voters": None},
    "vote_granted": {
        "a vote from a child with an empty log": lambda event: (
            event.is_child and event.group.journal.last_index == FIRST_POSITION[0]
        ),
        "a vote from a replica that lost its disk": lambda event: (
            event.group.journal.is_rebuilding and not event.group.journal.has_lost_tail
        ),
    },
    "rebuild_request": {
        "a replica that returns to a node": lambda event: event.group.journal.previous_replica_reached(1)
    },
    "timeout_now_refused": {"a refused leadership transfer": None},
    "not_a_member": {"a replica notified that it is not a member": None},
}
# Situations that the simulation's own code reports.
READ_UNDER_LEASE = "a read under a lease"
ENTRIES_LOST = "committed entries lost from every disk"
GROUP_STOPPED = "a group that is allowed to stay unavailable"
MINORITY_BROKEN = "progress while a minority stays broken"
PAIR_BROKEN = "progress while the old and the new voter of a move stay broken"
EMPTIED_FOUNDER_STOPPED = "a founder that exits on an empty directory"
JOB_WAITS_FOR_SPACE = "a job that waits for disk space"

NAMES = (
    *(name for situations in _BY_EVENT.values() for name in situations),
    *(READ_UNDER_LEASE, ENTRIES_LOST, GROUP_STOPPED, MINORITY_BROKEN, EMPTIED_FOUNDER_STOPPED, JOB_WAITS_FOR_SPACE),
    PAIR_BROKEN,
)


class Situations(set[str]):
    """The names of the rare situations that have occurred in one cluster."""

    def event(self, process: Process, name: str, fields: Mapping[str, Any]) -> None:
        for situation, is_shown in _BY_EVENT.get(name, {}).items():
            if situation not in self and (is_shown is None or is_shown(_Event(process, fields))):
                self.add(situation)


def describe_counts(seeds: Counter[str]) -> str:
    """Format the number of seeds in which each situation occurred, rarest first."""
    return "\n".join(f"{seeds[name]:7} {name}" for name in sorted(NAMES, key=seeds.__getitem__))
