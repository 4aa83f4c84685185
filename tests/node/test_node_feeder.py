"""The index feeder: which outbox records a leader sends, to which node and when, and when it trims them."""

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


def new_feeder(leader: str | None = "n2") -> Feeder:
    return Feeder(lambda _target: REPLICAS, lambda _target: leader)


def send(feeder: Feeder, waiting: Outbox, now: float, newest_ms: int | None = None) -> list[tuple[str, list[int]]]:
    """Send the batches that are due at `now`, and return the node and the sequence numbers of each."""
    batches = feeder.due(waiting, now, newest_ms)
    for batch in batches:
        feeder.sent(batch.target, batch.node, batch.sequences[-1], now)
    return [(batch.node, batch.sequences) for batch in batches]


def test_gsi_updates_are_sent_oldest_first_to_the_leader_of_the_target_partition() -> None:
    assert send(new_feeder(), outbox(3, 5, 9), 0.0) == [("n2", [3, 5, 9])]


def test_index_updates_go_to_the_first_replica_when_the_leader_is_unknown() -> None:
    assert send(new_feeder(leader=None), outbox(3), 0.0) == [("n1", [3])]


def test_index_updates_are_sent_one_bounded_batch_at_a_time() -> None:
    feeder, waiting = new_feeder(), outbox(*range(1, BATCH_RECORDS_MAX + 11))
    assert send(feeder, waiting, now=0.0) == [("n2", list(range(1, BATCH_RECORDS_MAX + 1)))]
    assert send(feeder, waiting, now=0.1) == []
    feeder.accepted(1, "n2", position=BATCH_RECORDS_MAX, now=0.2)
    assert send(feeder, waiting, now=0.2) == [("n2", list(range(BATCH_RECORDS_MAX + 1, BATCH_RECORDS_MAX + 11)))]


def test_gsi_updates_are_pipelined_behind_a_small_unacknowledged_batch() -> None:
    feeder, waiting = new_feeder(), outbox(3)
    send(feeder, waiting, now=0.0)
    assert send(feeder, waiting, now=0.001) == []
    waiting[1].append(OutboxRecord(5, 1000))
    assert send(feeder, waiting, now=0.002) == [("n2", [3, 5])]
    feeder.accepted(1, "n2", position=3, now=0.003)
    assert send(feeder, waiting, now=0.003) == [], "the second batch is still in flight"
    waiting[1].append(OutboxRecord(7, 1000))
    assert send(feeder, waiting, now=0.004) == [("n2", [5, 7])]
    feeder.accepted(1, "n2", position=5, now=0.005)
    feeder.accepted(1, "n2", position=7, now=0.006)
    waiting[1].append(OutboxRecord(9, 1000))
    assert send(feeder, waiting, now=0.007) == [("n2", [9])]


def test_next_batch_of_gsi_updates_waits_until_the_previous_is_acknowledged() -> None:
    # Resending the first record in every turn would fill the target's log with uncommitted copies.
    feeder, waiting = new_feeder(), outbox(3, 5)
    (batch,) = feeder.due(waiting, now=0.0, newest_ms=None)
    feeder.sent(batch.target, batch.node, last=3, now=0.0)
    assert send(feeder, waiting, now=0.001) == []
    waiting[1].append(OutboxRecord(7, 1000))
    assert send(feeder, waiting, now=0.002) == []
    feeder.accepted(1, "n2", position=3, now=0.003)
    assert send(feeder, waiting, now=0.003) == [("n2", [5, 7])]


def test_sending_more_index_updates_does_not_extend_the_response_timeout() -> None:
    feeder, waiting = new_feeder(), outbox(3)
    send(feeder, waiting, now=0.0)
    waiting[1].append(OutboxRecord(5, 1000))
    assert send(feeder, waiting, now=0.9 * RESPONSE_TIMEOUT_S) == [("n2", [3, 5])]
    assert send(feeder, waiting, now=RESPONSE_TIMEOUT_S) == [("n3", [3, 5])]


@pytest.mark.parametrize(
    ("count", "size"), [(PIPELINED_RECORDS_MAX, 10), (1, PIPELINED_BYTES_MAX)], ids=["many", "large"]
)
def test_new_gsi_updates_wait_until_a_large_in_flight_batch_is_acknowledged(count: int, size: int) -> None:
    feeder = new_feeder()
    waiting = {1: deque([OutboxRecord(sequence, 1000, size) for sequence in range(1, count + 1)])}
    send(feeder, waiting, now=0.0)
    waiting[1].append(OutboxRecord(count + 1, 1000, size))
    assert send(feeder, waiting, now=0.001) == []
    feeder.accepted(1, "n2", position=count, now=0.002)
    assert send(feeder, waiting, now=0.002) == [("n2", [count + 1])]


def test_unacknowledged_part_of_a_gsi_update_batch_is_resent() -> None:
    feeder, waiting = new_feeder(), outbox(3, 5, 9)
    send(feeder, waiting, now=0.0)
    feeder.accepted(1, "n2", position=3, now=0.1)
    assert send(feeder, waiting, now=0.1) == [("n2", [5, 9])]


def test_slow_gsi_partition_does_not_delay_updates_to_other_gsi_partitions() -> None:
    feeder = new_feeder()
    waiting = {**outbox(3, target=1), **outbox(4, target=2)}
    assert send(feeder, waiting, now=0.0) == [("n2", [3]), ("n2", [4])]
    feeder.accepted(2, "n2", position=4, now=0.1)
    waiting[2].append(OutboxRecord(7, 1000))
    assert send(feeder, waiting, now=0.1) == [("n2", [7])]


def test_index_updates_are_resent_to_the_next_replica_after_a_timeout() -> None:
    feeder, waiting = new_feeder(), outbox(3)
    send(feeder, waiting, now=0.0)
    assert feeder.next_event_at == RESPONSE_TIMEOUT_S
    assert send(feeder, waiting, now=RESPONSE_TIMEOUT_S) == [("n3", [3])]
    assert send(feeder, waiting, now=2 * RESPONSE_TIMEOUT_S) == [("n1", [3])]


def test_gsi_updates_go_to_the_replica_that_accepted_the_previous_batch() -> None:
    feeder, waiting = new_feeder(), outbox(3)
    send(feeder, waiting, now=0.0)
    feeder.accepted(1, "n3", position=3, now=0.1)
    waiting[1].append(OutboxRecord(4, 1000))
    assert send(feeder, waiting, now=0.2) == [("n3", [4])]


@pytest.mark.parametrize(
    ("hint", "next_node"),
    [
        pytest.param("n1", "n1", id="the named leader"),
        pytest.param("", "n3", id="the next replica when none is named"),
        pytest.param("n9", "n3", id="the next replica when an unknown node is named"),
        pytest.param("n2", "n2", id="the same node when it names itself"),
    ],
)
def test_rejected_batch_of_gsi_updates_is_retried_after_a_pause(hint: str, next_node: str) -> None:
    feeder, waiting = new_feeder(), outbox(3)
    send(feeder, waiting, now=0.0)
    feeder.refused(1, "n2", leader=hint, now=0.1)
    assert send(feeder, waiting, now=0.1 + REFUSED_WAIT_MIN_S / 2) == []
    assert feeder.next_event_at == 0.1 + REFUSED_WAIT_MIN_S
    assert send(feeder, waiting, now=0.1 + REFUSED_WAIT_MIN_S) == [(next_node, [3])]


def test_rejected_gsi_updates_are_retried_with_exponential_backoff() -> None:
    feeder, waiting = new_feeder(), outbox(3)
    now, waits = 0.0, []
    for _ in range(7):
        ((node, _sequences),) = send(feeder, waiting, now)
        feeder.refused(1, node, leader="", now=now)
        assert send(feeder, waiting, now) == []
        waits.append(round(feeder.next_event_at - now, 6))
        now = feeder.next_event_at
    assert waits == [0.02, 0.04, 0.08, 0.16, REFUSED_WAIT_MAX_S, REFUSED_WAIT_MAX_S, REFUSED_WAIT_MAX_S]


def test_late_rejection_does_not_cause_gsi_updates_to_be_sent_again() -> None:
    feeder, waiting = new_feeder(), outbox(3)
    send(feeder, waiting, now=0.0)
    send(feeder, waiting, now=RESPONSE_TIMEOUT_S)
    feeder.refused(1, "n2", leader="", now=RESPONSE_TIMEOUT_S + 0.1)
    assert send(feeder, waiting, now=RESPONSE_TIMEOUT_S + 0.2) == []


def test_delayed_gsi_update_also_holds_back_later_updates() -> None:
    feeder = new_feeder()
    waiting = {1: deque([OutboxRecord(1, 1000), OutboxRecord(2, 1300), OutboxRecord(3, 1100)])}
    assert send(feeder, waiting, now=5.0, newest_ms=900) == []
    assert feeder.next_event_at == pytest.approx(5.1)
    assert send(feeder, waiting, now=5.1, newest_ms=1000) == [("n2", [1])]


def test_gsi_updates_held_back_by_a_long_delay_are_polled_periodically() -> None:
    feeder = new_feeder()
    assert send(feeder, outbox(1, written_ms=1_000_000), 5.0, newest_ms=0) == []
    assert feeder.next_event_at == 5.0 + DELAY_POLL_S_MAX


# ---------------------------------------------------------------------------------------------- trimming
def trims(feeder: Feeder, waiting: Outbox, now: float) -> list[tuple[int, list[int]]]:
    return [(trim.target, list(trim.sequences)) for trim in feeder.take_trims(waiting, now)]


def test_acknowledged_gsi_updates_are_removed_from_the_queue_after_the_trim_interval() -> None:
    feeder, waiting = new_feeder(), outbox(3, 5, 9)
    send(feeder, waiting, now=0.0)
    assert trims(feeder, waiting, now=10.0) == []
    feeder.accepted(1, "n2", position=5, now=10.0)
    assert trims(feeder, waiting, now=10.0) == []
    assert send(feeder, waiting, now=10.0) == [("n2", [9])]
    assert feeder.next_event_at == 10.0 + TRIM_INTERVAL_S
    assert trims(feeder, waiting, now=10.0 + TRIM_INTERVAL_S) == [(1, [3, 5])]
    assert trims(feeder, waiting, now=20.0) == []
    feeder.accepted(1, "n2", position=9, now=20.0)
    assert trims(feeder, waiting, now=21.0) == [(1, [9])]


def test_delivered_gsi_updates_are_purged_as_soon_as_many_accumulate() -> None:
    feeder, waiting = new_feeder(), outbox(*range(1, TRIM_RECORDS_MAX + 1))
    for last in (BATCH_RECORDS_MAX, TRIM_RECORDS_MAX):
        assert trims(feeder, waiting, now=0.001) == []
        send(feeder, waiting, now=0.0)
        feeder.accepted(1, "n2", position=last, now=0.001)
    assert [len(sequences) for _, sequences in trims(feeder, waiting, now=0.001)] == [TRIM_RECORDS_MAX]


def test_gsi_update_queue_is_scanned_for_cleanup_only_once_per_interval() -> None:
    class CountingDeque(deque[OutboxRecord]):
        iterations = 0

        def __iter__(self) -> Iterator[OutboxRecord]:
            self.iterations += 1
            return super().__iter__()

    feeder, records = new_feeder(), CountingDeque(outbox(*range(1, 100))[1])
    send(feeder, {1: records}, 0.0)
    feeder.accepted(1, "n2", position=50, now=0.0)
    before = records.iterations
    for turn in range(40):
        assert trims(feeder, {1: records}, turn * TRIM_INTERVAL_S / 50) == []
    assert records.iterations == before
    assert [len(sequences) for _, sequences in trims(feeder, {1: records}, TRIM_INTERVAL_S)] == [50]
    assert records.iterations == before + 1


def test_index_updates_go_to_the_last_known_leader_after_a_pause() -> None:
    feeder, waiting = new_feeder(leader="n1"), outbox(3)
    send(feeder, waiting, now=0.0)
    feeder.accepted(1, "n3", position=3, now=0.1)
    feeder.pause()
    assert feeder.next_event_at == float("inf")
    assert send(feeder, outbox(7), 5.0) == [("n3", [7])]


def test_no_timer_is_scheduled_once_all_gsi_updates_are_delivered() -> None:
    feeder, waiting = new_feeder(), outbox(3)
    send(feeder, waiting, now=0.0)
    feeder.accepted(1, "n2", position=3, now=0.1)
    assert trims(feeder, waiting, now=1.0) == [(1, [3])]
    assert send(feeder, waiting, now=1.0) == []
    assert feeder.next_event_at == float("inf")


def test_future_timestamp_does_not_add_to_the_gsi_propagation_delay() -> None:
    feeder = new_feeder()
    feeder.delay_ms = 300
    hours_ahead = outbox(1, 2, written_ms=1_700_000_000_000 + 4 * 3_600_000)
    wall_ms = 1_700_000_000_000
    assert send(feeder, hours_ahead, now=5.0, newest_ms=wall_ms - 300) == []
    assert feeder.next_event_at == 5.3
    assert send(feeder, hours_ahead, now=5.29, newest_ms=wall_ms - 10) == []
    later = outbox(1, 2, 3, written_ms=1_700_000_000_000 + 4 * 3_600_000)
    assert send(feeder, later, now=5.31, newest_ms=wall_ms + 10) == [("n2", [1, 2])]
    feeder.accepted(1, "n2", position=2, now=5.32)
    # The delay of a later record starts when it reaches the head of the outbox.
    assert send(feeder, later, now=5.4, newest_ms=wall_ms + 100) == []
    assert send(feeder, later, now=5.71, newest_ms=wall_ms + 410) == [("n2", [3])]
