"""The index feeder: which outbox records a leader sends, to which node and when, and when it trims them."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator

import pytest

from node.indexing.feeder import (
    BATCH_RECORDS_MAX,
    DELAY_POLL_S_MAX,
    PIPELINED_BYTES_MAX,
    PIPELINED_RECORDS_MAX,
    REFUSED_WAIT_MAX_S,
    REFUSED_WAIT_MIN_S,
    RESPONSE_TIMEOUT_S,
    TRIM_INTERVAL_S,
    TRIM_RECORDS_MAX,
    Feeder,
)
from node.machine.indexes import OutboxRecord

pytestmark = pytest.mark.unit

REPLICAS = ("n1", "n2", "n3")
Outbox = dict[int, deque[OutboxRecord]]


def outbox(*sequences: int, target: int = 1, written_ms: int = 1000) -> Outbox:
    return {target: deque([OutboxRecord(sequence, written_ms) for sequence in sequences])}


def feeder(leader: str | None = "n2") -> Feeder:
    return Feeder(lambda _target: REPLICAS, lambda _target: leader)


def send(one: Feeder, waiting: Outbox, now: float, newest_ms: int | None = None) -> list[tuple[str, list[int]]]:
    """Send the batches that are due at `now`, and return the node and the sequence numbers of each."""
    batches = one.due(waiting, now, newest_ms)
    for batch in batches:
        one.sent(batch.target, batch.node, batch.sequences[-1], now)
    return [(batch.node, batch.sequences) for batch in batches]


def test_records_are_sent_to_the_known_leader_oldest_first() -> None:
    assert send(feeder(), outbox(3, 5, 9), 0.0) == [("n2", [3, 5, 9])]


def test_without_a_known_leader_the_first_replica_is_tried() -> None:
    assert send(feeder(None), outbox(3), 0.0) == [("n1", [3])]


def test_a_batch_is_limited_and_the_next_one_waits_for_the_response() -> None:
    one, waiting = feeder(), outbox(*range(1, BATCH_RECORDS_MAX + 11))
    assert send(one, waiting, 0.0) == [("n2", list(range(1, BATCH_RECORDS_MAX + 1)))]
    assert send(one, waiting, 0.1) == []
    one.accepted(1, "n2", BATCH_RECORDS_MAX, 0.2)
    assert send(one, waiting, 0.2) == [("n2", list(range(BATCH_RECORDS_MAX + 1, BATCH_RECORDS_MAX + 11)))]


def test_a_few_new_records_are_sent_at_once_with_the_unacknowledged_ones() -> None:
    one, waiting = feeder(), outbox(3)
    send(one, waiting, 0.0)
    assert send(one, waiting, 0.001) == []
    waiting[1].append(OutboxRecord(5, 1000))
    assert send(one, waiting, 0.002) == [("n2", [3, 5])]
    one.accepted(1, "n2", 3, 0.003)
    assert send(one, waiting, 0.003) == [], "the answer to the second batch is on its way"
    waiting[1].append(OutboxRecord(7, 1000))
    assert send(one, waiting, 0.004) == [("n2", [5, 7])]
    one.accepted(1, "n2", 5, 0.005)
    one.accepted(1, "n2", 7, 0.006)
    waiting[1].append(OutboxRecord(9, 1000))
    assert send(one, waiting, 0.007) == [("n2", [9])]


def test_records_left_over_from_a_batch_wait_for_the_response() -> None:
    # Seed 6 once resent the first record in every turn, until the target's log had 1,450 uncommitted copies.
    one, waiting = feeder(), outbox(3, 5)
    (batch,) = one.due(waiting, 0.0, None)
    one.sent(batch.target, batch.node, 3, 0.0)
    assert send(one, waiting, 0.001) == []
    waiting[1].append(OutboxRecord(7, 1000))
    assert send(one, waiting, 0.002) == []
    one.accepted(1, "n2", 3, 0.003)
    assert send(one, waiting, 0.003) == [("n2", [5, 7])]


def test_new_records_do_not_extend_the_response_timeout() -> None:
    one, waiting = feeder(), outbox(3)
    send(one, waiting, 0.0)
    waiting[1].append(OutboxRecord(5, 1000))
    assert send(one, waiting, 0.9 * RESPONSE_TIMEOUT_S) == [("n2", [3, 5])]
    assert send(one, waiting, RESPONSE_TIMEOUT_S) == [("n3", [3, 5])]


@pytest.mark.parametrize(
    ("count", "size"), [(PIPELINED_RECORDS_MAX, 10), (1, PIPELINED_BYTES_MAX)], ids=["many", "large"]
)
def test_a_large_batch_in_flight_is_not_resent_with_new_records(count: int, size: int) -> None:
    one = feeder()
    waiting = {1: deque([OutboxRecord(sequence, 1000, size) for sequence in range(1, count + 1)])}
    send(one, waiting, 0.0)
    waiting[1].append(OutboxRecord(count + 1, 1000, size))
    assert send(one, waiting, 0.001) == []
    one.accepted(1, "n2", count, 0.002)
    assert send(one, waiting, 0.002) == [("n2", [count + 1])]


def test_a_target_that_applied_less_than_was_sent_gets_the_rest_again() -> None:
    one, waiting = feeder(), outbox(3, 5, 9)
    send(one, waiting, 0.0)
    one.accepted(1, "n2", 3, 0.1)
    assert send(one, waiting, 0.1) == [("n2", [5, 9])]


def test_targets_do_not_wait_for_each_other() -> None:
    one = feeder()
    waiting = {**outbox(3, target=1), **outbox(4, target=2)}
    assert send(one, waiting, 0.0) == [("n2", [3]), ("n2", [4])]
    one.accepted(2, "n2", 4, 0.1)
    waiting[2].append(OutboxRecord(7, 1000))
    assert send(one, waiting, 0.1) == [("n2", [7])]


def test_a_timeout_resends_to_the_next_replica() -> None:
    one, waiting = feeder(), outbox(3)
    send(one, waiting, 0.0)
    assert one.next_event_at == RESPONSE_TIMEOUT_S
    assert send(one, waiting, RESPONSE_TIMEOUT_S) == [("n3", [3])]
    assert send(one, waiting, 2 * RESPONSE_TIMEOUT_S) == [("n1", [3])]


def test_the_next_batch_goes_to_the_replica_that_accepted_the_last() -> None:
    one, waiting = feeder(), outbox(3)
    send(one, waiting, 0.0)
    one.accepted(1, "n3", 3, 0.1)
    waiting[1].append(OutboxRecord(4, 1000))
    assert send(one, waiting, 0.2) == [("n3", [4])]


@pytest.mark.parametrize(
    ("hint", "asked_next"),
    [
        pytest.param("n1", "n1", id="the named leader"),
        pytest.param("", "n3", id="the next replica when none is named"),
        pytest.param("stranger", "n3", id="the next replica when a stranger is named"),
        pytest.param("n2", "n2", id="the same when it is about to lead"),
    ],
)
def test_a_rejected_batch_is_retried_after_a_pause(hint: str, asked_next: str) -> None:
    one, waiting = feeder(), outbox(3)
    send(one, waiting, 0.0)
    one.refused(1, "n2", hint, 0.1)
    assert send(one, waiting, 0.1 + REFUSED_WAIT_MIN_S / 2) == []
    assert one.next_event_at == 0.1 + REFUSED_WAIT_MIN_S
    assert send(one, waiting, 0.1 + REFUSED_WAIT_MIN_S) == [(asked_next, [3])]


def test_repeated_rejections_back_off_exponentially() -> None:
    one, waiting = feeder(), outbox(3)
    now, waits = 0.0, []
    for _ in range(7):
        ((node, _sequences),) = send(one, waiting, now)
        one.refused(1, node, "", now)
        assert send(one, waiting, now) == []
        waits.append(round(one.next_event_at - now, 6))
        now = one.next_event_at
    assert waits == [0.02, 0.04, 0.08, 0.16, REFUSED_WAIT_MAX_S, REFUSED_WAIT_MAX_S, REFUSED_WAIT_MAX_S]


def test_a_late_refusal_of_another_node_is_ignored() -> None:
    one, waiting = feeder(), outbox(3)
    send(one, waiting, 0.0)
    send(one, waiting, RESPONSE_TIMEOUT_S)
    one.refused(1, "n2", "", RESPONSE_TIMEOUT_S + 0.1)
    assert send(one, waiting, RESPONSE_TIMEOUT_S + 0.2) == []


def test_a_delayed_record_also_holds_back_later_records() -> None:
    one = feeder()
    waiting = {1: deque([OutboxRecord(1, 1000), OutboxRecord(2, 1300), OutboxRecord(3, 1100)])}
    assert send(one, waiting, 5.0, newest_ms=900) == []
    assert one.next_event_at == pytest.approx(5.1)
    assert send(one, waiting, 5.1, newest_ms=1000) == [("n2", [1])]


def test_delayed_records_are_polled_in_case_the_delay_is_lowered() -> None:
    one = feeder()
    assert send(one, outbox(1, written_ms=1_000_000), 5.0, newest_ms=0) == []
    assert one.next_event_at == 5.0 + DELAY_POLL_S_MAX


# ---------------------------------------------------------------------------------------------- trimming
def trims(one: Feeder, waiting: Outbox, now: float) -> list[tuple[int, list[int]]]:
    return [(trim.target, list(trim.sequences)) for trim in one.take_trims(waiting, now)]


def test_applied_records_are_trimmed_once_after_an_interval() -> None:
    one, waiting = feeder(), outbox(3, 5, 9)
    send(one, waiting, 0.0)
    assert trims(one, waiting, 10.0) == []
    one.accepted(1, "n2", 5, 10.0)
    assert trims(one, waiting, 10.0) == []
    assert send(one, waiting, 10.0) == [("n2", [9])]
    assert one.next_event_at == 10.0 + TRIM_INTERVAL_S
    assert trims(one, waiting, 10.0 + TRIM_INTERVAL_S) == [(1, [3, 5])]
    assert trims(one, waiting, 20.0) == []
    one.accepted(1, "n2", 9, 20.0)
    assert trims(one, waiting, 21.0) == [(1, [9])]


def test_many_applied_records_are_trimmed_at_once() -> None:
    one, waiting = feeder(), outbox(*range(1, TRIM_RECORDS_MAX + 1))
    for last in (BATCH_RECORDS_MAX, TRIM_RECORDS_MAX):
        assert trims(one, waiting, 0.001) == []
        send(one, waiting, 0.0)
        one.accepted(1, "n2", last, 0.001)
    assert [len(sequences) for _, sequences in trims(one, waiting, 0.001)] == [TRIM_RECORDS_MAX]


def test_the_outbox_is_not_scanned_until_a_trim_is_due() -> None:
    class Counted(deque[OutboxRecord]):
        walks = 0

        def __iter__(self) -> Iterator[OutboxRecord]:
            self.walks += 1
            return super().__iter__()

    one, records = feeder(), Counted(outbox(*range(1, 100))[1])
    send(one, {1: records}, 0.0)
    one.accepted(1, "n2", 50, 0.0)
    before = records.walks
    for turn in range(40):
        assert trims(one, {1: records}, turn * TRIM_INTERVAL_S / 50) == []
    assert records.walks == before
    assert [len(sequences) for _, sequences in trims(one, {1: records}, TRIM_INTERVAL_S)] == [50]
    assert records.walks == before + 1


def test_a_paused_feeder_has_no_timer_and_keeps_the_known_leader() -> None:
    one, waiting = feeder("n1"), outbox(3)
    send(one, waiting, 0.0)
    one.accepted(1, "n3", 3, 0.1)
    one.pause()
    assert one.next_event_at == float("inf")
    assert send(one, outbox(7), 5.0) == [("n3", [7])]


def test_an_idle_feeder_has_no_next_event() -> None:
    one, waiting = feeder(), outbox(3)
    send(one, waiting, 0.0)
    one.accepted(1, "n2", 3, 0.1)
    assert trims(one, waiting, 1.0) == [(1, [3])]
    assert send(one, waiting, 1.0) == []
    assert one.next_event_at == float("inf")


def test_records_dated_hours_ahead_wait_only_for_the_configured_delay() -> None:
    one = feeder()
    one.delay_ms = 300
    hours_ahead = outbox(1, 2, written_ms=1_700_000_000_000 + 4 * 3_600_000)
    wall_ms = 1_700_000_000_000
    assert send(one, hours_ahead, 5.0, newest_ms=wall_ms - 300) == []
    assert one.next_event_at == 5.3
    assert send(one, hours_ahead, 5.29, newest_ms=wall_ms - 10) == []
    later = outbox(1, 2, 3, written_ms=1_700_000_000_000 + 4 * 3_600_000)
    assert send(one, later, 5.31, newest_ms=wall_ms + 10) == [("n2", [1, 2])]
    one.accepted(1, "n2", 2, 5.32)
    # The delay of a later record starts when it reaches the head of the outbox.
    assert send(one, later, 5.4, newest_ms=wall_ms + 100) == []
    assert send(one, later, 5.71, newest_ms=wall_ms + 410) == [("n2", [3])]
