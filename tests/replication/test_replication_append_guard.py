"""How a follower handles an append: each rule of section 5.3 of the Raft paper, and property tests."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from replication.messages import LogEntry
from replication.raft.append_guard import AppendAction, check_append

pytestmark = pytest.mark.unit


def log_of(first: int, terms: list[int]) -> list[LogEntry]:
    """A log whose base has index `first` and the first of `terms`."""
    return [LogEntry(b"p%d" % (first + i), first + i, term) for i, term in enumerate(terms)]


def entries_of(after: int, terms: list[int]) -> list[LogEntry]:
    return log_of(after + 1, terms)


# The base is entry 1 (term 0). Entries 2 and 3 have term 1, and entries 4 and 5 have term 2.
LOG = log_of(1, [0, 1, 1, 2, 2])


@pytest.mark.parametrize(
    ("commit", "index", "log_term", "terms", "action", "at", "appended"),
    [
        pytest.param(3, 5, 2, [3], AppendAction.APPEND, 5, [6], id="entries after the tail are appended"),
        pytest.param(3, 5, 2, [], AppendAction.APPEND, 5, [], id="an empty append at the tail is passed on"),
        pytest.param(3, 3, 1, [2, 2], AppendAction.APPEND, 5, [], id="a resent append deletes nothing"),
        pytest.param(3, 2, 1, [1], AppendAction.MATCHED, 3, [], id="a delayed append below the tail deletes nothing"),
        pytest.param(3, 3, 1, [], AppendAction.MATCHED, 3, [], id="a heartbeat below the tail deletes nothing"),
        pytest.param(3, 3, 1, [2, 2, 2], AppendAction.APPEND, 5, [6], id="entries that overlap the log are skipped"),
        pytest.param(3, 3, 1, [3], AppendAction.APPEND, 3, [4], id="an uncommitted entry of another term is replaced"),
        pytest.param(3, 3, 1, [2, 3], AppendAction.APPEND, 4, [5], id="replacement begins at the first difference"),
        pytest.param(4, 3, 1, [3], AppendAction.CONFLICT, 4, [], id="a committed entry is never replaced"),
        pytest.param(4, 4, 3, [], AppendAction.CONFLICT, 4, [], id="a mismatch at a committed entry is a conflict"),
        pytest.param(1, 1, 0, [1, 1, 2, 2], AppendAction.APPEND, 5, [], id="resending the entire log changes nothing"),
    ],
)
def test_append_keeps_log_entries_before_the_first_conflict(
    commit: int, index: int, log_term: int, terms: list[int], action: AppendAction, at: int, appended: list[int]
) -> None:
    decision = check_append(LOG, commit, index, log_term, entries_of(index, terms))
    assert (decision.action, decision.at_index) == (action, at)
    assert [entry.index for entry in decision.entries] == appended
    if action is AppendAction.APPEND:
        assert decision.log_term == LOG[at - 1].term


@pytest.mark.parametrize(
    ("commit", "index", "log_term", "hint"),
    [
        pytest.param(1, 9, 2, 6, id="a gap is rejected with the end of the log"),
        pytest.param(1, 6, 2, 6, id="a gap of one entry is rejected"),
        pytest.param(1, 5, 3, 4, id="a previous entry of another term is rejected with the start of its term"),
        pytest.param(1, 4, 3, 4, id="a mismatch at the start of a term gives that index"),
        pytest.param(1, 3, 2, 2, id="the hint goes back to the first entry after the base"),
        pytest.param(2, 3, 2, 3, id="the hint skips committed entries"),
        pytest.param(4, 5, 3, 5, id="the hint is above the commit index"),
    ],
)
def test_a_rejected_append_returns_the_index_to_retry_from(commit: int, index: int, log_term: int, hint: int) -> None:
    decision = check_append(LOG, commit, index, log_term, entries_of(index, [9]))
    assert (decision.action, decision.at_index, decision.retry_index) == (AppendAction.REJECT, index, hint)


TRUNCATED = log_of(10, [2, 2, 3])


@pytest.mark.parametrize(
    ("index", "terms", "action", "at", "appended"),
    [
        pytest.param(8, [1, 2, 2, 3, 3], AppendAction.APPEND, 12, [13], id="entries below the base count as matching"),
        pytest.param(8, [1], AppendAction.BEHIND, 10, [], id="an append below the base cannot be compared"),
        pytest.param(3, [], AppendAction.BEHIND, 10, [], id="a heartbeat below the base cannot be compared"),
        pytest.param(9, [2], AppendAction.MATCHED, 10, [], id="an append that ends at the base matches"),
        pytest.param(9, [2, 2, 3], AppendAction.APPEND, 12, [], id="an append up to the tail deletes nothing"),
    ],
)
def test_append_that_starts_in_the_compacted_log_prefix_is_accepted(index, terms, action, at, appended) -> None:
    decision = check_append(TRUNCATED, commit_index=11, index=index, log_term=1, entries=entries_of(index, terms))
    assert (decision.action, decision.at_index) == (action, at)
    assert [entry.index for entry in decision.entries] == appended


@st.composite
def leader_and_follower(draw: st.DrawFn) -> tuple[list[LogEntry], list[LogEntry], int, int, int]:
    """Logs with a common prefix (Log Matching holds), the commit index in it, and a window of the leader's log."""
    common = sorted(draw(st.lists(st.integers(1, 3), max_size=6)))
    floor = common[-1] if common else 1
    leader = [0, *common, *sorted(draw(st.lists(st.sampled_from([floor + 2, floor + 4]), max_size=5)))]
    follower = [0, *common, *sorted(draw(st.lists(st.sampled_from([floor + 1, floor + 3]), max_size=5)))]
    commit = draw(st.integers(1, len(common) + 1))
    base = draw(st.integers(0, commit - 1))
    start = draw(st.integers(1, len(leader)))
    stop = draw(st.integers(start, len(leader)))
    return log_of(1, leader), log_of(1, follower)[base:], commit, start, stop


@given(leader_and_follower())
def test_append_never_deletes_entries_that_match_the_leader_log(
    case: tuple[list[LogEntry], list[LogEntry], int, int, int],
) -> None:
    leader, follower, commit, start, stop = case
    previous, entries = leader[start - 1], leader[start:stop]
    decision = check_append(follower, commit, previous.index, previous.term, entries)
    assert decision.action is not AppendAction.CONFLICT, "the logs agree on all committed entries"
    after = list(follower)
    if decision.action is AppendAction.APPEND:
        keep = decision.at_index - follower[0].index + 1
        assert keep > 0
        after = after[:keep] + list(decision.entries)
    if decision.action is not AppendAction.REJECT:
        matched = after[-1].index if decision.action is AppendAction.APPEND else decision.at_index
        assert matched >= max(previous.index + len(entries), follower[0].index) or matched == follower[0].index
        for entry in after:
            if entry.index <= matched:
                assert leader[entry.index - 1].term == entry.term, "acknowledged entries must match the leader's"
    # Every entry that matched the leader's log is still there.
    kept = {entry.index: entry.term for entry in after}
    for _, index, term in follower:
        if index <= len(leader) and leader[index - 1].term == term:
            assert kept.get(index) == term
    assert [entry.index for entry in after] == list(range(after[0].index, after[0].index + len(after)))


@given(leader_and_follower())
def test_leader_finds_the_last_matching_log_entry_by_following_rejection_hints(case) -> None:
    """Each hint moves the leader back. These logs diverge at a new term, so no hint goes into the common prefix."""
    leader, follower, commit, start, _ = case
    index = leader[start - 1].index
    common_end = max(entry.index for entry in follower if entry in leader)
    expected_index = max(min(index, common_end), follower[0].index)
    for _round in range(len(leader) + 1):
        decision = check_append(follower, commit, index, leader[index - 1].term, [])
        if decision.action is not AppendAction.REJECT:
            break
        assert common_end < decision.retry_index <= index
        index = decision.retry_index - 1
    assert decision.action in (AppendAction.APPEND, AppendAction.MATCHED, AppendAction.BEHIND)
    assert decision.at_index == expected_index
