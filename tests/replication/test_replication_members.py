"""Membership changes: one node at a time, each in effect as soon as it is in the log."""

import pytest

from node.storage.in_memory import MemoryStore
from replication.log.group_records import read_membership, retire, retired_groups, stored_groups
from replication.log.journal import MEMBERSHIP_TYPE, GroupJournal
from replication.log.marks import mark_rebuilding, read_mark
from replication.log.records import JournalCorrupt
from replication.membership import (
    ChangeKind,
    Membership,
    MembershipChange,
    Refusal,
    first_membership,
    from_wire,
    to_entry,
    to_wire,
)
from replication.messages import Kind, LogEntry
from replication.outcomes import ProposalOutcome
from replication.ports import Family
from replication.raft.snapshot import encode_pairs
from simulation.scripted.lone import SETTINGS, Lone

pytestmark = pytest.mark.unit

FIRST = first_membership(("n3", "n1", "n2"))
WITH_LEARNER = Membership(("n1", "n2", "n3"), ("n4",))
FOUR_VOTERS = Membership(("n1", "n2", "n3", "n4"))


def add(node_id: str) -> MembershipChange:
    return MembershipChange(ChangeKind.ADD_LEARNER, node_id)


def promote(node_id: str) -> MembershipChange:
    return MembershipChange(ChangeKind.PROMOTE, node_id)


def remove(node_id: str) -> MembershipChange:
    return MembershipChange(ChangeKind.REMOVE, node_id)


def entry(membership: Membership) -> bytes:
    return MEMBERSHIP_TYPE + to_entry(membership)


# ---------------------------------------------------------------------------------------------- valid changes
@pytest.mark.parametrize(
    ("before", "change", "after"),
    [
        pytest.param(FIRST, add("n4"), WITH_LEARNER, id="a node begins as a learner"),
        pytest.param(WITH_LEARNER, promote("n4"), FOUR_VOTERS, id="a learner becomes a voter"),
        pytest.param(FOUR_VOTERS, remove("n1"), Membership(("n2", "n3", "n4")), id="a voter is removed"),
        pytest.param(WITH_LEARNER, remove("n4"), FIRST, id="a learner is removed"),
        pytest.param(FIRST, add("n2"), Refusal.IS_MEMBER, id="a voter cannot be added"),
        pytest.param(WITH_LEARNER, add("n4"), Refusal.IS_MEMBER, id="a learner cannot be added"),
        pytest.param(FIRST, promote("n4"), Refusal.NOT_LEARNER, id="a non-member cannot be promoted"),
        pytest.param(FIRST, promote("n2"), Refusal.NOT_LEARNER, id="a voter cannot be promoted"),
        pytest.param(FIRST, remove("n4"), Refusal.NOT_MEMBER, id="a non-member cannot be removed"),
        pytest.param(first_membership(("n1", "n2")), remove("n1"), Refusal.TOO_FEW, id="two voters must remain"),
    ],
)
def test_valid_membership_changes_are_applied_and_invalid_changes_refused(
    before: Membership, change: MembershipChange, after: Membership | Refusal
) -> None:
    assert before.after(change) == after


def test_membership_round_trips_through_the_wire_encoding() -> None:
    membership = WITH_LEARNER.at(17)
    assert from_wire(to_wire(membership)) == membership
    assert to_entry(membership) == to_entry(WITH_LEARNER), "the encoding must not depend on the index"
    assert membership.members == ("n1", "n2", "n3", "n4")
    assert FIRST.quorums_with("n1") == [("n2",), ("n3",)]
    assert FOUR_VOTERS.quorums_with("n1") == [("n2", "n3"), ("n2", "n4"), ("n3", "n4")]


# ---------------------------------------------------------------------------------------------- in the journal
def open_journal(store: MemoryStore, first_voters: tuple[str, ...] = FIRST.voters) -> GroupJournal:
    return GroupJournal(store, Lone(), 1, first_voters, lambda _: None)


def journal_with_changes(store: MemoryStore) -> GroupJournal:
    """Return a journal with entries 2 to 6. Entry 3 adds a learner, and entry 5 promotes it."""
    journal = open_journal(store)
    for index, command in enumerate((b"\x00a", entry(WITH_LEARNER), b"\x00b", entry(FOUR_VOTERS), b"\x00c"), 2):
        journal.add(command, index, 1)
    return journal


def test_the_newest_membership_in_the_log_is_in_effect() -> None:
    journal = journal_with_changes(MemoryStore())
    assert journal.membership == FOUR_VOTERS.at(5)
    assert [journal.membership_at(index) for index in (1, 2, 3, 4, 5, 6)] == [
        FIRST, FIRST, WITH_LEARNER.at(3), WITH_LEARNER.at(3), FOUR_VOTERS.at(5), FOUR_VOTERS.at(5),
    ]  # fmt: skip
    assert journal.memberships_since(4) == [WITH_LEARNER.at(3), FOUR_VOTERS.at(5)]
    assert journal.memberships_since(6) == [FOUR_VOTERS.at(5)]


def test_truncating_a_membership_change_from_the_log_undoes_the_change() -> None:
    journal = journal_with_changes(MemoryStore())
    journal.deleteEntriesFrom(5)
    assert journal.membership == FOUR_VOTERS.at(5), "only a later entry was deleted"
    journal.deleteEntriesFrom(3)
    assert journal.membership == WITH_LEARNER.at(3)
    journal.deleteEntriesFrom(1)
    assert journal.membership == FIRST


@pytest.mark.parametrize("position", range(1, 6))
def test_a_membership_survives_log_truncation(position: int) -> None:
    store = MemoryStore()
    journal = journal_with_changes(store)
    expected = {index: journal.membership_at(index) for index in range(1, 7)}
    journal.deleteEntriesTo(position)
    store.write_batch()
    for log in (journal, open_journal(store, ())):
        assert log.membership == FOUR_VOTERS.at(5)
        assert all(log.membership_at(index) == expected[index] for index in range(log.first_index, 7))


def test_installing_a_snapshot_replaces_the_persisted_raft_membership() -> None:
    store = MemoryStore()
    journal = journal_with_changes(store)
    journal.reset(index=50, term=4, membership=Membership(("n4", "n5")).at(44))
    store.write_batch()
    for log in (journal, open_journal(store)):
        assert log.membership == Membership(("n4", "n5")).at(44)


def test_installing_a_snapshot_keeps_later_membership_changes() -> None:
    journal = journal_with_changes(MemoryStore())
    journal.reset(4, 1, WITH_LEARNER.at(3))
    assert [journal.membership_at(index) for index in (4, 5)] == [WITH_LEARNER.at(3), FOUR_VOTERS.at(5)]


def test_initial_voter_list_is_ignored_when_reopening_a_stored_raft_group() -> None:
    store = MemoryStore()
    open_journal(store, ())
    store.write_batch()
    assert open_journal(store).membership == Membership(), "a replica that a leader created has no initial voters"


def test_an_invalid_membership_entry_is_reported_as_corruption() -> None:
    store = MemoryStore()
    journal = open_journal(store)
    with pytest.raises(JournalCorrupt, match="entry 2 has an invalid membership"):
        journal.add(MEMBERSHIP_TYPE + b"\xff", 2, 1)


# ---------------------------------------------------------------------------------------------- leaving a node
def test_removed_replica_keeps_the_raft_state_needed_to_rejoin_safely() -> None:
    store = MemoryStore()
    journal = journal_with_changes(store)
    journal.setCurrentTerm(7, "n3")
    mark_rebuilding(store, groups=(1, 2), nonce=99)
    store.write_batch()
    assert (stored_groups(store), retired_groups(store)) == ({1}, set())
    retire(store, 1, journal.highest_position)
    store.write_batch()
    assert (stored_groups(store), retired_groups(store)) == (set(), {1})
    assert list(store.scan(Family.LOG, b"", b"\xff")) == []
    assert read_membership(store, 1) is None
    reopened = open_journal(store, ())
    store.write_batch()
    assert (reopened.getCurrentTerm(), reopened.getVotedForNodeId()) == (7, "n3"), "it must not vote twice in a term"
    assert reopened.highest_position == (1, 6), "it must not vote for a log that lacks its former entries"
    assert read_mark(store, 1) == 99, "it must still be rebuilt"
    assert (reopened.membership, reopened.last_index) == (Membership(), 1)
    assert (stored_groups(store), retired_groups(store)) == ({1}, set())


def rejoined(last_term: int, last_index: int, membership: Membership = FIRST) -> Lone:
    """Return n1 after it rejoins a group in which its log once ended at that position. It now ends at entry 2."""
    lone = Lone()
    lone.store = MemoryStore()
    retire(lone.store, 1, (last_term, last_index))
    lone.store.write_batch()
    lone.replica = lone.make_replica()
    for peer in lone.peers:
        lone.replica.peer_connected(peer)
    append_membership(lone, membership, term=3)
    lone.clock.advance(5.0)
    lone.sent.clear()
    return lone


@pytest.mark.parametrize(
    ("log_term", "index", "votes"),
    [
        pytest.param(3, 8, False, id="shorter log"),
        pytest.param(2, 50, False, id="earlier last term"),
        pytest.param(3, 9, True, id="equal log"),
        pytest.param(4, 5, True, id="later last term"),
    ],
)
def test_rejoining_replica_refuses_to_vote_for_an_outdated_candidate(log_term: int, index: int, votes: bool) -> None:
    """Otherwise a stale voter and a returning replica could form a majority with outdated logs."""
    lone = rejoined(last_term=3, last_index=9)
    lone.receive(Kind.PRE_VOTE_REQUEST, term=4, sender="n3", index=index, log_term=log_term)
    assert len(lone.take_sent(Kind.PRE_VOTE_GRANTED)) == votes
    lone.receive(Kind.VOTE_REQUEST, term=4, sender="n3", index=index, log_term=log_term)
    assert len(lone.take_sent(Kind.VOTE_GRANTED)) == votes


def test_rejoining_replica_starts_no_election_until_it_has_caught_up() -> None:
    lone = rejoined(last_term=3, last_index=9)
    lone.tick(SETTINGS.election_timeout_max_s * 2)
    lone.receive(Kind.TIMEOUT_NOW, term=3, sender="n2")
    assert lone.take_sent(Kind.PRE_VOTE_REQUEST) == []
    assert (lone.replica.term, lone.replica.status().role) == (3, "follower")
    lone.append(term=3, index=2, log_term=3, terms=[3] * 7)
    lone.tick(SETTINGS.election_timeout_max_s * 2)
    assert len(lone.take_sent(Kind.PRE_VOTE_REQUEST)) == 2


def test_replica_removed_twice_remembers_its_highest_log_position() -> None:
    lone = rejoined(last_term=3, last_index=9)
    retire(lone.store, 1, lone.replica.journal.highest_position)
    lone.store.write_batch()
    assert open_journal(lone.store, ()).highest_position == (3, 9)


# ---------------------------------------------------------------------------------------------- a leader's changes
def change(lone: Lone, requested: MembershipChange) -> list[ProposalOutcome]:
    """Start a change, and return the list that will receive its outcome."""
    outcomes: list[ProposalOutcome] = []
    assert lone.replica.change_membership(requested, lambda outcome, _: outcomes.append(outcome)) is None
    lone.tick()
    return outcomes


def try_change(lone: Lone, requested: MembershipChange) -> Refusal | None:
    """Return the reason why the change is rejected, or None if it has started."""

    def never(_outcome: ProposalOutcome, _result: object) -> None:
        raise AssertionError("the change must not end during the test")

    return lone.replica.change_membership(requested, never)


def acknowledge_all(lone: Lone, *followers: str) -> None:
    """Acknowledge the entire log from each of the followers."""
    for follower in followers:
        lone.receive(Kind.APPEND_OK, lone.replica.term, follower, index=lone.replica.journal.last_index)
    lone.tick()


def lead_with_learner(lone: Lone) -> None:
    """Make n1 the leader, and commit the addition of n4 as a caught-up learner."""
    lone.elect()
    lone.replica.peer_connected("n4")
    assert change(lone, add("n4")) == []
    lone.sync()
    acknowledge_all(lone, "n2", "n3", "n4")
    assert lone.replica.members.is_committed


@pytest.fixture
def lone() -> Lone:
    return Lone()


def test_a_learner_gets_the_log_but_does_not_count_towards_a_quorum(lone: Lone) -> None:
    lone.elect()
    lone.replica.peer_connected("n4")
    lone.sent.clear()
    outcomes = change(lone, add("n4"))
    assert "n4" in {target for target, message, _ in lone.sent if message.kind is Kind.APPEND}
    lone.sync()
    acknowledge_all(lone, "n4")
    assert outcomes == [], "a learner's copy must not count towards a commit"
    reads: list[int | None] = []
    lone.replica.read_barrier(reads.append)
    assert lone.replica.leader.next_read_round(lone.clock.monotonic()) is not None
    assert lone.replica.leader.on_read_round_confirmed("n4", lone.replica.term, 1, lone.clock.monotonic())
    assert reads == [], "a learner must not confirm a read"
    acknowledge_all(lone, "n2")
    assert outcomes == [ProposalOutcome.COMMITTED]
    assert lone.replica.status().membership == WITH_LEARNER.at(3)


def test_a_leader_steps_down_if_only_learners_respond(lone: Lone) -> None:
    lead_with_learner(lone)
    for _ in range(15):
        lone.receive(Kind.APPEND_REJECTED, lone.replica.term, "n4")
        lone.tick(SETTINGS.heartbeat_s)
    assert not lone.replica.is_leader


def test_new_voter_counts_towards_the_quorum_before_its_promotion_commits(lone: Lone) -> None:
    lead_with_learner(lone)
    outcomes = change(lone, promote("n4"))
    lone.sync()
    acknowledge_all(lone, "n2")
    assert outcomes == [], "two of four voters are not a majority"
    acknowledge_all(lone, "n4")
    assert outcomes == [ProposalOutcome.COMMITTED]
    assert lone.replica.membership.voters == FOUR_VOTERS.voters


def test_a_removed_voter_does_not_count_and_its_messages_are_ignored(lone: Lone) -> None:
    lead_with_learner(lone)
    change(lone, promote("n4"))
    lone.sync()
    acknowledge_all(lone, "n2", "n3", "n4")
    outcomes = change(lone, remove("n3"))
    lone.sync()
    lone.sent.clear()
    acknowledge_all(lone, "n3")
    lone.receive(Kind.STALE_TERM, lone.replica.term + 1, "n3")
    assert (outcomes, lone.replica.is_leader) == ([], True)
    acknowledge_all(lone, "n4")
    assert outcomes == [ProposalOutcome.COMMITTED]
    lone.tick(SETTINGS.heartbeat_s * 2)
    assert "n3" not in {target for target, _, _ in lone.sent}


def test_only_one_membership_change_may_be_pending(lone: Lone) -> None:
    lone.elect()
    change(lone, add("n4"))
    assert try_change(lone, add("n5")) is Refusal.CHANGE_PENDING
    lone.sync()
    acknowledge_all(lone, "n2")
    assert try_change(lone, add("n5")) is None


def test_new_leader_rejects_membership_changes_until_it_commits_an_entry(lone: Lone) -> None:
    lone.tick(SETTINGS.election_timeout_max_s * 1.1)
    for kind in (Kind.PRE_VOTE_GRANTED, Kind.VOTE_GRANTED):
        lone.receive(kind, term=1, sender="n2")
    assert lone.replica.is_leader
    assert try_change(lone, add("n4")) is Refusal.NOT_LEADER


def test_a_follower_rejects_membership_changes(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    assert try_change(lone, add("n4")) is Refusal.NOT_LEADER


def test_a_leader_does_not_remove_itself(lone: Lone) -> None:
    lone.elect()
    assert try_change(lone, remove("n1")) is Refusal.IS_LEADER


def test_a_learner_that_is_behind_is_not_promoted(lone: Lone) -> None:
    lone.elect()
    change(lone, add("n4"))
    lone.sync()
    acknowledge_all(lone, "n2")
    assert try_change(lone, promote("n4")) is Refusal.BEHIND
    lone.replica.peer_connected("n4")
    acknowledge_all(lone, "n4")
    assert try_change(lone, promote("n4")) is None


def test_a_learner_is_not_promoted_before_it_has_the_entry_that_added_it(lone: Lone) -> None:
    lone.elect()
    lone.replica.peer_connected("n4")
    change(lone, add("n4"))
    lone.sync()
    acknowledge_all(lone, "n2")
    before = lone.replica.membership.index - 1
    lone.receive(Kind.APPEND_OK, lone.replica.term, "n4", index=before)
    assert try_change(lone, promote("n4")) is Refusal.BEHIND
    acknowledge_all(lone, "n4")
    assert try_change(lone, promote("n4")) is None


def test_a_change_that_would_leave_no_responsive_majority_is_rejected(lone: Lone) -> None:
    lone.elect()
    lone.clock.advance(SETTINGS.election_timeout_max_s * 0.9)
    acknowledge_all(lone, "n2")
    lone.clock.advance(SETTINGS.election_timeout_max_s * 0.5)
    assert try_change(lone, remove("n2")) is Refusal.NO_MAJORITY, "n3 is silent"
    assert try_change(lone, remove("n3")) is None


def test_pending_membership_change_has_an_unknown_outcome_when_the_leader_steps_down(lone: Lone) -> None:
    lone.elect()
    outcomes = change(lone, add("n4"))
    lone.append(term=9, index=2, log_term=lone.replica.journal.term_at(2), terms=[9], sender="n2")
    assert outcomes == [ProposalOutcome.UNKNOWN]
    assert lone.replica.membership == FIRST, "overwriting the entry must undo the change"


def test_progress_is_reset_for_a_member_that_is_added_again(lone: Lone) -> None:
    lead_with_learner(lone)
    change(lone, remove("n4"))
    lone.sync()
    acknowledge_all(lone, "n2")
    change(lone, add("n4"))
    lone.sync()
    acknowledge_all(lone, "n2")
    assert lone.replica.status().match_index["n4"] == 0


# ---------------------------------------------------------------------------------------------- a follower's members
def append_membership(lone: Lone, membership: Membership, *, term: int, index: int = 1, log_term: int = 0) -> None:
    """Deliver an append from n2 with a membership entry that follows (`index`, `log_term`)."""
    entries = [LogEntry(entry(membership), index + 1, term)]
    lone.receive(Kind.APPEND, term, index=index, log_term=log_term, commit_index=1, entries=entries)
    lone.tick()


def test_messages_from_an_unknown_leader_or_candidate_are_accepted(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3], sender="n9")
    assert (lone.replica.leader_id, lone.replica.journal.last_index) == ("n9", 2)
    assert lone.replica.follower.confirms("n9", 3)
    lone.clock.advance(5.0)
    lone.receive(Kind.VOTE_REQUEST, term=4, sender="n8", index=50, log_term=3)
    assert len(lone.take_sent(Kind.VOTE_GRANTED)) == 1


def test_follower_reverts_a_membership_change_that_a_new_leader_overwrites(lone: Lone) -> None:
    append_membership(lone, FOUR_VOTERS, term=3)
    assert lone.replica.membership == FOUR_VOTERS.at(2)
    lone.replica.peer_connected("n4")
    lone.tick(SETTINGS.election_timeout_max_s * 2)
    assert {target for target, message, _ in lone.sent if message.kind is Kind.PRE_VOTE_REQUEST} == {"n2", "n3", "n4"}
    lone.receive(Kind.PRE_VOTE_GRANTED, term=4, sender="n2")
    assert lone.replica.term == 3, "two of four voters are not a majority"
    lone.append(term=5, index=1, log_term=0, terms=[5], sender="n3")
    assert lone.replica.membership == FIRST
    assert lone.replica.members.peers == ["n2", "n3"]


def test_a_learner_does_not_campaign(lone: Lone) -> None:
    append_membership(lone, Membership(("n2", "n3"), learners=("n1",)), term=3)
    assert lone.replica.status().role == "learner"
    lone.sent.clear()
    lone.replica.peer_lost("n2")
    for _ in range(5):
        lone.tick(SETTINGS.election_timeout_max_s * 2)
    lone.receive(Kind.TIMEOUT_NOW, term=3, sender="n2")
    assert lone.take_sent(Kind.PRE_VOTE_REQUEST) == []
    assert (lone.replica.term, lone.replica.is_leader) == (3, False)


def test_replica_that_does_not_know_the_group_members_starts_no_election() -> None:
    lone = Lone(peers=0)
    lone.store = MemoryStore()
    GroupJournal(lone.store, lone, 1, (), lambda _: None)
    lone.store.write_batch()
    lone.replica = lone.make_replica()
    for _ in range(5):
        lone.tick(SETTINGS.election_timeout_max_s * 2)
    assert (lone.replica.term, lone.replica.is_leader, lone.sent) == (0, False, [])
    lone.append(term=3, index=1, log_term=0, terms=[3], sender="n2")
    assert (lone.replica.leader_id, lone.machine.applied) == ("n2", [])
    append_membership(lone, WITH_LEARNER, term=3, index=2, log_term=3)
    assert lone.replica.membership == WITH_LEARNER.at(3)


def test_votes_of_learners_are_not_counted(lone: Lone) -> None:
    append_membership(lone, WITH_LEARNER, term=3)
    lone.tick(SETTINGS.election_timeout_max_s * 2)
    lone.receive(Kind.PRE_VOTE_GRANTED, term=4, sender="n4")
    assert lone.replica.term == 3
    lone.receive(Kind.PRE_VOTE_GRANTED, term=4, sender="n2")
    assert lone.replica.term == 4
    lone.receive(Kind.VOTE_GRANTED, term=4, sender="n4")
    assert not lone.replica.is_leader
    lone.receive(Kind.VOTE_GRANTED, term=4, sender="n3")
    assert lone.replica.is_leader


def test_a_follower_adopts_the_membership_of_a_snapshot(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    (chunk,) = encode_pairs(iter([(b"0", b"state")]), 1000)
    membership = Membership(("n1", "n2", "n4")).at(30)
    lone.receive(
        Kind.SNAPSHOT_CHUNK, term=3, index=40, log_term=3, is_last_chunk=True, chunk=chunk, membership=membership
    )
    assert (lone.replica.membership, lone.replica.members.peers) == (membership, ["n2", "n4"])


# ---------------------------------------------------------------------------------------------- dismissal
def test_leader_tells_a_node_it_was_removed_only_after_the_removal_is_committed(lone: Lone) -> None:
    lead_with_learner(lone)

    def dismissals(sender: str) -> list[int]:
        lone.sent.clear()
        lone.receive(Kind.MEMBER_QUERY, term=1, sender=sender)
        return [message.index for message in lone.take_sent(Kind.NOT_A_MEMBER)]

    assert (dismissals("n4"), dismissals("n2")) == ([], []), "both are members"
    assert dismissals("n9") == [lone.replica.commit_index]
    change(lone, remove("n4"))
    assert dismissals("n4") == [], "an uncommitted removal may be undone"
    lone.sync()
    acknowledge_all(lone, "n2")
    assert dismissals("n4") == [lone.replica.commit_index]


def test_follower_does_not_send_not_a_member_replies(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.receive(Kind.MEMBER_QUERY, term=1, sender="n9")
    assert lone.take_sent(Kind.NOT_A_MEMBER) == []


@pytest.mark.parametrize(
    ("term", "index", "is_accepted"),
    [
        pytest.param(3, 1, False, id="before the entry that added the replica"),
        pytest.param(3, 2, False, id="at the entry that added the replica"),
        pytest.param(3, 9, True, id="later index"),
        pytest.param(2, 90, False, id="earlier term"),
        pytest.param(4, 1, True, id="later term with a shorter log"),
    ],
)
def test_replica_ignores_a_removal_notice_from_an_outdated_peer(
    lone: Lone, term: int, index: int, is_accepted: bool
) -> None:
    """Otherwise a learner that missed its promotion could leave, and the group would wait forever for its vote."""
    append_membership(lone, Membership(("n2", "n3"), learners=("n1",)), term=3)
    lone.replica.members.query_membership(["n2", "n3"])
    assert len(lone.take_sent(Kind.MEMBER_QUERY)) == 2
    lone.receive(Kind.NOT_A_MEMBER, term, "n3", index=index)
    assert lone.replica.members.is_dismissed is is_accepted
    append_membership(lone, Membership(("n1", "n2", "n3")), term=5, index=2, log_term=3)
    assert not lone.replica.members.is_dismissed, "it is a member again"


# ---------------------------------------------------------------------------------------------- during a rebuild
def test_replica_rebuild_waits_for_approval_from_a_voter_still_being_removed(lone: Lone) -> None:
    """n2 may have voted for n3 before it lost its disk, and n3 can use that vote until its removal is committed."""
    lead_with_learner(lone)
    change(lone, promote("n4"))
    lone.sync()
    acknowledge_all(lone, "n2", "n3", "n4")
    change(lone, remove("n3"))
    lone.receive(Kind.REBUILD_REQUEST, lone.replica.term, "n2", nonce=7)
    queried = {target for target, message, _ in lone.sent if message.kind is Kind.REBUILD_CHECK}
    assert queried == {"n3", "n4"}
    lone.receive(Kind.REBUILD_CHECK_OK, lone.replica.term, "n4", check_round=1)
    assert lone.take_sent(Kind.REBUILD_GRANTED) == []
