"""Moves replicas, step by step, to the nodes that the catalog assigns. Each partition's leader does this for its group.

node.background.move_steps chooses each step, and node.background.control_loop reports the finished move to the catalog.
Invariants: a move depends on no state that a crash could lose. After becoming a partition's leader, a node takes no
step until the catalog's leader has confirmed that the node's copy of the catalog is current. With a stale copy, the
node would undo the previous leader's move.
"""

import asyncio
import math
from collections.abc import Callable

from node.background.move_steps import TransferLeadership, Wait, movable, next_step, partition_of, zones_of
from node.hosting.host import NodeHost
from node.hosting.replica import Replica
from node.leader.leadership import MoveProgress
from node.splitting.duties import unconfirmed_child
from replication.membership import MembershipChange
from replication.outcomes import ProposalOutcome
from replication.raft.replica import RaftReplica
from runtime.clock import Clock
from runtime.logs import get_logger
from wire import catalog_pb2

log = get_logger()

CHECK_INTERVAL_S = 0.1
# Used while none of the partitions that this node leads is being moved.
QUIET_INTERVAL_S = 0.5
# How often a replica that the catalog no longer lists asks its group whether it is still a member.
QUERY_INTERVAL_S = 1.0
# A leadership transfer may pause writes, so a failed one is not retried immediately.
TRANSFER_RETRY_S = 2.0


class ReplicaDaemon:
    def __init__(
        self,
        host: NodeHost,
        clock: Clock,
        confirmed_at: Callable[[], float],
        settled: Callable[[], None],
        routers_reach: Callable[[str], bool] = lambda _peer: True,
    ) -> None:
        """`confirmed_at` returns the monotonic time at which this node's catalog was last known to be current.
        `settled` is called when a membership change commits, because there may be something to report to the catalog.
        """
        self._host = host
        self._clock = clock
        self._confirmed_at = confirmed_at
        self._settled = settled
        self._routers_reach = routers_reach
        self._queried_at = -math.inf
        self._interval_s = CHECK_INTERVAL_S
        self._quiescence_seen = 0

    async def run(self) -> None:
        while True:
            await asyncio.sleep(self._interval_s)
            before, self._quiescence_seen = self._quiescence_seen, self._host.quiescence.number
            is_same = before > 0 and before == self._quiescence_seen
            if not is_same or self._interval_s != QUIET_INTERVAL_S or self._host.replicas.unplaced:
                self.drive()

    def drive(self) -> None:
        """Take the next possible step in each partition that this node leads."""
        led = self._host.led_groups()
        catalog, now = self._host.catalog, self._clock.monotonic()
        is_settled = True
        for partition in movable(catalog):
            if partition.id in led:
                is_settled &= self._advance(self._host.replicas[partition.id], partition, now)
        self._interval_s = QUIET_INTERVAL_S if is_settled else CHECK_INTERVAL_S
        if now - self._queried_at >= QUERY_INTERVAL_S:
            self._queried_at = now
            self._query_unplaced(catalog)

    def _query_unplaced(self, catalog: catalog_pb2.Catalog | None) -> None:
        """Query the membership of replicas that the catalog no longer lists. Leaders never notify a removed member."""
        for group_id in self._host.replicas.unplaced:
            partition = partition_of(catalog, group_id)
            if partition is not None:
                self._host.group(group_id).members.query_membership(partition.replicas)

    def _advance(self, replica: Replica, partition: catalog_pb2.Partition, now: float) -> bool:
        """Take the partition's next step if possible. Return True if its members already match the catalog."""
        group, leadership = replica.group, replica.leadership
        if leadership is None:
            return False
        move = leadership.move
        if move.since is None:
            move.since = now
        if not group.members.is_committed or self._confirmed_at() <= move.since:
            return False
        if now < replica.transfer.paused_until:
            return False  # like a write, a membership entry would make the target lose its election
        return self._step(move, group, partition, now)

    def _step(self, move: MoveProgress, group: RaftReplica, partition: catalog_pb2.Partition, now: float) -> bool:
        catalog, own_id = self._host.catalog or catalog_pb2.Catalog(), self._host.settings.node_id
        present = {node.id for node in catalog.nodes if not node.lost}
        lost = set(group.membership.voters) - present if present else set()
        zones = zones_of(catalog)
        step = next_step(
            group.membership, partition, own_id, group.is_nearly_caught_up, lost, group.is_peer_rebuilding, zones
        )
        reason: str | None = None
        if isinstance(step, Wait):
            reason = f"{step.learner} has not caught up"
        elif isinstance(step, TransferLeadership):
            reason = self._transfer(move, group, step, now)
        elif step is not None and (child := unconfirmed_child(self._host, group.group_id)):
            reason = f"its new child, partition {child}, is not on a majority of its replicas yet"
        elif step is not None:
            reason = self._change(group, step)
        if reason is not None and reason != move.logged_reason:
            log.info("move_waits", partition=group.group_id, reason=reason)
        move.logged_reason = reason
        return step is None

    def _transfer(self, move: MoveProgress, group: RaftReplica, step: TransferLeadership, now: float) -> str | None:
        if not step.targets:
            return "none of the remaining replicas has caught up enough to become leader"
        targets = sorted(filter(self._routers_reach, step.targets), key=group.parts.latencies.slow.__contains__)
        if not targets:
            return "none of the remaining replicas has confirmed that the routers reach it"
        if now - move.transferred_at >= TRANSFER_RETRY_S:
            # The targets take turns, because the best one may be unable to reach a majority.
            target = targets[move.transfers % len(targets)]
            move.transferred_at, move.transfers = now, move.transfers + 1
            log.info("leadership_hand_over", partition=group.group_id, target=target)
            reason = "its own replica is moving to another node"
            self._host.start_transfer(group.group_id, target, reason, has_alternative=move.transfers < len(targets))
        return "none of the remaining replicas could be elected leader" if move.transfers > len(targets) else None

    def _change(self, group: RaftReplica, change: MembershipChange) -> str | None:
        """Propose a membership change. Return the reason if it is rejected, otherwise None."""

        def ended(outcome: ProposalOutcome, _: object) -> None:
            if outcome is ProposalOutcome.COMMITTED:
                members = group.membership
                log.info(
                    "membership_changed",
                    partition=group.group_id,
                    voters=list(members.voters),
                    learners=list(members.learners),
                    index=members.index,
                )
                self._settled()

        # The group checks which members responded recently, so first give it the heartbeats received while quiescent.
        self._host.quiescence.end()
        refusal = group.change_membership(change, ended)
        if refusal is not None:
            return f"{change.kind.value} {change.node_id}: {refusal}"
        self._host.wake(group.group_id)
        return None
