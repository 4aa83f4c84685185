"""The follower role: appends, incoming snapshots, delayed commits, and the rebuild after a lost disk.

Invariants: an acknowledgement carries its term, and is sent only after the entries are synced. A replica that is being
rebuilt sets `is_rebuilding` in every response to an append, and confirms no leader. When the rebuild ends, the replica
records a vote for its current leader. A replica that the leader contradicts changes nothing in its log, and serves no
reads (replication.raft.log_checks).
"""

import math

from replication.group import ReplicaParts
from replication.invariants import broken
from replication.log.journal import MEMBERSHIP
from replication.messages import Kind, LogEntry, Message
from replication.raft.append_guard import AppendAction, check_append
from replication.raft.delayed_commits import DelayedCommits
from replication.raft.election import Election
from replication.raft.engine import Engine
from replication.raft.log_checks import LogChecks
from replication.raft.members import Members
from replication.raft.rebuild import Grant, Rebuild
from replication.raft.snapshot import SnapshotReceiver
from replication.raft.truncation import RATIO_FOR_ABSENT_MAX, length_ratio
from runtime.logs import get_logger

log = get_logger()


class Follower:
    def __init__(
        self, parts: ReplicaParts, engine: Engine, members: Members, election: Election, checks: LogChecks
    ) -> None:
        self._parts = parts
        self._journal = parts.journal
        self._engine = engine
        self._members = members
        self._election = election
        self._checks = checks
        # The last term in which this log was found to match the leader's.
        self.matched_term = 0
        # The term and the last index of the appends that were ignored after a pre-vote.
        self._last_ignored = (0, 0)
        # Whether a leader has contradicted a committed entry, and no leader has confirmed this log since.
        self.has_conflict = False
        # Whether a quorum contradicts this log. The replica then ignores all messages, until its host replaces it.
        self.has_diverged = False
        # Whether routers read from this replica. If so, the leader sends it entries and commits without delay.
        self.serves_reads = False
        self.delayed_commits = DelayedCommits()
        self.snapshot = SnapshotReceiver(parts.machine)
        # The latest response to a snapshot chunk, and the leader that it was sent to.
        self._snapshot_response: tuple[str, Message] | None = None
        # The rejection of a chunk that the node had no space for. It is sent once there is space.
        self._snapshot_rejection: Message | None = None
        # Used only while the journal has a rebuild mark.
        self._rebuild = Rebuild(parts.monotonic())
        if parts.journal.is_rebuilding:
            log.warning("replica_rebuilding", partition=parts.group_id, last_index=parts.journal.last_index)

    def set_serves_reads(self, serves_reads: bool) -> None:
        self.serves_reads = serves_reads

    def end(self) -> None:
        """Leave the follower role, because this replica has been elected."""
        self.release_commits(math.inf)
        self.snapshot.abort()
        self.has_conflict = False

    def confirms(self, leader: str, term: int) -> bool:
        """Whether this replica can confirm that it follows `leader` in `term`.

        A rebuilding replica cannot, because it may have seen a later term before it lost its data.
        """
        is_following = self._engine.follows(leader, term) and not self._election.ignores_leader(term)
        return is_following and not self._journal.is_rebuilding

    @property
    def lacks_ignored_entries(self) -> bool:
        """Whether the leader may assume that this log has entries which were ignored, and invite it to take over."""
        return self._last_ignored > (self._engine.term, self._journal.last_index)

    def _is_stale(self, leader: str, term: int, sent_at: float) -> bool:
        """Reject a message from the leader of an earlier term, and return whether it was rejected."""
        engine = self._engine
        if term == engine.term and engine.leader_id not in (None, leader):
            # Voters have silently lost their votes. A new term deposes both leaders.
            log.error("two_leaders", partition=self._parts.group_id, term=term, leaders=[engine.leader_id, leader])
            engine.step_down(term + 1, f"{leader} was a second leader of term {term}")
        if term < engine.term:
            self._members.send(leader, Message(Kind.STALE_TERM, engine.term, sent_at=sent_at), durable=True)
        return term < engine.term

    # ------------------------------------------------------------------ appends
    def on_append(self, leader: str, message: Message) -> None:
        """Handle an APPEND or a HEARTBEAT."""
        engine, journal = self._engine, self._journal
        visible_index = engine.commit_index
        if self._election.ignores_leader(message.term):
            self._last_ignored = max(self._last_ignored, (message.term, message.index + len(message.entries)))
            return
        if message.is_commit_only and self._has_entry(leader, message):
            engine.commit_up_to(min(message.index, message.commit_index))
        elif not self._is_stale(leader, message.term, message.sent_at):
            if message.term == engine.term and not message.entries:
                # Report liveness at once: the real response waits for a sync, and a slow disk must not depose the
                # leader. A new term must be synced before any response.
                self._reject(leader, message, durable=False)
            self._append(leader, message)
            if journal.is_rebuilding:
                self._request_rebuild(leader, message)
        if self.delayed_commits.delay_s and engine.commit_index > visible_index:
            self._delay_commits_after(visible_index)

    def _has_entry(self, leader: str, message: Message) -> bool:
        """Whether `message` is from the current leader, and the log has the entry that it refers to."""
        journal, index = self._journal, message.index
        if not self._engine.follows(leader, message.term) or self.snapshot.is_active or self.has_conflict:
            return False
        return journal.has(index, message.log_term, message.log_checksum)

    def _continues_log(self, leader: str, term: int, index: int, log_term: int) -> bool:
        """Whether an append is from the current leader and starts at the end of the log, so that it cannot conflict."""
        is_at_end = self._journal.ends_with(index, log_term) and not self.has_conflict
        is_following = self._engine.follows(leader, term) and not self._election.has_left_leader
        return is_at_end and is_following and not self.snapshot.is_active

    def _append(self, leader: str, message: Message) -> None:
        engine, journal, term, now = self._engine, self._journal, message.term, self._parts.monotonic()
        self._election.heard_from_leader(now)
        if message.kind is Kind.HEARTBEAT:
            engine.accept_leader(leader, term)
            self._reject(leader, message, durable=True)
            return
        index, log_term, entries, checksum = message.index, message.log_term, message.entries, message.log_checksum
        if entries and not checksum and self._continues_log(leader, term, index, log_term):
            engine.append_to_end(entries, message.commit_index, now)
        else:
            action, index, log_term, retry_index, entries = check_append(
                journal.entries, engine.known_commit_index, index, log_term, entries, checksum, journal.base_checksum
            )
            if action is AppendAction.CONFLICT:
                engine.accept_leader(leader, term)
                self._report_conflict(leader, index)
                return
            if action is AppendAction.REJECT:
                engine.accept_leader(leader, term)
                self._reject(leader, message, index=index, retry_index=retry_index, durable=True)
                return
            if action is AppendAction.BEHIND:
                engine.accept_leader(leader, term)
                self._acknowledge(leader, index, message.sent_at, is_compared=False)
                return
            if action is AppendAction.MATCHED:
                engine.accept_leader(leader, term, min(message.commit_index, index))
                self._acknowledge(leader, index, message.sent_at)
                return
            # The log can be continued by appends again, so a partly received snapshot is no longer needed.
            self.snapshot.abort()
            engine.append_after(leader, term, index, log_term, entries, message.commit_index)
        self._members.follow_log()
        self._acknowledge(leader, self._journal.last_index, message.sent_at)

    def on_shared_append(
        self, leader: str, term: int, index: int, log_term: int, commit_index: int, payload: bytes
    ) -> bool:
        """The fast path for one entry after (`index`, `log_term`) in an APPENDS message. The caller acknowledges it.

        Returns False, without any effect, if the entry must go through `on_append`.
        """
        if (
            not self._continues_log(leader, term, index, log_term)
            or self._journal.is_rebuilding
            or self.delayed_commits.delay_s
            or payload[0] == MEMBERSHIP
        ):
            return False
        now = self._parts.monotonic()
        self._election.heard_from_leader(now)
        self._engine.append_to_end((LogEntry(payload, index + 1, term),), commit_index, now)
        return True

    def on_shared_heartbeat(self, leader: str, term: int, index: int, received_at: float) -> bool:
        """The fast path for a heartbeat that carries nothing new. Returns False if it must go through `on_append`."""
        journal = self._journal
        if not self._continues_log(leader, term, index, term) or index != self._engine.commit_index:
            return False
        if journal.is_rebuilding:
            return False
        # A quiescent node delivers heartbeats late, and they must not override more recent contact.
        if received_at >= self._election.leader_contact_at:
            self._election.heard_from_leader(received_at)
            self._engine.restart_election_timer(received_at)
        return True

    def _acknowledge(self, leader: str, index: int, sent_at: float = 0.0, *, is_compared: bool = True) -> Message:
        """Report, after the next sync, that the log matches the leader's up to `index`. Returns the response.

        Without `is_compared`, that is only assumed because the entry is committed, and the leader checks it.
        """
        term, is_rebuilding = self._engine.term, self._journal.is_rebuilding
        if is_rebuilding:
            self._rebuild.matched(term, index)
        if self.matched_term != term and is_compared and index >= self._engine.known_commit_index:
            self.matched_term, self.has_conflict = term, False
            self._checks.note_majority()
        response = Message(
            Kind.APPEND_OK,
            term,
            index=index,
            sent_at=sent_at,
            serves_reads=self.serves_reads,
            is_rebuilding=is_rebuilding,
            committed=None if is_compared else self._checks.describe(index),
        )
        self._members.send(leader, response, durable=True)
        return response

    def _reject(self, leader: str, request: Message, *, index: int = 0, retry_index: int = 0, durable: bool) -> None:
        """Report that the log lacks the entry at `index`. With index 0, only report that this replica is alive."""
        response = Message(
            Kind.APPEND_REJECTED,
            request.term,
            index=index,
            sent_at=request.sent_at,
            retry_index=retry_index,
            is_rebuilding=self._journal.is_rebuilding,
        )
        self._members.send(leader, response, durable=durable)

    # ------------------------------------------------------------------ divergence
    def _report_conflict(self, leader: str, index: int) -> None:
        """Report a committed entry that the leader contradicts. Only a quorum can decide which of the two is right."""
        if not self.has_conflict:
            log.error("log_conflict", partition=self._parts.group_id, leader=leader, index=index)
        self.matched_term, self.has_conflict = 0, True
        self._checks.note_conflict(leader, index)
        entry, is_rebuilding = self._checks.describe(index), self._journal.is_rebuilding
        response = Message(Kind.APPEND_REJECTED, self._engine.term, is_rebuilding=is_rebuilding, committed=entry)
        self._members.send(leader, response, durable=True)

    def on_diverged(self, leader: str, message: Message) -> None:
        """Stop taking part in the group, unless the message is about an entry that this replica no longer has."""
        journal, entry = self._journal, message.committed
        if entry is None or not self._engine.follows(leader, message.term):
            return
        if journal.has(entry.index, entry.term, entry.checksum) and entry.index <= self._engine.known_commit_index:
            self.has_diverged = True
            journal.set_rebuild_mark(self._parts.randomness.getrandbits(64))
            journal.record_loss(message.missing_since_ms)

    # ------------------------------------------------------------------ delayed commits
    def _delay_commits_after(self, index: int) -> None:
        """Delay applying the committed entries after `index`, unless the log is too long or is being rebuilt."""
        journal = self._journal
        ratio = length_ratio(len(journal), journal.payload_bytes, self._parts.settings)
        if not journal.is_rebuilding and ratio <= RATIO_FOR_ABSENT_MAX:
            self.delayed_commits.add(self._engine.commit_index, self._parts.monotonic())
            self._engine.delay_commits_after(index)

    def release_commits(self, now: float) -> None:
        """Release the delayed commits that are due at `now`."""
        self._engine.commit_up_to(self.delayed_commits.take_due(now))

    # ------------------------------------------------------------------ snapshots
    def accept_snapshot_sender(self, leader: str, term: int) -> bool:
        """Follow the sender of a snapshot chunk. Returns False if its term is stale."""
        if self._is_stale(leader, term, sent_at=0.0):
            return False
        self._election.heard_from_leader(self._parts.monotonic())
        self._engine.accept_leader(leader, term)
        return True

    def on_snapshot_chunk(self, leader: str, chunk: Message) -> None:
        """Stage a chunk from the current leader, and install the snapshot after its last chunk."""
        engine, self._snapshot_rejection = self._engine, None
        if self._journal.is_rebuilding:
            self._request_rebuild(leader, chunk)
        if chunk.index <= engine.known_commit_index:
            self.snapshot.abort()
            self._snapshot_response = leader, self._acknowledge(leader, engine.known_commit_index, is_compared=False)
            return
        response, installer = self.snapshot.stage(leader, chunk)
        self._members.send(leader, response)
        self._snapshot_response = leader, response
        if installer is not None:
            if chunk.membership is None:
                raise broken(self._parts.group_id, f"the snapshot from {leader} has no membership")
            installer.commit(chunk.index)
            engine.events.record("snapshot", f"installed a snapshot from {leader}, up to entry {chunk.index:,}")
            self._journal.reset(chunk.index, chunk.log_term, chunk.membership, chunk.log_checksum)
            self._members.follow_log()
            engine.skip_to(chunk.index)
            installer.finish()
            self._snapshot_response = leader, self._acknowledge(leader, chunk.index)

    @property
    def has_dropped_chunk(self) -> bool:
        return self._snapshot_rejection is not None

    def chunk_dropped(self, chunk: Message) -> None:
        self._snapshot_rejection = Message(Kind.SNAPSHOT_ACK, chunk.term, index=chunk.index, is_accepted=False)

    def restart_snapshot(self, leader: str) -> None:
        """Ask for the snapshot whose chunk was dropped. The leader would only retry after SNAPSHOT_STALL_S."""
        if self._snapshot_rejection is not None:
            self._members.send(leader, self._snapshot_rejection)
            self._snapshot_response, self._snapshot_rejection = (leader, self._snapshot_rejection), None

    def resend_snapshot_response(self, peer: str) -> None:
        """Resend what a broken stream to `peer` may have lost. The leader would wait SNAPSHOT_STALL_S for it."""
        if self._snapshot_response is not None:
            leader, response = self._snapshot_response
            if leader == peer and response.term == self._engine.term:
                self._members.send(leader, response, durable=response.kind is Kind.APPEND_OK)

    # ------------------------------------------------------------------ rebuilding
    def _request_rebuild(self, leader: str, message: Message) -> None:
        """Ask the leader for the grant that ends the rebuild, unless a request was sent recently."""
        term = self._engine.term
        self._rebuild.received(len(message.chunk) + sum([len(entry.command) for entry in message.entries]))
        if self._rebuild.start_request(self._parts.monotonic(), term):
            self._members.send(leader, Message(Kind.REBUILD_REQUEST, term, nonce=self._journal.rebuild_nonce or 0))

    def on_rebuild_granted(self, leader: str, message: Message) -> None:
        """Accept a grant only from the current leader, and only if its nonce is that of the current rebuild."""
        is_current = message.term == self._engine.term and leader == self._engine.leader_id
        if is_current and message.nonce == self._journal.rebuild_nonce:
            self._rebuild.granted(Grant(message.term, message.index, message.commit_index))

    def finish_rebuild_if_complete(self) -> None:
        """End the rebuild if this replica has reached the indexes in the leader's grant.

        The rebuild mark is cleared in the same write batch as the last applied entries.
        """
        engine, leader = self._engine, self._engine.leader_id
        matched_index = self._rebuild.complete_index(engine.term, engine.applied_index)
        if leader is None or matched_index is None or self.has_diverged:
            return
        # The lost disk may have stored a vote in this term. Recording a vote for the leader prevents a second vote.
        engine.set_term(engine.term, voted_for=leader)
        self._journal.clear_rebuild_mark()
        engine.events.record("recovery", f"finished its rebuild from {leader}, and may vote again")
        self._snapshot_response = None  # it says that this replica is being rebuilt
        log.warning(
            "replica_rebuilt",
            partition=self._parts.group_id,
            term=engine.term,
            applied_index=engine.applied_index,
            seconds=round(self._parts.monotonic() - self._rebuild.started_at, 3),
            bytes=self._rebuild.received_bytes,
        )
        self._acknowledge(leader, matched_index)

    def on_rebuild_check(self, leader: str, message: Message) -> None:
        """Confirm the leader, so that it can grant the rebuild of another member."""
        if self.confirms(leader, message.term):
            self._members.send(leader, Message(Kind.REBUILD_CHECK_OK, message.term, check_round=message.check_round))
