"""Flow control for one follower: the leader probes until the logs match, and then streams within a window."""

import pytest

from replication.group import ReplicationSettings
from replication.messages import LogEntry, Message
from replication.raft.progress import PROBE_RETRY_S, Progress

pytestmark = pytest.mark.unit

LOG: list[LogEntry] = [LogEntry(b"x" * 10, index, 1) for index in range(5, 21)]
SETTINGS = ReplicationSettings(append_bytes_max=50, append_window_entries=6, append_window_bytes=10_000)


def send(progress: Progress, now: float = 0.0, settings: ReplicationSettings = SETTINGS) -> Message | None:
    return progress.next_append(LOG, term=7, commit_index=9, now=now, settings=settings)


def sent_indexes(progress: Progress, now: float = 0.0) -> list[int]:
    message = send(progress, now)
    return [entry.index for entry in message.entries] if message is not None else []


def probing(next_index: int) -> Progress:
    return Progress("n2", next_index, now=0.0)


def streaming(acknowledged: int, next_index: int = 0) -> Progress:
    progress = probing(acknowledged + 1)
    progress.accepted(acknowledged)
    if next_index:
        progress.entries_sent(last_index=next_index - 1, size_bytes=1, commit_index=0, now=0.0)
    return progress


def test_an_append_carries_the_position_of_the_preceding_entry() -> None:
    message = send(probing(8))
    assert (message.term, message.index, message.log_term, message.commit_index) == (7, 7, 1, 9)


def test_append_message_is_filled_with_entries_only_up_to_the_size_limit() -> None:
    assert sent_indexes(probing(8)) == [8, 9]


def test_only_one_probe_is_in_flight() -> None:
    progress = probing(8)
    assert sent_indexes(progress, 1.0) == [8, 9]
    assert send(progress, 1.0 + PROBE_RETRY_S * 0.9) is None


def test_a_probe_without_a_response_is_sent_again() -> None:
    progress = probing(8)
    send(progress, 1.0)
    assert sent_indexes(progress, 1.0 + PROBE_RETRY_S) == [8, 9]


def test_probe_to_an_up_to_date_follower_carries_no_log_entries() -> None:
    progress = probing(21)
    message = send(progress)
    assert (message.index, list(message.entries)) == (20, [])
    assert send(progress, 9.0) is None


def test_nothing_is_streamed_to_a_caught_up_follower() -> None:
    assert send(streaming(20)) is None


def test_leader_stops_sending_entries_when_the_flow_control_window_is_full() -> None:
    progress, batches = streaming(7), []
    while batch := sent_indexes(progress):
        batches.append(batch)
    assert batches == [[8, 9], [10, 11], [12, 13]]
    progress.accepted(9)
    assert sent_indexes(progress) == [14, 15], "an acknowledgement does not resend what is in flight"


def test_leader_limits_the_unacknowledged_bytes_sent_to_a_follower() -> None:
    settings = ReplicationSettings(append_bytes_max=50, append_window_entries=1000, append_window_bytes=60)
    progress = streaming(7)
    assert [send(progress, settings=settings) is not None for _ in range(3)] == [True, True, False]
    progress.accepted(9)
    assert send(progress, settings=settings) is not None


def test_leader_starts_streaming_entries_once_the_follower_log_matches() -> None:
    progress = probing(12)
    send(progress)
    progress.accepted(9)
    assert (progress.next_index, progress.is_probing) == (10, False)


def test_lost_probe_response_does_not_block_further_appends() -> None:
    # One append fills the window: a leader of many groups has small windows.
    settings = ReplicationSettings(append_bytes_max=50, append_window_entries=1000, append_window_bytes=40)
    progress = probing(12)
    assert send(progress, settings=settings) is not None
    # The follower's link was down when it responded. Its response to the next heartbeat covers fewer entries.
    progress.accepted(11)
    assert progress.next_index == 12
    assert send(progress, settings=settings) is not None


def test_stale_acknowledgement_does_not_move_follower_progress_backward() -> None:
    progress = streaming(9, next_index=14)
    progress.accepted(8)
    assert (progress.acknowledged_index, progress.next_index) == (9, 14)


@pytest.mark.parametrize(
    ("acknowledged", "index", "hint", "next_index", "expected"),
    [
        pytest.param(6, 0, 0, 12, None, id="an empty response to a heartbeat is ignored"),
        pytest.param(9, 9, 8, 12, None, id="a rejection of an acknowledged index is ignored"),
        pytest.param(6, 11, 8, 12, 8, id="the retry starts at the hint"),
        pytest.param(6, 11, 30, 12, 11, id="the retry never starts after the rejected index"),
        pytest.param(6, 11, 3, 12, 7, id="the retry skips acknowledged entries"),
    ],
)
def test_a_rejection_moves_the_next_index_back_unless_it_is_stale(acknowledged, index, hint, next_index, expected):
    progress = streaming(acknowledged, next_index)
    is_retried = expected is not None
    assert progress.rejected(index, hint) is is_retried
    assert (progress.next_index, progress.is_probing) == (expected or next_index, is_retried)
    assert not progress.probe_outstanding


def test_rejections_of_earlier_appends_are_ignored_while_probing() -> None:
    progress = probing(12)
    send(progress)
    assert not progress.rejected(index=9, retry_index=7)
    assert progress.rejected(index=11, retry_index=7)
    assert progress.next_index == 7


def test_lost_connection_to_a_follower_clears_its_in_flight_appends() -> None:
    progress = streaming(7)
    send(progress)
    progress.link_changed(last_index=20)
    assert progress.in_flight_bytes == 0
    assert sent_indexes(progress) == [10, 11]
    assert progress.is_probing


def test_last_acknowledged_time_never_decreases_when_responses_are_reordered() -> None:
    progress = probing(8)
    for sent_at in (3.0, 5.0, 4.0):
        progress.responded(6.0, echoed_sent_at=sent_at)
    assert progress.echoed_sent_at == 5.0


@pytest.mark.parametrize(
    ("first_index", "is_close"), [(20, True), (21, False)], ids=["entries kept", "entries dropped"]
)
def test_follower_that_needs_another_snapshot_is_not_nearly_caught_up(first_index: int, is_close: bool) -> None:
    """As a voter or as the next leader, it would stop the writes until that snapshot has arrived."""
    progress = Progress("n2", 21, now=0.0)
    progress.accepted(20)
    assert progress.is_nearly_caught_up(first_index, last_index=25) is is_close
    assert progress.is_nearly_all_sent(first_index, last_index=25) is is_close
    assert progress.may_be_promoted(10, first_index, last_index=25) is is_close
