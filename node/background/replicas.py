"""Replicas where the catalog wants them: drives the members of each partition that this node leads, a step at a time.

Runs on every node, started by node.process. What the next step is says node.background.moves; this proposes it, and
node.background.tables tells the catalog when the last one is done.

Invariants: nothing is remembered that a crash could take away. A step is taken only by a catalog that the catalog's
leader confirmed since this leadership began: a leader with an older one would bring back what its predecessor has
moved.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable

from node.background.moves import TransferLeadership, Wait, movable, next_step, partition_of
from node.host import NodeHost
from node.leader.leadership import MoveProgress
from node.replica import Replica
from node.splitting.duties import unconfirmed_child
from replication.membership import MembershipChange
from replication.outcomes import ProposalOutcome
from replication.raft.replica import RaftReplica
from runtime.clock import Clock
from runtime.logs import get_logger
from wire import catalog_pb2

log = get_logger()

CHECK_INTERVAL_S = 0.1
# While every partition led here is where the catalog wants it.
QUIET_INTERVAL_S = 0.5
# How often a replica that the catalog names no more asks whether it may go.
QUERY_INTERVAL_S = 1.0
# Writes pause while a leadership is transferred: one that did not happen is not tried again in a hurry.
TRANSFER_RETRY_S = 2.0


class ReplicaDaemon:
    """One node's part in moving replicas."""

    def __init__(
        self, host: NodeHost, clock: Clock, confirmed_at: Callable[[], float], settled: Callable[[], None]
    ) -> None:
        """`confirmed_at`: when the catalog of this node was last known to be the newest, in monotonic seconds.

        `settled` is called when a change of members is committed: there may be something to tell the catalog.
        """
        self._host = host
        self._clock = clock
        self._confirmed_at = confirmed_at
        self._settled = settled
        self._queried_at = -math.inf
        self._interval_s = CHECK_INTERVAL_S
        self._quiescence_seen = 0

    async def run(self) -> None:
        """Drive until cancelled."""
        while True:
            await asyncio.sleep(self._interval_s)
            before, self._quiescence_seen = self._quiescence_seen, self._host.quiescence.number
            is_same = before > 0 and before == self._quiescence_seen
            if not is_same or self._interval_s != QUIET_INTERVAL_S or self._host.replicas.unplaced:
                self.drive()

    def drive(self) -> None:
        """Take the step that is next in each partition led here, where one can be taken now."""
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
        """Replicas that the catalog names no more hear of nothing by themselves."""
        for group_id in self._host.replicas.unplaced:
            partition = partition_of(catalog, group_id)
            if partition is not None:
                self._host.group(group_id).query_membership(partition.replicas)

    def _advance(self, replica: Replica, partition: catalog_pb2.Partition, now: float) -> bool:
        """Take the next step, if that can be done now; whether there is none."""
        group, leadership = replica.group, replica.leadership
        if leadership is None:
            return False
        move = leadership.move
        if move.since is None:
            move.since = now
        if not group.is_membership_committed or self._confirmed_at() <= move.since:
            return False
        return self._step(move, group, partition, now)

    def _step(self, move: MoveProgress, group: RaftReplica, partition: catalog_pb2.Partition, now: float) -> bool:
        catalog, own_id = self._host.catalog or catalog_pb2.Catalog(), self._host.settings.node_id
        present = {node.id for node in catalog.nodes if not node.lost}
        lost = set(group.membership.voters) - present if present else set()
        step = next_step(group.membership, partition, own_id, group.is_nearly_caught_up, lost, group.is_rebuilding)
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
        if now - move.transferred_at >= TRANSFER_RETRY_S:
            move.transferred_at = now
            log.info("leadership_hand_over", partition=group.group_id, target=step.targets[0])
            self._host.start_transfer(group.group_id, step.targets[0])
        return None

    def _change(self, group: RaftReplica, change: MembershipChange) -> str | None:
        """Propose a change; why it was refused."""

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

        # It counts whom it has heard lately.
        self._host.quiescence.end()
        refusal = group.change_membership(change, ended)
        if refusal is not None:
            return f"{change.kind.value} {change.node_id}: {refusal}"
        self._host.wake(group.group_id)
        return None
