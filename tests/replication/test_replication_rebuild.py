"""A replica that lost its disk, and its leader: each step of docs/decisions/0012, tested through their messages."""

import pytest

from node.storage.in_memory import MemoryStore
from replication.log.journal import GroupJournal
from replication.log.marks import UnreadableMark, mark_rebuilding, read_mark
from replication.messages import Kind, LogEntry
from replication.outcomes import ProposalOutcome
from replication.ports import Family
from replication.raft.rebuild import REPORT_EVERY_S, REQUEST_RETRY_S
from simulation.scripted.lone import SETTINGS, Lone

pytestmark = pytest.mark.unit

NONCE = 77


def marked_store(nonce: int = NONCE) -> MemoryStore:
    store = MemoryStore()
    mark_rebuilding(store, [1], nonce)
    store.write_batch()
    store.sync()
    return store


@pytest.fixture
def lost() -> Lone:
    """A replica that lost its disk, five seconds after it started."""
    lone = Lone(store=marked_store())
    lone.clock.advance(5.0)
    return lone


# ---------------------------------------------------------------------------------------------- the mark
def test_only_the_specified_raft_groups_are_marked_for_rebuild() -> None:
    store = marked_store()
    assert (read_mark(store, 1), read_mark(store, 2)) == (NONCE, None)


def test_saved_rebuild_state_in_an_unknown_format_is_refused() -> None:
    store = MemoryStore()
    store.put(Family.META, b"r\0\0\0\1", b"\x09" + bytes(8))
    store.write_batch()
    with pytest.raises(UnreadableMark, match="version 9"):
        GroupJournal(store, Lone(), 1, (), lambda _: None)


# ---------------------------------------------------------------------------------------------- while rebuilding
@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        pytest.param(Kind.VOTE_REQUEST, {"index": 90, "log_term": 8, "is_transfer": True}, id="a transfer"),
        pytest.param(Kind.VOTE_REQUEST, {"index": 90, "log_term": 8}, id="a candidate"),
        pytest.param(Kind.PRE_VOTE_REQUEST, {"index": 90, "log_term": 8}, id="a pre-vote"),
        pytest.param(Kind.PRE_VOTE_REQUEST, {"index": 90, "log_term": 0}, id="a pre-vote with an old log"),
    ],
)
def test_a_rebuilding_replica_ignores_vote_requests(lost: Lone, kind: Kind, fields: dict[str, object]) -> None:
    lost.sent.clear()
    lost.receive(kind, term=9, **fields)
    assert (lost.sent, lost.replica.term) == ([], 0)


@pytest.mark.parametrize("peers", [0, 2, 4])
def test_a_rebuilding_replica_never_campaigns_even_as_the_only_voter(peers: int) -> None:
    lost = Lone(peers, store=marked_store())
    for _ in range(10):
        lost.tick(SETTINGS.election_timeout_max_s * 1.1)
    assert lost.sent == []
    assert (lost.replica.term, lost.replica.is_leader, lost.replica.status().role) == (0, False, "rebuilding")


def test_replica_being_rebuilt_refuses_a_leadership_transfer(lost: Lone) -> None:
    lost.append(term=3, index=1, log_term=0, terms=[3])
    lost.sent.clear()
    lost.receive(Kind.TIMEOUT_NOW, term=3)
    assert [message.kind for _, message, _ in lost.sent] == [Kind.TIMEOUT_NOW_REFUSED]
    assert lost.replica.term == 3


def test_rebuilding_replica_does_not_count_toward_the_read_quorum(lost: Lone) -> None:
    lost.append(term=3, index=1, log_term=0, terms=[3])
    lost.sent.clear()
    assert lost.replica.leader_id == "n2"
    assert not lost.replica.follower.confirms("n2", 3)
    lost.receive(Kind.REBUILD_CHECK, term=3, check_round=1)
    assert lost.sent == []


def test_rebuilding_replica_reports_that_it_is_rebuilding_in_every_append_response(lost: Lone) -> None:
    lost.sent.clear()
    lost.receive(Kind.HEARTBEAT, term=3)
    lost.append(term=3, index=9, log_term=3, terms=[3])
    lost.append(term=3, index=1, log_term=0, terms=[3, 3])
    lost.append(term=3, index=1, log_term=0, terms=[3])
    lost.receive(Kind.APPEND, term=3, index=3, log_term=3)
    responses = [message for _, message, _ in lost.sent if message.kind in (Kind.APPEND_OK, Kind.APPEND_REJECTED)]
    assert len(responses) >= 5
    assert all(response.is_rebuilding for response in responses)


def test_rebuilt_replica_ignores_votes_from_an_election_before_its_disk_loss(lost: Lone) -> None:
    """The voter based its vote on a log that no longer exists."""
    lost.append(term=3, index=1, log_term=0, terms=[3])
    grant(lost, term=3, index=2, commit=1)
    lost.tick(SETTINGS.election_timeout_max_s * 1.1)
    lost.receive(Kind.PRE_VOTE_GRANTED, term=4)
    request = lost.take_sent(Kind.VOTE_REQUEST)[0]
    lost.receive(Kind.VOTE_GRANTED, term=4, candidacy=request.candidacy ^ 1)
    assert not lost.replica.is_leader
    lost.receive(Kind.VOTE_GRANTED, term=4, candidacy=request.candidacy)
    assert lost.replica.is_leader


def test_vote_response_identifies_the_election_attempt_it_answers() -> None:
    lone = Lone()
    lone.clock.advance(5.0)
    lone.receive(Kind.VOTE_REQUEST, term=4, sender="n3", index=1, log_term=0, candidacy=99)
    assert [(vote.term, vote.candidacy) for vote in lone.take_sent(Kind.VOTE_GRANTED)] == [(4, 99)]


# ---------------------------------------------------------------------------------------------- requests and grants
def rebuild_requests(lone: Lone) -> list[tuple[int, int]]:
    return [(message.term, message.nonce) for message in lone.take_sent(Kind.REBUILD_REQUEST)]


def test_a_rebuild_request_goes_to_the_current_leader_and_is_retried(lost: Lone) -> None:
    lost.append(term=3, index=1, log_term=0, terms=[3])
    assert rebuild_requests(lost) == [(3, NONCE)]
    lost.append(term=3, index=2, log_term=3, terms=[3])
    assert rebuild_requests(lost) == []
    lost.clock.advance(REQUEST_RETRY_S * 1.01)
    lost.append(term=3, index=3, log_term=3, terms=[3])
    assert rebuild_requests(lost) == [(3, NONCE)]
    lost.append(term=4, index=4, log_term=3, terms=[4], sender="n3")
    assert rebuild_requests(lost) == [(4, NONCE)], "a new leader gets a request immediately"


def grant(lone: Lone, term: int, index: int, commit: int, *, nonce: int = NONCE, sender: str = "n2") -> None:
    lone.receive(Kind.REBUILD_GRANTED, term, sender, index=index, commit_index=commit, nonce=nonce)
    lone.tick()


def is_marked(lone: Lone) -> bool:
    return read_mark(lone.store, 1) is not None


def test_rebuild_ends_once_the_replica_has_caught_up_with_the_leader(lost: Lone) -> None:
    lost.append(term=3, index=1, log_term=0, terms=[3, 3])
    grant(lost, term=3, index=4, commit=3)
    assert is_marked(lost), "entry 4 is missing"
    lost.append(term=3, index=3, log_term=3, terms=[3], commit=2)
    assert is_marked(lost), "entry 3 was committed and is not applied"
    lost.sent.clear()
    lost.append(term=3, index=4, log_term=3, terms=[3], commit=3)
    assert not is_marked(lost)
    assert lost.replica.status().role == "follower"
    responses = [(message, durable) for _, message, durable in lost.sent if message.kind is Kind.APPEND_OK]
    assert [(message.index, message.is_rebuilding) for message, _ in responses] == [(5, True), (5, False)]
    assert all(durable for _, durable in responses), "the leader must be notified only after the sync"


def test_replica_rebuild_ends_atomically_with_writing_the_last_log_entry() -> None:
    lone = Lone(store=marked_store())
    lone.append(term=3, index=1, log_term=0, terms=[])
    grant(lone, term=3, index=2, commit=1)
    lone.receive(Kind.APPEND, term=3, index=1, log_term=0, entries=[LogEntry(b"\x00e2", 2, 3)], commit_index=1)
    lone.replica.tick()
    assert is_marked(lone), "nothing is written yet"
    lone.store.write_batch()
    assert lone.store.unsynced_batches == 2
    for kept in range(3):
        left = lone.store.crash(kept)
        journal = GroupJournal(left, lone, 1, (), lambda _: None)
        assert (journal.rebuild_nonce is None) == (journal.last_index == 2) == (journal.getVotedForNodeId() == "n2")


def test_rebuilt_replica_does_not_vote_until_the_next_term(lost: Lone) -> None:
    """The replica may have voted for the leader in this term before it lost its disk, and it must not vote twice."""
    lost.append(term=3, index=1, log_term=0, terms=[3])
    grant(lost, term=3, index=2, commit=1)
    assert not is_marked(lost)
    lost.clock.advance(5.0)
    lost.sent.clear()
    lost.receive(Kind.VOTE_REQUEST, term=3, sender="n3", index=90, log_term=3)
    assert lost.take_sent(Kind.VOTE_GRANTED) == []
    lost.receive(Kind.VOTE_REQUEST, term=4, sender="n3", index=90, log_term=3)
    assert [vote.term for vote in lost.take_sent(Kind.VOTE_GRANTED)] == [4]


@pytest.mark.parametrize(
    ("term", "nonce", "sender"),
    [
        pytest.param(3, NONCE - 1, "n2", id="nonce of an earlier rebuild"),
        pytest.param(2, NONCE, "n2", id="earlier term"),
        pytest.param(4, NONCE, "n2", id="later term"),
        pytest.param(3, NONCE, "n3", id="not from the leader"),
    ],
)
def test_rebuild_approval_with_the_wrong_term_nonce_or_sender_is_ignored(
    lost: Lone, term: int, nonce: int, sender: str
) -> None:
    lost.append(term=3, index=1, log_term=0, terms=[3])
    grant(lost, term, index=2, commit=1, nonce=nonce, sender=sender)
    lost.append(term=3, index=2, log_term=3, terms=[3])
    assert is_marked(lost)


def test_rebuilding_replica_needs_approval_again_after_a_leader_change(lost: Lone) -> None:
    """The next leader's log may end before the granted index, so a different entry may later get that index."""
    lost.append(term=3, index=1, log_term=0, terms=[3])
    grant(lost, term=3, index=3, commit=1)
    lost.append(term=4, index=2, log_term=3, terms=[4], sender="n3")
    assert is_marked(lost)
    grant(lost, term=4, index=3, commit=1, sender="n3")
    assert not is_marked(lost)


def test_rebuild_finishes_only_when_the_log_matches_the_current_leader(lost: Lone) -> None:
    lost.append(term=3, index=1, log_term=0, terms=[3, 3, 3])
    lost.append(term=4, index=1, log_term=0, terms=[], sender="n3")
    grant(lost, term=4, index=3, commit=1, sender="n3")
    assert is_marked(lost), "only entry 1 is known to be the new leader's"
    lost.append(term=4, index=1, log_term=0, terms=[4, 4], sender="n3")
    assert not is_marked(lost)


def test_replica_rebuild_resumes_after_a_restart(lost: Lone) -> None:
    lost.append(term=3, index=1, log_term=0, terms=[3, 3])
    lost.sync()
    restarted = Lone(store=lost.store.crash())
    restarted.clock.advance(5.0)
    assert restarted.replica.journal.last_index == 3
    restarted.receive(Kind.VOTE_REQUEST, term=9, index=90, log_term=8, is_transfer=True)
    assert restarted.replica.term == 3
    restarted.append(term=3, index=3, log_term=3, terms=[3])
    assert rebuild_requests(restarted) == [(3, NONCE)]


# ---------------------------------------------------------------------------------------------- the leader
def request_rebuild(leader: Lone, *, peer: str = "n2", nonce: int = NONCE) -> None:
    leader.sent.clear()
    leader.receive(Kind.REBUILD_REQUEST, leader.replica.term, peer, nonce=nonce)


def checks(leader: Lone) -> dict[str, int]:
    """Return the round number of the rebuild check that was sent to each member."""
    return {target: message.check_round for target, message, _ in leader.sent if message.kind is Kind.REBUILD_CHECK}


def grants(leader: Lone) -> list[tuple[str, int, int]]:
    return [(target, sent.nonce, sent.index) for target, sent, _ in leader.sent if sent.kind is Kind.REBUILD_GRANTED]


def test_replica_rebuild_needs_confirmation_from_all_other_members() -> None:
    leader = Lone(peers=4)
    term = leader.elect()
    request_rebuild(leader)
    rounds = checks(leader)
    assert sorted(rounds) == ["n3", "n4", "n5"]
    for peer in ("n3", "n4", "n4"):
        leader.receive(Kind.REBUILD_CHECK_OK, term, peer, check_round=rounds[peer])
    assert grants(leader) == [], "a quorum is not enough: n2 may have voted for the missing member"
    leader.receive(Kind.REBUILD_CHECK_OK, term, "n5", check_round=rounds["n5"])
    assert grants(leader) == [("n2", NONCE, leader.replica.journal.last_index)]


def test_retried_rebuild_asks_only_the_peers_that_have_not_answered() -> None:
    leader = Lone(peers=4)
    term = leader.elect()
    request_rebuild(leader)
    rounds = checks(leader)
    leader.receive(Kind.REBUILD_CHECK_OK, term, "n3", check_round=rounds["n3"])
    request_rebuild(leader)
    assert sorted(checks(leader)) == ["n4", "n5"]


@pytest.mark.parametrize(("round_back", "term_back"), [(1, 0), (0, 1)])
def test_leader_ignores_stale_confirmations_when_approving_a_replica_rebuild(round_back: int, term_back: int) -> None:
    leader = Lone()
    leader.append(term=3, index=1, log_term=0, terms=[3])
    term = leader.elect()
    request_rebuild(leader)
    rounds = checks(leader)
    leader.receive(Kind.REBUILD_CHECK_OK, term - term_back, "n3", check_round=rounds["n3"] - round_back)
    assert grants(leader) == []
    leader.receive(Kind.REBUILD_CHECK_OK, term, "n3", check_round=rounds["n3"])
    assert len(grants(leader)) == 1


def test_replica_rebuild_starts_over_if_the_disk_is_lost_again() -> None:
    leader = Lone()
    term = leader.elect()
    request_rebuild(leader)
    first = checks(leader)["n3"]
    request_rebuild(leader, nonce=NONCE + 1)
    second = checks(leader)["n3"]
    leader.receive(Kind.REBUILD_CHECK_OK, term, "n3", check_round=first)
    assert grants(leader) == []
    leader.receive(Kind.REBUILD_CHECK_OK, term, "n3", check_round=second)
    assert [(peer, nonce) for peer, nonce, _ in grants(leader)] == [("n2", NONCE + 1)]


def test_retrying_a_rebuild_request_does_not_advance_the_target_log_index() -> None:
    leader = Lone()
    term = leader.elect()
    request_rebuild(leader)
    leader.receive(Kind.REBUILD_CHECK_OK, term, "n3", check_round=checks(leader)["n3"])
    first = grants(leader)
    leader.replica.propose(b"more", lambda outcome, result: None)
    request_rebuild(leader)
    assert grants(leader) == first, "the follower might never reach an index that keeps advancing"


def test_rebuild_confirmation_from_an_earlier_term_is_ignored() -> None:
    leader = Lone()
    term = leader.elect()
    request_rebuild(leader)
    old = checks(leader)["n3"]
    leader.receive(Kind.STALE_TERM, term + 1, "n3")
    term = leader.elect()
    request_rebuild(leader)
    leader.receive(Kind.REBUILD_CHECK_OK, term, "n3", check_round=old)
    assert grants(leader) == []


def test_leader_ignores_replica_rebuild_requests_until_it_commits_an_entry() -> None:
    lone = Lone()
    lone.append(term=3, index=1, log_term=0, terms=[3])
    request_rebuild(lone)
    assert lone.sent == []
    lone.tick(SETTINGS.election_timeout_max_s * 1.1)
    lone.receive(Kind.PRE_VOTE_GRANTED, term=4)
    lone.receive(Kind.VOTE_GRANTED, term=4)
    assert lone.replica.is_leader
    request_rebuild(lone)
    assert (checks(lone), grants(lone)) == ({}, [])


def test_acknowledgement_from_a_rebuilding_follower_does_not_count_toward_commit() -> None:
    leader = Lone()
    term = leader.elect()
    outcomes: list[ProposalOutcome] = []
    leader.replica.propose(b"write", lambda outcome, result: outcomes.append(outcome))
    leader.tick()
    leader.sync()
    index = leader.replica.journal.last_index
    leader.receive(Kind.APPEND_OK, term, "n2", index=index, is_rebuilding=True)
    leader.sync()
    leader.tick()
    assert outcomes == []
    leader.receive(Kind.APPEND_OK, term, "n2", index=index)
    leader.tick()
    assert outcomes == [ProposalOutcome.COMMITTED]


@pytest.mark.parametrize("kind", [Kind.REBUILD_REQUEST, Kind.APPEND_REJECTED])
def test_the_leader_resets_the_match_index_of_a_rebuilding_follower(kind: Kind) -> None:
    leader = Lone()
    term = leader.elect()
    assert leader.replica.is_nearly_caught_up("n2")
    leader.receive(kind, term, "n2", nonce=NONCE, is_rebuilding=True)
    assert leader.replica.status().match_index["n2"] == 0
    assert not leader.replica.is_nearly_caught_up("n2")
    assert not leader.replica.transfer_leadership("n2")


def test_leader_resends_entries_from_the_index_a_rebuilding_follower_requests() -> None:
    leader = Lone()
    term = leader.elect()
    leader.sent.clear()
    leader.replica.peer_connected("n2")
    leader.tick(SETTINGS.heartbeat_s * 1.1)
    probe = leader.take_sent(Kind.APPEND)[0]
    leader.receive(Kind.APPEND_REJECTED, term, "n2", index=probe.index, retry_index=2, is_rebuilding=True)
    assert [(message.index, len(message.entries)) for message in leader.take_sent(Kind.APPEND)] == [(1, 1)]


def test_a_rebuilding_follower_does_not_count_for_check_quorum() -> None:
    leader = Lone()
    term = leader.elect()
    for _ in range(30):
        leader.receive(Kind.APPEND_REJECTED, term, "n2", is_rebuilding=True)
        leader.tick(SETTINGS.heartbeat_s)
    assert not leader.replica.is_leader


def test_leadership_can_be_transferred_to_a_follower_once_it_is_rebuilt() -> None:
    leader = Lone()
    term = leader.elect()
    request_rebuild(leader)
    leader.receive(Kind.TIMEOUT_NOW_REFUSED, term, "n2")
    leader.receive(Kind.APPEND_OK, term, "n2", index=leader.replica.journal.last_index)
    leader.tick()
    assert leader.replica.transfer_leadership("n2")


def test_leader_reports_which_peers_a_stalled_replica_rebuild_is_waiting_for() -> None:
    leader = Lone()
    leader.elect()
    requests = leader.replica.leader._rebuilds
    request_rebuild(leader)
    assert requests.report_due("n2", leader.clock.monotonic() + REPORT_EVERY_S - 0.1) is None
    assert requests.report_due("n2", leader.clock.monotonic() + REPORT_EVERY_S) == REPORT_EVERY_S
    assert requests.missing("n2", leader.replica.members.peers) == ["n3"]
