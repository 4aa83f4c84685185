"""The leader role: proposals, commits, strong reads, leadership transfer, membership changes and granting rebuilds.

A `Leader` is created when the replica wins an election and is dropped when it steps down.

Invariants: a response counts only in the term that it carries. Every proposal and every waiting read gets exactly one
callback, at the latest when the leadership ends.
"""

import math

from replication.group import ProposalCallback, ReadCallback, ReplicaParts
from replication.log.journal import MEMBERSHIP_TYPE
from replication.membership import ChangeKind, Membership, MembershipChange, Refusal, to_entry
from replication.messages import CommittedEntry, Kind, Message
from replication.outcomes import ProposalOutcome
from replication.raft.engine import Engine
from replication.raft.log_checks import LogChecks
from replication.raft.members import Members
from replication.raft.progress import Progress
from replication.raft.read_barrier import SHORT_LEASE_S, ReadBarriers, lease_end
from replication.raft.rebuild import RebuildRequests
from replication.raft.replicator import Replicator
from runtime.logs import get_logger

log = get_logger()


class Leader:
    def __init__(
        self,
        parts: ReplicaParts,
        engine: Engine,
        members: Members,
        checks: LogChecks,
        rebuilding_electors: dict[str, int],
        last_rounds: tuple[int, int],
    ) -> None:
        """`last_rounds` is what `close` returned for the previous leadership, so that round numbers are not reused."""
        self._parts = parts
        self._journal = parts.journal
        self._engine = engine
        self._members = members
        self._checks = checks
        self.replicator = Replicator(parts, engine, members)
        self._proposals: dict[int, ProposalCallback] = {}
        self._reads = ReadBarriers(last_rounds[0])
        self._read_retry_at = math.inf
        self._rebuilds = RebuildRequests(last_rounds[1])
        # After a recovery: the voters that elected this leader and are still being rebuilt, with their nonces. They
        # count for check-quorum. Otherwise the leader would step down before any majority is intact again.
        self._rebuilding_electors = rebuilding_electors
        # The entry of each diverged follower that has been reported, so that it is reported only once.
        self._diverged: dict[str, CommittedEntry] = {}
        self.has_offered_transfer = False
        # The voters that have confirmed that they could win an election (`check_transfer`).
        self.electable: set[str] = set()

    @property
    def is_ready(self) -> bool:
        """Whether the no-op of this term is applied, so that the state contains everything committed before it."""
        return self._engine.applied_index >= self.replicator.noop_index

    def next_event_at(self) -> float:
        at = min(self.replicator.heartbeat_due, self.replicator.snapshots.due_at)
        return min(at, self._read_retry_at) if self._reads else at

    def close(self) -> tuple[int, int]:
        """Reject the waiting reads, and report the outcome of pending proposals as unknown.

        Returns the numbers of the last read round and the last rebuild round.
        """
        self._journal.spill.keep_after(None)
        for read_callback in self._reads.fail_all():
            read_callback(None)
        proposals, self._proposals = self._proposals, {}
        for callback in proposals.values():
            callback(ProposalOutcome.UNKNOWN, None)
        return self._reads.last_round, self._rebuilds.last_round

    # ------------------------------------------------------------------ proposals
    def append(self, command: bytes, callback: ProposalCallback) -> int:
        index = self._journal.last_index + 1
        self._journal.add(command, index, self._engine.term)
        self._proposals[index] = callback
        return index

    def commit(self) -> None:
        """Commit what a quorum has synced, but only up to an entry of this term (Raft section 5.4.2)."""
        engine, index = self._engine, self.replicator.quorum_index()
        if index > engine.commit_index and self._journal.term_at(index) == engine.term:
            engine.commit_up_to(index)

    def entry_applied(self, index: int, result: object) -> None:
        """Complete the proposal at `index`. A leader never overwrites its log, so the entry is what it proposed."""
        callback = self._proposals.pop(index, None)
        if callback is not None:
            callback(ProposalOutcome.COMMITTED, result)

    # ------------------------------------------------------------------ responses of followers
    def on_response(self, peer: str, message: Message) -> None:
        """Handle a response that a member sent in this leader's term."""
        progress, kind, now = self.replicator.followers[peer], message.kind, self._parts.monotonic()
        if kind is Kind.APPEND_OK or kind is Kind.APPEND_REJECTED:
            self._on_append_response(progress, message, now)
        elif kind is Kind.SNAPSHOT_ACK:
            progress.responded(now, is_contact=progress.is_trusted or peer in self._rebuilding_electors)
            if self.replicator.snapshots.acknowledged(peer, message, now):
                self.replicator.send_chunks(peer)
        elif kind is Kind.REBUILD_REQUEST:
            self._on_rebuild_request(progress, message.nonce, now)
        elif kind is Kind.REBUILD_CHECK_OK:
            self._on_rebuild_check_ok(peer, message.check_round)

    def _on_append_response(self, progress: Progress, response: Message, now: float) -> None:
        committed, is_accepted = response.committed, response.kind is Kind.APPEND_OK
        if committed is not None and self._checks.lacks(committed):
            self._on_conflict(progress, committed)
            return
        if is_accepted and response.index > self._journal.last_index:
            # The follower has committed more than this log has, but has not identified its entry.
            self._checks.note_conflict(progress.peer, response.index)
            self.replicator.distrust(progress)
            return
        if response.is_rebuilding or not (is_accepted or progress.is_trusted):
            self.replicator.distrust(progress)
            progress.responded(now, is_contact=progress.peer in self._rebuilding_electors)
        else:
            progress.responded(now, echoed_sent_at=response.sent_at)
        if not is_accepted:
            self.replicator.rejected(progress, response.index, response.retry_index, now)
            return
        if not (response.is_rebuilding or progress.is_trusted):
            self._on_rebuild_finished(progress)
        self.replicator.accepted(progress, response.index, now, serves_reads=response.serves_reads)

    def _on_conflict(self, progress: Progress, committed: CommittedEntry) -> None:
        """Stop counting a follower that has committed an entry which this log lacks, and have it rebuilt.

        That needs a quorum of the other replicas that match this log. Otherwise this leader may be the one that has
        diverged, and it soon steps down.
        """
        peer, replicator, group_id = progress.peer, self.replicator, self._parts.group_id
        self._checks.note_conflict(peer, committed.index)
        replicator.distrust(progress)
        if not self.is_ready or replicator.quorum_index() < self._engine.commit_index:
            return
        if not replicator.has_quorum(self._parts.settings.election_timeout_min_s):
            return
        since_ms = self._checks.missing_since_ms(committed)
        if self._diverged.get(peer) != committed:
            self._diverged[peer] = committed
            log.error("follower_diverged", partition=group_id, replica=peer, index=committed.index, since_ms=since_ms)
            self._journal.record_loss(since_ms)
            self._parts.host.follower_diverged(group_id)
        self._members.send(
            peer, Message(Kind.DIVERGED, self._engine.term, committed=committed, missing_since_ms=since_ms)
        )

    def on_shared_acknowledgement(self, peer: str, term: int, index: int, sent_at: float, serves_reads: bool) -> bool:
        """The fast path for one record of an APPENDS_OK. Returns False, with no effect, if it cannot be used."""
        progress = self.replicator.followers.get(peer)
        if progress is None or not progress.is_trusted or progress.is_probing or term != self._engine.term:
            return False
        now = self._parts.monotonic()
        progress.responded(now, echoed_sent_at=sent_at)
        self.replicator.accepted(progress, index, now, serves_reads=serves_reads)
        return True

    # ------------------------------------------------------------------ shared heartbeats
    def quiet_followers(self) -> list[str] | None:
        """Return the connected followers if a shared heartbeat is all that they need, otherwise None."""
        last_index, replicator = self._journal.last_index, self.replicator
        if self._engine.applied_index != last_index or self._reads or self._journal.spill.segments:
            return None
        if not replicator.has_quorum(self._parts.settings.election_timeout_min_s):
            return None
        peers = [peer for peer in self._members.peers if peer in self._members.connected]
        for peer in peers:
            progress = replicator.followers[peer]
            if progress.is_probing or progress.acknowledged_index != last_index or not progress.is_trusted:
                return None
        return peers

    def on_shared_heartbeat_ok(self, peer: str, term: int, sent_at: float, received_at: float) -> None:
        progress = self.replicator.followers.get(peer)
        if progress is not None and progress.is_trusted and term == self._engine.term:
            progress.responded(received_at, echoed_sent_at=sent_at)

    # ------------------------------------------------------------------ strong reads
    def read_barrier(self, callback: ReadCallback) -> None:
        if self.lease_end() > self._parts.monotonic():
            callback(self._engine.commit_index)
        else:
            self._reads.add(self._engine.commit_index, callback)

    def lease_end(self) -> float:
        """Return the time until which no other leader can be elected.

        Once a transfer is offered, there is no lease for the rest of the term, because voters then ignore leases.
        """
        settings, followers, members = self._parts.settings, self.replicator.followers, self._members
        if self.has_offered_transfer:
            return -math.inf
        if settings.read_lease:
            echoes = {voter: followers[voter].echoed_sent_at for voter in members.other_voters}
            return lease_end(echoes, members.quorums, settings.election_timeout_min_s)
        if settings.short_lease:
            requests = {voter: followers[voter].lease_requested_at for voter in members.other_voters}
            return lease_end(requests, members.quorums, SHORT_LEASE_S)
        return -math.inf

    def next_read_round(self, now: float) -> tuple[int, list[str]] | None:
        """The number of the read round to send now and the followers to send it to, or None if none is due.

        A round that is not confirmed within a heartbeat interval may have been lost, and is sent again to all voters.
        It then covers the newer reads too, which would otherwise wait for two round trips of a slow link.
        """
        if not self._reads:
            return None
        is_overdue = self._reads.is_in_flight and now > self._read_retry_at
        number = self._reads.start_round(is_overdue=is_overdue)
        if number is None and now <= self._read_retry_at:
            return None
        self._read_retry_at = now + self._parts.settings.heartbeat_s
        if number is None or is_overdue:
            return self._reads.last_round, self._members.ring
        preferred = self.replicator.preferred_follower(now)
        return number, self._members.ring if preferred is None else [preferred]

    def on_read_round_confirmed(
        self, peer: str, term: int, number: int, now: float, lease_requested_at: float = 0.0
    ) -> bool:
        """Release the reads that a quorum has now confirmed. Returns whether other reads are still waiting.

        `lease_requested_at` is the send time of the round, if `peer` has also granted a short lease.
        """
        if term == self._engine.term and peer in self._members.other_voters:
            progress = self.replicator.followers[peer]
            if progress.is_trusted:
                progress.confirmed_read_round(now, lease_requested_at)
            for commit_index, callback in self._reads.acknowledged(peer, number, self._members.quorums):
                callback(commit_index)
        return bool(self._reads)

    # ------------------------------------------------------------------ leadership transfer
    def check_transfer(self, target: str | None, *, is_optional: bool) -> None:
        """Ask `target`, or every voter if None, whether it reaches a quorum. Those that do are added to `electable`.

        A transfer skips the pre-vote, so a target that cannot win would depose this leader for nothing.
        """
        for voter in self._members.other_voters:
            if target in (None, voter):
                self._members.send(voter, Message(Kind.TRANSFER_CHECK, self._engine.term, is_optional=is_optional))

    def transfer(self, target: str | None, reason: str) -> bool:
        """Ask a voter with the whole log to campaign (Raft dissertation section 3.10). False if no voter qualifies.

        A slow leader does not wait for acknowledgements. The stream delivers its request after the entries.
        """
        members, is_slow = self._members, self._parts.self_id in self._parts.latencies.slow
        for voter in members.transfer_candidates:
            # The match index would not do, because it waits for this leader's own sync, which may hang.
            progress = self.replicator.followers[voter]
            index = progress.next_index - 1 if is_slow and not progress.is_probing else progress.acknowledged_index
            if progress.is_trusted and index == self._journal.last_index and target in (None, voter):
                self.has_offered_transfer = True
                because = f", because {reason}" if reason else ""
                self._engine.events.record_attempt("transfer", f"asked {voter} to take over{because}")
                members.send(voter, Message(Kind.TIMEOUT_NOW, self._engine.term))
                return True
        return False

    # ------------------------------------------------------------------ membership changes
    def change_membership(self, change: MembershipChange, callback: ProposalCallback) -> Refusal | None:
        """Append the changed membership, which takes effect at once, or return the reason why it is refused."""
        changed = self._check_change(change)
        if isinstance(changed, Refusal):
            return changed
        index = self.append(MEMBERSHIP_TYPE + to_entry(changed), callback)
        self._members.follow_log()
        for peer in self.replicator.follow_members():
            self._rebuilds.drop(peer)
        log.info(
            "membership_proposed",
            partition=self._parts.group_id,
            term=self._engine.term,
            change=change.kind.value,
            node=change.node_id,
            voters=changed.voters,
            learners=changed.learners,
            pair=changed.pair,
            index=index,
        )
        self._parts.host.wake(self._parts.group_id)
        return None

    def _check_change(self, change: MembershipChange) -> Membership | Refusal:
        # Until its no-op is committed, a leader cannot know whether another leader's change will still take effect.
        # This check was missing from the published algorithm (Ongaro, raft-dev mailing list, 2015).
        if not self.is_ready:
            return Refusal.NOT_LEADER
        if not self._members.is_committed:
            return Refusal.CHANGE_PENDING
        membership, node = self._members.membership, change.node_id
        changed = membership.after(change)
        if isinstance(changed, Refusal) or change.kind is ChangeKind.ADD_LEARNER:
            return changed
        if node == self._parts.self_id:
            return Refusal.IS_LEADER
        followers, journal = self.replicator.followers, self._journal
        since = self._parts.monotonic() - self._parts.settings.election_timeout_max_s
        healthy = {peer for peer, progress in followers.items() if progress.is_trusted and progress.contact_at > since}
        if change.kind is ChangeKind.PROMOTE and not (
            node in healthy
            and followers[node].may_be_promoted(membership.index, journal.first_index, journal.last_index)
        ):
            return Refusal.BEHIND
        if not changed.is_quorum((self._parts.self_id, *healthy)):
            return Refusal.NO_MAJORITY
        return changed

    def on_member_query(self, node: str) -> None:
        """Notify a node that it is not a member, unless an uncommitted change could still be rolled back."""
        engine = self._engine
        if self.is_ready and self._members.is_committed and node not in self._members.peers:
            self._members.send(node, Message(Kind.NOT_A_MEMBER, engine.term, index=engine.commit_index))

    # ------------------------------------------------------------------ rebuilding a follower
    def _on_rebuild_request(self, progress: Progress, nonce: int, now: float) -> None:
        """Have every other voter confirm this leadership, and then grant the rebuild (docs/decisions/0012)."""
        peer = progress.peer
        # In a recovery, all voters elected this leader after the disk was lost. That is confirmation enough.
        is_elector = self._rebuilding_electors.get(peer) == nonce
        if not is_elector:
            # If the peer was an elector, its disk has failed again, so it must no longer count for check-quorum.
            self._rebuilding_electors.pop(peer, None)
            if not self.is_ready:
                return
        self.replicator.distrust(progress)
        check_round = self._rebuilds.requested(peer, nonce, now)
        missing = [] if is_elector else self._missing_confirmations(peer)
        if not missing:
            self._grant_rebuild(peer)
            return
        for voter in missing:
            text = f"asked {voter} to confirm who leads, so that {peer} can finish its rebuild"
            self._engine.events.record_attempt("recovery", text)
            self._members.send(voter, Message(Kind.REBUILD_CHECK, self._engine.term, check_round=check_round))
        waited_s = self._rebuilds.report_due(peer, now)
        if waited_s is not None:
            log.warning(
                "replica_rebuild_waits",
                partition=self._parts.group_id,
                replica=peer,
                unconfirmed_by=missing,
                seconds=round(waited_s, 1),
            )

    def _on_rebuild_check_ok(self, member: str, check_round: int) -> None:
        if self.is_ready:
            self._rebuilds.confirmed(member, check_round)
            for peer in self._rebuilds.waiting():
                if not self._missing_confirmations(peer):
                    self._grant_rebuild(peer)

    def _missing_confirmations(self, peer: str) -> list[str]:
        """Return the voters that have not confirmed this leader since `peer` lost its disk.

        This includes voters whose removal is not committed yet, because they may still count a vote that `peer` lost.
        """
        memberships = self._journal.memberships_since(self._engine.commit_index)
        voters = {voter for membership in memberships for voter in membership.voters}
        return self._rebuilds.missing(peer, voters - {self._parts.self_id})

    def _grant_rebuild(self, peer: str) -> None:
        engine = self._engine
        nonce, grant = self._rebuilds.grant(peer, engine.term, self._journal.last_index, engine.commit_index)
        response = Message(
            Kind.REBUILD_GRANTED, grant.term, index=grant.index, commit_index=grant.commit_index, nonce=nonce
        )
        self._members.send(peer, response)

    def _on_rebuild_finished(self, progress: Progress) -> None:
        peer = progress.peer
        progress.trust()
        self._checks.note_agreement(peer)
        # If the peer loses its disk again, its vote in the recovery proves nothing about the new rebuild.
        self._rebuilding_electors.pop(peer, None)
        self._rebuilds.drop(peer)
        self._members.set_refused_transfer(peer, False)
        log.info("replica_counts_again", partition=self._parts.group_id, replica=peer)
