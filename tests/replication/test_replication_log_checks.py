"""A replica notices a peer with a different history, even if both have used the same terms."""

import pytest

from replication.log.records import checksum_of
from replication.messages import CommittedEntry, Kind, LogEntry
from simulation.scripted.lone import SETTINGS, Lone

pytestmark = pytest.mark.unit

TERM = 3
OTHER = b"\x00other"


@pytest.fixture
def lone() -> Lone:
    return Lone()


def committed(index: int, term: int = TERM, command: bytes = OTHER, write_time: int = 0) -> CommittedEntry:
    return CommittedEntry(index, term, checksum_of(command), write_time)


def commands(lone: Lone) -> list[bytes]:
    return [entry.command for entry in lone.replica.journal.entries[1:]]


@pytest.mark.parametrize(
    "append",
    [
        pytest.param({"index": 3, "log_term": TERM, "log_checksum": checksum_of(OTHER)}, id="previous entry's content"),
        pytest.param({"index": 3, "log_term": TERM + 1}, id="previous entry's term"),
        pytest.param(
            {"index": 1, "entries": [LogEntry(b"\x00e2", 2, TERM), LogEntry(OTHER, 3, TERM)]}, id="new entry's content"
        ),
    ],
)
def test_follower_reports_a_contradicted_committed_entry_and_keeps_its_log(lone: Lone, append: dict) -> None:
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM, TERM], commit=3)
    lone.sent.clear()
    lone.receive(Kind.APPEND, TERM + 1, **append)
    assert [response.committed for response in lone.take_sent(Kind.APPEND_REJECTED)] == [
        committed(3, command=b"\x00e3")
    ]
    assert commands(lone) == [b"\x00e2", b"\x00e3"]
    assert (lone.replica.follower.has_conflict, lone.replica.is_confirmed) == (True, False)


@pytest.mark.parametrize(
    "append",
    [
        pytest.param({"index": 3, "log_checksum": checksum_of(OTHER)}, id="follows the base"),
        pytest.param({"index": 2, "entries": [LogEntry(OTHER, 3, TERM), LogEntry(OTHER, 4, TERM)]}, id="crosses it"),
    ],
)
def test_follower_compares_the_base_of_its_truncated_log_after_a_restart(lone: Lone, append: dict) -> None:
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM, TERM], commit=3)
    lone.replica.drop_entries(3)
    lone.sync()
    lone.replica = lone.make_replica()
    lone.receive(Kind.APPEND, TERM, log_term=TERM, **append)
    assert (lone.replica.follower.has_conflict, lone.replica.journal.last_index) == (True, 3)


def test_follower_whose_base_is_beyond_an_append_lets_the_leader_compare_it(lone: Lone) -> None:
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM] * 3, commit=4)
    lone.replica.drop_entries(4)
    lone.sent.clear()
    lone.receive(Kind.APPEND, TERM + 1, index=2, log_term=TERM)
    assert lone.take_sent(Kind.APPEND_OK)[0].committed == committed(4, command=b"\x00e4")
    assert not lone.replica.is_confirmed


def test_follower_defends_a_commit_that_the_replica_delay_still_hides(lone: Lone) -> None:
    lone.replica.follower.delayed_commits.set_delay(60.0)
    lone.machine.time_of = lambda _payload: 7
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM], commit=2)
    lone.sent.clear()
    lone.append(term=TERM + 1, index=1, log_term=0, terms=[TERM + 1])
    assert lone.take_sent(Kind.APPEND_REJECTED)[0].committed == committed(2, command=b"\x00e2", write_time=7)
    assert lone.replica.journal.last_term == TERM


def test_replica_with_a_conflict_serves_again_once_it_is_elected(lone: Lone) -> None:
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM], commit=2)
    lone.receive(Kind.APPEND, TERM, index=2, log_term=TERM, log_checksum=checksum_of(OTHER))
    lone.elect()
    assert not lone.replica.follower.has_conflict


def test_earlier_grant_does_not_end_the_rebuild_of_a_diverged_replica(lone: Lone) -> None:
    lone.replica.journal.set_rebuild_mark(nonce=5)
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM], commit=2)
    lone.receive(Kind.REBUILD_GRANTED, TERM, index=2, commit_index=2, nonce=5)
    lone.receive(Kind.DIVERGED, TERM, committed=committed(2, command=b"\x00e2"))
    lone.tick()
    assert lone.replica.journal.is_rebuilding


def test_leader_ignores_an_unexplained_acknowledgement_beyond_its_log(lone: Lone) -> None:
    term = lone.elect()
    lone.receive(Kind.APPEND_OK, term, "n3", index=9)
    assert (lone.replica.is_peer_rebuilding("n3"), lone.replica.checks.disagreeing) == (True, {"n3"})


def test_follower_replaces_an_uncommitted_entry_of_the_same_term_with_other_content(lone: Lone) -> None:
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM, TERM], commit=2)
    after = LogEntry(b"\x00after", 4, TERM)
    lone.receive(Kind.APPEND, TERM, index=3, log_term=TERM, log_checksum=checksum_of(OTHER), entries=[after])
    assert lone.take_sent(Kind.APPEND_REJECTED)[-1].retry_index == 3
    lone.receive(Kind.APPEND, TERM, index=2, log_term=TERM, entries=[LogEntry(OTHER, 3, TERM), after])
    assert commands(lone) == [b"\x00e2", OTHER, after.command]


def test_conflict_ends_when_a_later_leader_confirms_the_log(lone: Lone) -> None:
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM], commit=2)
    lone.receive(Kind.APPEND, TERM, index=2, log_term=TERM, log_checksum=checksum_of(OTHER))
    lone.receive(Kind.APPEND, TERM + 1, "n3", index=2, log_term=TERM, log_checksum=checksum_of(b"\x00e2"))
    assert (lone.replica.follower.has_conflict, lone.replica.is_confirmed) == (False, True)


@pytest.mark.parametrize(("command", "has_diverged"), [(b"\x00e2", True), (OTHER, False)], ids=["current", "outdated"])
def test_follower_stops_only_if_it_has_the_entry_that_the_leader_names(lone, command, has_diverged) -> None:
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM], commit=2)
    lone.receive(Kind.DIVERGED, TERM, committed=committed(2, command=command), missing_since_ms=77)
    lone.append(term=TERM, index=2, log_term=TERM, terms=[TERM])
    restarted = lone.make_replica().journal
    expected = (True, 77, 2) if has_diverged else (False, 0, 3)
    assert (restarted.is_rebuilding, restarted.missing_since_ms, restarted.last_index) == expected


@pytest.mark.parametrize("kind", [Kind.APPEND_REJECTED, Kind.APPEND_OK])
@pytest.mark.parametrize("index", [2, 50], ids=["different entry", "beyond the log"])
def test_leader_with_a_quorum_of_others_tells_a_contradicting_follower_to_rebuild(lone, kind, index) -> None:
    term = lone.elect()
    lone.receive(kind, term, "n3", index=index, committed=committed(index, term))
    assert [message.committed for message in lone.take_sent(Kind.DIVERGED)] == [committed(index, term)]
    assert lone.replica.is_peer_rebuilding("n3")
    assert lone.replica.journal.missing_since_ms


def test_leader_that_both_followers_contradict_steps_down_and_discards_neither(lone: Lone) -> None:
    term = lone.elect()
    for _ in range(12):
        for peer in ("n2", "n3"):
            lone.receive(Kind.APPEND_REJECTED, term, peer)
            lone.receive(Kind.APPEND_REJECTED, term, peer, committed=committed(2, term))
        lone.tick(SETTINGS.heartbeat_s)
    assert lone.take_sent(Kind.DIVERGED) == []
    assert not lone.replica.is_leader


@pytest.mark.parametrize("kind", [Kind.PRE_VOTE_GRANTED, Kind.VOTE_GRANTED])
@pytest.mark.parametrize(
    ("entry", "counts"),
    [
        pytest.param(committed(4, command=b"\x00e4"), True, id="same entry"),
        pytest.param(committed(4), False, id="other content"),
        pytest.param(committed(9), False, id="beyond the log"),
        pytest.param(committed(2), True, id="truncated"),
        pytest.param(committed(2, term=TERM + 1), False, id="truncated, of a later term"),
        pytest.param(committed(2, write_time=1), False, id="truncated, written later"),
        pytest.param(committed(2)._replace(next_write_time=1), False, id="truncated, followed by a later write"),
        pytest.param(committed(2, TERM - 1)._replace(next_write_time=1), True, id="followed by a replaced write"),
    ],
)
def test_vote_counts_only_if_the_candidate_has_the_committed_entry_of_the_voter(lone, kind, entry, counts) -> None:
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM] * 3, commit=4)
    lone.replica.drop_entries(3)
    lone.tick(SETTINGS.election_timeout_max_s * 1.1)
    lone.receive(Kind.PRE_VOTE_GRANTED, TERM + 1, committed=entry if kind is Kind.PRE_VOTE_GRANTED else None)
    lone.receive(Kind.VOTE_GRANTED, TERM + 1, committed=entry if kind is Kind.VOTE_GRANTED else None)
    assert lone.replica.is_leader == counts
    assert lone.replica.checks.disagreeing == (set() if counts else {"n2"})


def test_voter_without_a_commit_index_names_the_no_op_that_a_later_entry_proves_committed(lone: Lone) -> None:
    lone.machine.time_of = lambda _payload: 7
    entries = [LogEntry(b"\x01nonce", 2, TERM), LogEntry(OTHER, 3, TERM), LogEntry(b"\x01later", 4, TERM + 1)]
    lone.receive(Kind.APPEND, TERM + 1, index=1, entries=entries, commit_index=1)
    lone.receive(Kind.VOTE_REQUEST, TERM + 2, "n3", index=9, log_term=TERM + 1, is_transfer=True)
    assert lone.take_sent(Kind.VOTE_GRANTED)[0].committed == committed(2, command=b"\x01nonce")._replace(
        next_write_time=7
    )


@pytest.mark.parametrize("is_leader", [True, False])
def test_second_leader_of_a_term_is_deposed_together_with_the_first(lone: Lone, is_leader: bool) -> None:
    if is_leader:
        lone.elect()
    else:
        lone.append(term=TERM, index=1, log_term=0, terms=[TERM])
    term, before = lone.replica.term, commands(lone)
    lone.append(term=term, index=2, log_term=term, terms=[term], sender="n3")
    assert [response.term for response in lone.take_sent(Kind.STALE_TERM)] == [term + 1]
    assert (lone.replica.leader_id, commands(lone)) == (None, before)
