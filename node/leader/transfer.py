"""Transfers leadership to another replica, in two steps.

First the target confirms that it could win the election, while this leader keeps serving. Then new work is paused until
the target has the whole log and takes over.

Invariant: the pause always ends, whether the transfer succeeds, is refused, times out or the leadership is lost.
"""

from typing import Final

from replication.latencies import low
from replication.raft.replica import RaftReplica

# How long the target has to confirm that it could win.
TRANSFER_CHECK_S: Final = 1.0
# How long new work is paused for the target to catch up, and again for its campaign. The campaign gets the shortest
# election timeout if that is longer. After that, this leader resumes.
TRANSFER_PAUSE_S: Final = 0.5
# A leader with a hung disk starts a transfer at most this often, so that it still serves cached items in between.
HAND_OVER_RETRY_S: Final = 1.0


class Transfer:
    __slots__ = (
        "_backlog_from",
        "_can_commit",
        "_checking_until",
        "_group",
        "_hand_over_at",
        "_is_invited",
        "_reason",
        "_refused",
        "_target",
        "paused_until",
    )

    def __init__(self, group: RaftReplica) -> None:
        self._group = group
        # The deadlines of the two steps. Each is 0 unless its step is in progress.
        self._checking_until = 0.0
        self.paused_until = 0.0
        self._target: str | None = None
        self._reason = ""
        self._is_invited = False
        # The followers that had already refused when the invitation was sent.
        self._refused: set[str] = set()
        self._can_commit = True
        self._hand_over_at = 0.0
        # The first entry that no voter had been sent when the pause was last extended.
        self._backlog_from = 0

    @property
    def is_in_progress(self) -> bool:
        return self.paused_until > 0.0 or self._checking_until > 0.0

    def start(
        self,
        now: float,
        target: str | None,
        reason: str,
        *,
        is_optional: bool = False,
        has_alternative: bool = False,
    ) -> None:
        """Start a transfer to `target`, or if that is None, to any replica that has the whole log.

        A node with a slow disk declines the transfer if it `is_optional`. `reason` appears in the replica's events.
        If it is optional or `has_alternative`, the target must confirm quickly, because it may just have become slow.
        """
        leader = self._group.leader
        if leader is None or self.paused_until:
            return
        if not self._checking_until:
            leader.electable.clear()
        quick_s = self._group.parts.settings.election_timeout_min_s / 2
        check_s = quick_s if is_optional or has_alternative else TRANSFER_CHECK_S
        self._target, self._is_invited, self._checking_until = target, False, now + check_s + self._slack_s()
        self._can_commit, self._reason = True, reason
        leader.check_transfer(target, is_optional=is_optional)
        self.pause_if_electable(now)

    def try_hand_over(self, now: float, *, is_optional: bool) -> bool:
        """Start a transfer because of slow reads, if a follower could take over. Return whether one was started."""
        group = self._group
        if not group.is_leader or self.paused_until or now < self._hand_over_at:
            return False
        if not any(group.is_nearly_caught_up(voter) for voter in group.members.transfer_candidates):
            return False
        self._hand_over_at = now + HAND_OVER_RETRY_S
        reason = f"its own disk is {'slow' if is_optional else 'not responding'}"
        self.start(now, None, reason, is_optional=is_optional)
        return True

    def try_hand_over_to(self, now: float, target: str) -> bool:
        """Start a transfer to a faster voter. Return whether it was started.

        It skips the first step, which a slow link would delay: the target is known to have a majority. It replaces a
        transfer that is still waiting for this leader's slow commits, but no other. The successor commits the entries
        in flight.
        """
        leader = self._group.leader
        waits_for_commits = self._can_commit and not self._is_invited
        if leader is None or (self.paused_until and not waits_for_commits) or now < self._hand_over_at:
            return False
        leader.electable.add(target)
        self._target, self._is_invited, self._can_commit = target, False, False
        self._reason = f"{target} can commit faster"
        self._checking_until, self.paused_until = 0.0, now + TRANSFER_PAUSE_S
        self._hand_over_at, self._backlog_from = now + HAND_OVER_RETRY_S, 0
        return True

    def _wait_for_backlog(self, now: float, target: str) -> None:
        """Extend the pause while the shortest backlog shrinks. New writes would have to wait behind it anyway."""
        group = self._group
        if group.leader is None:
            return
        followers = group.leader.replicator.followers
        next_index = max([followers[voter].next_index for voter in group.members.other_voters], default=0)
        if next_index > self._backlog_from:
            self._backlog_from, is_sent = next_index, next_index > group.journal.last_index
            window_s = 0.0 if is_sent else group.parts.latencies.round_trip_s([target])
            self.paused_until = max(self.paused_until, now + window_s + TRANSFER_PAUSE_S)

    def _slack_s(self) -> float:
        """Return how much longer each step takes if the leader's majority includes a slow part."""
        parts = self._group.parts
        return parts.latencies.election_s(parts.self_id, self._group.members.quorums, low)

    def _campaign_slack_s(self) -> float:
        """Return how much longer the campaign takes. A faster voter does not need this leader's slow majority."""
        group, target = self._group, self._target
        if target is None or self._can_commit:
            return self._slack_s()
        latencies = group.parts.latencies
        return latencies.round_trip_s([target]) + latencies.election_s(target, group.membership.quorums_with(target))

    def _candidates(self) -> list[str]:
        leader = self._group.leader
        return [] if leader is None else [voter for voter in sorted(leader.electable) if self._target in (None, voter)]

    def pause_if_electable(self, now: float) -> None:
        """End the first step if a target has confirmed, or if none has in time. Called in every turn."""
        if not self._checking_until:
            return
        if self._candidates():
            self.paused_until = now + TRANSFER_PAUSE_S + self._slack_s()
        if self.paused_until or now >= self._checking_until or not self._group.is_leader:
            self._checking_until = 0.0

    def advance(self, now: float, *, is_idle: bool) -> bool:
        """Invite the target to campaign once no entries are in flight (`is_idle`). Called in every turn of the pause.

        Returns True when the transfer is over, so that the paused work gets a turn.
        """
        group, refused = self._group, self._group.members.refused_transfer
        # Once the pause has run out, this turn may have sent new entries, which must not count as progress.
        if self._target is not None and not (self._can_commit or self._is_invited) and now < self.paused_until:
            self._wait_for_backlog(now, self._target)
        awaits_response = self._is_invited and refused <= self._refused
        if (is_idle or not self._can_commit) and not awaits_response and now < self.paused_until:
            self._is_invited = any(group.transfer_leadership(voter, self._reason) for voter in self._candidates())
            self._refused = refused
            if self._is_invited:
                # A write that is appended before the target's vote request arrives would make the target lose.
                pause_s = max(TRANSFER_PAUSE_S, group.parts.settings.election_timeout_min_s)
                self.paused_until = now + pause_s + self._campaign_slack_s()
        is_refused = self._target in refused or (bool(refused) and not group.members.transfer_candidates)
        if now >= self.paused_until:
            # The paused work must run before the next attempt, however long this one took.
            self._hand_over_at = max(self._hand_over_at, now + TRANSFER_PAUSE_S)
        if now >= self.paused_until or is_refused or not group.is_leader:
            self.paused_until = 0.0
            return True
        return False
