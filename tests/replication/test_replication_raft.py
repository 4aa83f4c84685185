"""One replica in isolation: each safeguard around the engine, tested through the replica's messages."""

import dataclasses
import socket

import pytest

from replication.log.records import JournalCorrupt
from replication.membership import first_membership
from replication.messages import Kind
from replication.outcomes import ProposalOutcome
from replication.raft.engine import UnsupportedEngine, check_engine
from replication.raft.progress import SLOW_S
from replication.raft.snapshot import encode_pairs
from simulation.scripted.lone import SETTINGS, ListMachine, Lone

pytestmark = pytest.mark.unit

FIRST = first_membership(("n1", "n2", "n3"))


@pytest.fixture
def lone() -> Lone:
    return Lone()


# ---------------------------------------------------------------------------------------------- the engine
def test_installed_pysyncobj_is_the_pinned_version() -> None:
    check_engine()


def test_importing_pysyncobj_does_not_break_socket_inet_ntop() -> None:
    assert socket.inet_ntop(socket.AF_INET, bytes([127, 0, 0, 1])) == "127.0.0.1"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        pytest.param("sha256", "0" * 64, id="another source"),
        pytest.param("version", "0.3.18", id="another version"),
    ],
)
def test_pysyncobj_with_an_unexpected_version_or_checksum_is_refused(name: str, value: str) -> None:
    with pytest.raises(UnsupportedEngine, match=r"pysyncobj 0\.3\.17"):
        check_engine(**{name: value})


def test_applied_index_beyond_the_log_is_reported_as_corruption(lone: Lone) -> None:
    """A corrupt journal is rebuilt. With a broken invariant, the node would exit at every start."""
    machine = ListMachine()
    machine.applied_index = 9
    with pytest.raises(JournalCorrupt, match=r"applied index 9 is outside the log 1\.\.1"):
        lone.make_replica(machine)


# ---------------------------------------------------------------------------------------------- commit
def propose(lone: Lone, payload: bytes = b"write") -> list[tuple[ProposalOutcome, object]]:
    """Propose one entry, and return the list that will receive its outcome and result."""
    outcomes: list[tuple[ProposalOutcome, object]] = []
    assert lone.replica.propose(payload, lambda outcome, result: outcomes.append((outcome, result))) is not None
    lone.tick()
    return outcomes


def test_a_proposal_commits_when_a_majority_has_it_durable(lone: Lone) -> None:
    lone.elect()
    outcomes = propose(lone)
    lone.sync()
    assert outcomes == []
    lone.acknowledge()
    assert outcomes == [(ProposalOutcome.COMMITTED, 1)]
    assert lone.machine.applied == [b"write"]


def test_leader_counts_itself_toward_the_commit_quorum_only_after_syncing_its_log(lone: Lone) -> None:
    lone.elect()
    outcomes = propose(lone)
    lone.acknowledge()
    assert outcomes == []
    lone.sync()
    lone.tick()
    assert outcomes == [(ProposalOutcome.COMMITTED, 1)]


@pytest.mark.parametrize("terms_ago", [1, 2])
def test_an_acknowledgement_of_an_earlier_term_is_ignored(lone: Lone, terms_ago: int) -> None:
    """The follower's log may have been overwritten since, and only the term of the acknowledgement reveals that."""
    lone.append(term=3, index=1, log_term=0, terms=[3])
    term = lone.elect()
    outcomes = propose(lone)
    lone.sync()
    lone.acknowledge(term=term - terms_ago)
    assert outcomes == []
    assert lone.replica.status().match_index["n2"] < lone.replica.journal.last_index
    lone.acknowledge()
    assert outcomes != []


def test_a_leader_of_five_voters_needs_two_followers_to_commit() -> None:
    lone = Lone(peers=4)
    lone.elect()
    outcomes = propose(lone)
    lone.sync()
    for peer, expected in (("n2", 0), ("n2", 0), ("n3", 1)):
        lone.receive(Kind.APPEND_OK, lone.replica.term, peer, index=lone.replica.journal.last_index)
        lone.tick()
        assert len(outcomes) == expected


def test_follower_rejects_a_proposal_without_calling_the_completion_callback(lone: Lone) -> None:
    outcomes: list[object] = []
    assert lone.replica.propose(b"write", lambda outcome, result: outcomes.append(outcome)) is None
    assert outcomes == []


def test_leader_sends_a_snapshot_only_after_the_follower_has_responded(lone: Lone) -> None:
    """A node that has not opened its replica drops the chunks, and would then wait for the snapshot to time out."""
    term = lone.elect()
    propose(lone)
    lone.sync()
    lone.acknowledge()
    lone.replica.drop_entries(lone.replica.applied_index)
    lone.tick(SETTINGS.heartbeat_s * 1.1)
    assert lone.take_sent(Kind.SNAPSHOT_CHUNK) == []
    lone.receive(Kind.APPEND_REJECTED, term, "n3")
    lone.tick(SETTINGS.heartbeat_s * 1.1)
    assert len(lone.take_sent(Kind.SNAPSHOT_CHUNK)) == 1


# ---------------------------------------------------------------------------------------------- losing leadership
@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        pytest.param(Kind.APPEND, {"index": 1, "log_term": 0}, id="another leader's append"),
        pytest.param(Kind.HEARTBEAT, {}, id="another leader's heartbeat"),
        pytest.param(Kind.SNAPSHOT_CHUNK, {"index": 90, "log_term": 8}, id="another leader's snapshot"),
        pytest.param(Kind.APPEND_OK, {"index": 1}, id="an acknowledgement of a later term"),
        pytest.param(Kind.STALE_TERM, {}, id="a stale-term notice"),
        pytest.param(Kind.VOTE_REQUEST, {"index": 90, "log_term": 8, "is_transfer": True}, id="a transfer"),
    ],
)
def test_stepping_down_fails_pending_proposals_and_reads(lone: Lone, kind: Kind, fields: dict[str, object]) -> None:
    lone.elect()
    outcomes = propose(lone)
    reads: list[int | None] = []
    lone.replica.read_barrier(reads.append)
    lone.receive(kind, term=9, **fields)
    lone.tick()
    assert not lone.replica.is_leader
    assert outcomes == [(ProposalOutcome.UNKNOWN, None)]
    assert reads == [None]


def test_a_leader_steps_down_if_no_quorum_responds(lone: Lone) -> None:
    lone.elect()
    outcomes = propose(lone)
    lone.tick(SETTINGS.election_timeout_max_s * 1.01)
    assert not lone.replica.is_leader
    assert outcomes == [(ProposalOutcome.UNKNOWN, None)]


# ---------------------------------------------------------------------------------------------- following
def test_follower_acks_an_append_after_fsync_with_its_term_and_last_index(lone: Lone) -> None:
    lone.sent.clear()
    lone.append(term=3, index=1, log_term=0, terms=[3, 3])
    ((target, response, durable),) = lone.sent
    assert (target, response.kind, response.term, response.index, durable) == ("n2", Kind.APPEND_OK, 3, 3, True)


def test_follower_commit_index_does_not_pass_the_last_entry_matching_the_leader(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3, 3, 3])
    lone.append(term=4, index=1, log_term=0, terms=[3], commit=4, sender="n3")
    assert lone.replica.commit_index == 2, "entries 3 and 4 are not known to be the new leader's"


def test_a_delayed_append_does_not_delete_acknowledged_entries(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3, 3, 3])
    lone.append(term=3, index=1, log_term=0, terms=[3])
    assert lone.replica.journal.last_index == 4
    assert lone.take_sent(Kind.APPEND_OK)[-1].index == 2


def test_a_stale_leader_is_sent_the_current_term(lone: Lone) -> None:
    lone.append(term=5, index=1, log_term=0, terms=[5])
    lone.sent.clear()
    lone.append(term=3, index=1, log_term=0, terms=[3], sender="n3")
    (response,) = lone.take_sent(Kind.STALE_TERM)
    assert response.term == 5
    assert lone.replica.leader_id == "n2"


def test_responses_from_non_members_are_ignored(lone: Lone) -> None:
    term = lone.elect()
    lone.receive(Kind.STALE_TERM, term + 5, "n9")
    assert (lone.replica.is_leader, lone.replica.term) == (True, term)


# ---------------------------------------------------------------------------------------------- elections
def test_an_election_starts_with_a_pre_vote_that_keeps_the_term(lone: Lone) -> None:
    lone.tick(SETTINGS.election_timeout_max_s * 1.1)
    assert [message.term for message in lone.take_sent(Kind.PRE_VOTE_REQUEST)] == [1, 1]
    assert lone.replica.term == 0


def test_the_term_rises_only_after_a_majority_of_pre_votes() -> None:
    lone = Lone(peers=4)
    lone.tick(SETTINGS.election_timeout_max_s * 1.1)
    lone.receive(Kind.PRE_VOTE_GRANTED, term=1, sender="n2")
    lone.receive(Kind.PRE_VOTE_GRANTED, term=1, sender="n2")
    assert lone.replica.term == 0
    lone.receive(Kind.PRE_VOTE_GRANTED, term=1, sender="n3")
    assert lone.replica.term == 1


def test_duplicate_votes_of_one_voter_count_once() -> None:
    lone = Lone(peers=4)
    lone.tick(SETTINGS.election_timeout_max_s * 1.1)
    for peer in ("n2", "n3"):
        lone.receive(Kind.PRE_VOTE_GRANTED, term=1, sender=peer)
    for _ in range(3):
        lone.receive(Kind.VOTE_GRANTED, term=1, sender="n2")
    assert not lone.replica.is_leader
    lone.receive(Kind.VOTE_GRANTED, term=1, sender="n3")
    assert lone.replica.is_leader


@pytest.mark.parametrize("kind", [Kind.VOTE_REQUEST, Kind.PRE_VOTE_REQUEST])
def test_a_follower_with_a_live_leader_ignores_candidates(lone: Lone, kind: Kind) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.sent.clear()
    lone.receive(kind, term=7, sender="n3", index=90, log_term=6)
    assert (lone.sent, lone.replica.term) == ([], 3)


def test_follower_grants_votes_after_its_leader_times_out(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.clock.advance(SETTINGS.election_timeout_min_s * 1.01)
    lone.receive(Kind.PRE_VOTE_REQUEST, term=4, sender="n3", index=2, log_term=3)
    assert len(lone.take_sent(Kind.PRE_VOTE_GRANTED)) == 1
    lone.receive(Kind.VOTE_REQUEST, term=4, sender="n3", index=2, log_term=3)
    ((_, vote, durable),) = lone.sent
    assert (vote.kind, vote.term, durable) == (Kind.VOTE_GRANTED, 4, True)


def test_follower_starts_a_pre_vote_early_when_the_leader_disconnects(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.replica.peer_lost("n2")
    lone.tick(0.16)
    assert len(lone.take_sent(Kind.PRE_VOTE_REQUEST)) == 2
    lone.receive(Kind.PRE_VOTE_REQUEST, term=4, sender="n3", index=2, log_term=3)
    assert len(lone.take_sent(Kind.PRE_VOTE_GRANTED)) == 1


@pytest.mark.parametrize("group_id", [1, 2])
def test_followers_campaign_at_staggered_times_after_losing_the_leader_connection(group_id: int) -> None:
    def delays_s(self_id: str) -> list[float]:
        replica = Lone().make_replica(group_id=group_id, self_id=self_id)
        return [replica.timeouts.after_link_loss("n2") for _ in range(50)]

    of_n1, of_n3 = delays_s("n1"), delays_s("n3")
    first, second = (of_n1, of_n3) if max(of_n1) < max(of_n3) else (of_n3, of_n1)
    assert min(second) - max(first) > 0.03, "the first campaign must arrive before the second starts"
    assert min(first) >= 0.02
    assert max(second) <= 0.15
    assert (first is of_n1) is (group_id == 2), "the order must differ between groups"


def test_a_candidate_with_an_older_log_gets_no_vote(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3, 3])
    lone.clock.advance(5.0)
    lone.sent.clear()
    for kind in (Kind.PRE_VOTE_REQUEST, Kind.VOTE_REQUEST):
        lone.receive(kind, term=9, sender="n3", index=2, log_term=3)
        lone.receive(kind, term=9, sender="n3", index=90, log_term=2)
    assert lone.sent == []


def test_a_replica_votes_once_per_term_even_across_a_restart(lone: Lone) -> None:
    lone.clock.advance(5.0)
    lone.receive(Kind.VOTE_REQUEST, term=4, sender="n3", index=1, log_term=0)
    assert len(lone.take_sent(Kind.VOTE_GRANTED)) == 1
    lone.sync()
    restarted = Lone()
    restarted.store = lone.store.crash()
    restarted.replica = restarted.make_replica()
    restarted.clock.advance(5.0)
    restarted.sent.clear()
    restarted.receive(Kind.VOTE_REQUEST, term=4, sender="n2", index=1, log_term=0)
    assert restarted.sent == []
    restarted.receive(Kind.VOTE_REQUEST, term=5, sender="n2", index=1, log_term=0)
    assert len(restarted.take_sent(Kind.VOTE_GRANTED)) == 1


def test_a_restarted_replica_does_not_vote_immediately(lone: Lone) -> None:
    lone.sent.clear()
    lone.receive(Kind.VOTE_REQUEST, term=4, sender="n3", index=1, log_term=0)
    assert (lone.sent, lone.replica.term) == ([], 0)


# ---------------------------------------------------------------------------------------------- transfers
def test_leadership_is_transferred_only_to_a_caught_up_follower(lone: Lone) -> None:
    lone.elect()
    propose(lone)
    assert not lone.replica.transfer_leadership("n2")
    lone.sync()
    lone.acknowledge()
    assert not lone.replica.transfer_leadership("n3")
    lone.sent.clear()
    assert lone.replica.transfer_leadership("n2")
    ((target, message, _),) = lone.sent
    assert (target, message.kind) == ("n2", Kind.TIMEOUT_NOW)


def test_leadership_transfer_target_starts_an_election_immediately(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.sent.clear()
    lone.receive(Kind.TIMEOUT_NOW, term=3)
    requests = lone.take_sent(Kind.VOTE_REQUEST)
    assert [(request.term, request.is_transfer) for request in requests] == [(4, True), (4, True)]


@pytest.mark.parametrize(
    ("sender", "term", "accepts"),
    [
        pytest.param("n3", 3, True, id="not from the leader"),
        pytest.param("n2", 2, True, id="from an earlier term"),
        pytest.param("n2", 3, False, id="while this node drains"),
    ],
)
def test_follower_ignores_an_invalid_or_ill_timed_leadership_transfer(
    lone: Lone, sender: str, term: int, accepts: bool
) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    if not accepts:
        lone.replica.election.refuse_transfers()
    lone.receive(Kind.TIMEOUT_NOW, term, sender)
    assert lone.replica.term == 3


# ---------------------------------------------------------------------------------------------- a busy node
def recipients_when_busy(lone: Lone) -> set[str]:
    """Propose twice on a busy node, and return the followers that are sent the second entry immediately."""
    lone.replica.tick()  # otherwise a due heartbeat would carry the entry
    for _ in range(2):
        assert lone.replica.propose(b"write", lambda *_: None) is not None
        lone.sent.clear()
        lone.replica.ship(is_busy=True)
    return {target for target, message, _ in lone.sent if message.kind is Kind.APPEND}


def acknowledge_all(lone: Lone, term: int) -> None:
    """Acknowledge the entire log from every follower."""
    for peer in lone.peers:
        lone.receive(Kind.APPEND_OK, term, peer, index=lone.replica.journal.last_index)


def appended_to(lone: Lone, peer: str) -> list[int]:
    """The indexes of the entries that `peer` was sent."""
    appends = [message for target, message, _ in lone.sent if target == peer and message.kind is Kind.APPEND]
    return [index for message in appends for _, index, _ in message.entries]


def test_busy_leader_sends_new_entries_immediately_to_only_one_follower(lone: Lone) -> None:
    term = lone.elect()
    acknowledge_all(lone, term)
    assert recipients_when_busy(lone) == {"n2"}


def test_lightly_loaded_leader_sends_new_entries_to_every_follower_immediately(lone: Lone) -> None:
    acknowledge_all(lone, lone.elect())
    for _ in range(3):
        assert lone.replica.propose(b"write", lambda *_: None) is not None
        lone.sent.clear()
        lone.tick()
        assert {target for target, _, _ in lone.sent} == {"n2", "n3"}


def test_leader_replicates_to_one_follower_first_when_nodes_share_cpus() -> None:
    lone = Lone(settings=dataclasses.replace(SETTINGS, shares_cores=True))
    acknowledge_all(lone, lone.elect())
    lone.tick(SETTINGS.heartbeat_s * 1.1)
    for peers in ({"n2", "n3"}, {"n2"}, {"n2"}):
        assert lone.replica.propose(b"write", lambda *_: None) is not None
        lone.sent.clear()
        lone.tick()
        assert {target for target, _, _ in lone.sent} == peers, "the first entry after a pause goes to all"


def test_busy_leader_updates_the_second_follower_once_per_heartbeat(lone: Lone) -> None:
    term = lone.elect()
    acknowledge_all(lone, term)
    sent = []
    for _ in range(200):
        lone.sent.clear()
        lone.clock.advance(SETTINGS.heartbeat_s / 20)
        assert lone.replica.propose(b"write", lambda *_: None) is not None
        lone.replica.tick()
        lone.replica.ship(is_busy=True)
        lone.sync()
        for peer, message, _ in list(lone.sent):
            sent.append((peer, lone.clock.monotonic() / SETTINGS.heartbeat_s % 1))
            lone.receive(Kind.APPEND_OK, term, peer, index=message.entries[-1].index)
    phases = [phase for peer, phase in sent if peer == "n3"]
    assert phases == [pytest.approx(1 / 3, abs=0.06)] * 10


def test_leader_under_load_can_send_entries_to_every_follower_at_once(lone: Lone) -> None:
    acknowledge_all(lone, lone.elect())
    assert recipients_when_busy(lone) == {"n2"}
    lone.sent.clear()
    lone.replica.ship(is_busy=True, to_all=True)
    assert appended_to(lone, "n3")[-1] == lone.replica.journal.last_index


def test_busy_leader_batches_entries_for_one_follower_per_heartbeat(lone: Lone) -> None:
    term = lone.elect()
    acknowledge_all(lone, term)
    recipients_when_busy(lone)
    last = lone.replica.journal.last_index
    lone.receive(Kind.APPEND_OK, term, "n3", index=last - 1)
    assert appended_to(lone, "n3") == []
    lone.tick(SETTINGS.heartbeat_s * 1.1)
    assert appended_to(lone, "n3") == [last]


@pytest.mark.parametrize(
    ("entries", "size"), [pytest.param(200, 1, id="many entries"), pytest.param(1, 300_000, id="a large one")]
)
def test_busy_leader_does_not_defer_appends_to_a_follower_that_is_far_behind(
    lone: Lone, entries: int, size: int
) -> None:
    term = lone.elect()
    acknowledge_all(lone, term)
    recipients_when_busy(lone)
    for _ in range(entries):
        assert lone.replica.propose(b"x" * size, lambda *_: None) is not None
    lone.replica.ship(is_busy=True)
    assert appended_to(lone, "n3")[-1] == lone.replica.journal.last_index


def test_busy_leader_batches_large_appends_to_a_follower_not_needed_for_quorum(lone: Lone) -> None:
    """A BatchWriteItem with one partition key makes one large entry. Each would wake the third replica."""
    acknowledge_all(lone, lone.elect())
    recipients_when_busy(lone)
    sent_immediately = []
    for _ in range(8):
        assert lone.replica.propose(b"x" * 40_000, lambda *_: None) is not None
        lone.sent.clear()
        lone.replica.ship(is_busy=True)
        sent_immediately.append(bool(appended_to(lone, "n3")))
    assert sent_immediately == [False] * 4 + [True] + [False] * 3


def test_busy_leader_replicates_to_the_healthy_follower_if_the_other_is_silent(lone: Lone) -> None:
    term = lone.elect()
    acknowledge_all(lone, term)
    lone.tick(SETTINGS.heartbeat_s * 2.5)
    lone.receive(Kind.APPEND_OK, term, "n3", index=lone.replica.journal.last_index)
    assert recipients_when_busy(lone) == {"n3"}, "n2 has been silent for two heartbeats"
    acknowledge_all(lone, term)
    lone.replica.peer_disconnected("n2")
    lone.replica.peer_connected("n2")
    assert "n3" in recipients_when_busy(lone), "n2 is being probed"


def test_busy_leader_prefers_the_follower_without_a_slow_disk(lone: Lone) -> None:
    term = lone.elect()
    acknowledge_all(lone, term)
    assert recipients_when_busy(lone) == {"n2"}
    lone.clock.advance(SLOW_S * 1.1)
    lone.receive(Kind.APPEND_REJECTED, term, "n2")
    lone.receive(Kind.APPEND_OK, term, "n3", index=lone.replica.journal.last_index)
    assert recipients_when_busy(lone) == {"n3"}, "n2 responds to heartbeats, but acknowledges nothing"
    acknowledge_all(lone, term)
    assert recipients_when_busy(lone) == {"n2"}, "n2 has caught up"


def test_busy_leader_replicates_to_every_follower_in_a_group_of_five() -> None:
    lone = Lone(peers=4)
    term = lone.elect()
    acknowledge_all(lone, term)
    assert recipients_when_busy(lone) == set(lone.peers)


def test_commit_index_can_advance_once_leader_and_one_follower_have_synced(lone: Lone) -> None:
    term = lone.elect()
    acknowledge_all(lone, term)
    lone.sync()
    lone.tick()
    assert lone.replica.propose(b"write", lambda *_: None) is not None
    lone.tick()
    assert not lone.replica.can_advance()
    lone.receive(Kind.APPEND_OK, term, "n2", index=lone.replica.journal.last_index)
    assert not lone.replica.can_advance(), "its own copy is not durable"
    lone.sync()
    assert lone.replica.can_advance()
    lone.tick()
    assert lone.replica.commit_index == lone.replica.journal.last_index
    assert not lone.replica.can_advance()


# ---------------------------------------------------------------------------------------------- reads
def test_a_leader_that_has_not_committed_in_its_term_refuses_reads(lone: Lone) -> None:
    lone.tick(SETTINGS.election_timeout_max_s * 1.1)
    lone.receive(Kind.PRE_VOTE_GRANTED, term=1)
    lone.receive(Kind.VOTE_GRANTED, term=1)
    assert lone.replica.is_leader
    reads: list[int | None] = []
    lone.replica.read_barrier(reads.append)
    assert reads == [None]


# ---------------------------------------------------------------------------------------------- snapshots
def receive_snapshot(lone: Lone, value: bytes, *, term: int, index: int) -> None:
    """Deliver a snapshot whose only chunk holds one value."""
    (chunk,) = encode_pairs(iter([(b"0", value)]), 1000)
    fields = {"index": index, "log_term": term, "is_last_chunk": True, "chunk": chunk, "membership": FIRST}
    lone.receive(Kind.SNAPSHOT_CHUNK, term, **fields)


def test_a_snapshot_replaces_state_and_log(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3, 3])
    receive_snapshot(lone, b"installed", term=3, index=40)
    assert (lone.machine.applied, lone.replica.applied_index, lone.replica.commit_index) == ([b"installed"], 40, 40)
    assert (lone.replica.journal.first_index, lone.replica.journal.last_index) == (40, 40)
    target, response, durable = lone.sent[-1]
    assert (target, response.kind, response.index, durable) == ("n2", Kind.APPEND_OK, 40, True)
    lone.append(term=3, index=40, log_term=3, terms=[3], commit=41)
    assert lone.machine.applied == [b"installed", b"e41"]


def test_a_snapshot_that_is_already_committed_is_skipped_and_acknowledged(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3, 3], commit=3)
    lone.sent.clear()
    receive_snapshot(lone, b"old", term=3, index=3)
    (response,) = lone.take_sent(Kind.APPEND_OK)
    assert response.index == 3
    assert lone.machine.applied == [b"e2", b"e3"]


def leave_behind(lone: Lone, follower: str) -> None:
    """Elect n1, and truncate entries that `follower` lacks. `lone.sent` starts at that follower's rejection."""
    lone.elect()
    for number in range(30):
        propose(lone, b"write%d" % number)
    lone.sync()
    lone.acknowledge()
    lone.replica.journal.deleteEntriesTo(20)
    lone.sent.clear()
    lone.receive(
        Kind.APPEND_REJECTED, lone.replica.term, follower, index=lone.replica.journal.last_index, retry_index=2
    )
    lone.tick(SETTINGS.heartbeat_s * 1.1)


def test_follower_behind_the_compacted_log_gets_a_heartbeat_and_then_a_snapshot(lone: Lone) -> None:
    leave_behind(lone, "n3")
    to_behind = [message.kind for target, message, _ in lone.sent if target == "n3"]
    assert to_behind.index(Kind.HEARTBEAT) < to_behind.index(Kind.SNAPSHOT_CHUNK)
    chunk = next(message for _, message, _ in lone.sent if message.kind is Kind.SNAPSHOT_CHUNK)
    assert chunk.index == lone.replica.applied_index


def test_leader_does_not_flood_a_follower_with_heartbeats_while_it_awaits_a_snapshot(lone: Lone) -> None:
    """The response to a heartbeat must not trigger another heartbeat."""
    leave_behind(lone, "n3")
    lone.sent.clear()
    for _ in range(10):
        lone.receive(Kind.APPEND_REJECTED, lone.replica.term, "n3")
        lone.tick()
    assert [message.kind for target, message, _ in lone.sent if target == "n3"] == []
