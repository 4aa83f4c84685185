"""When queued operations are sent: immediately if few are in flight, otherwise in batches with a bounded delay."""

import asyncio

import pytest

from router.routing.batch_sender import QUIET_TURNS, BatchSender
from router.routing.batching import (
    FEW_IN_FLIGHT,
    GATHERED_MAX,
    HOLD_S_MAX,
    SILENCE_S_MAX,
    WAITING_BYTES_MAX,
    WAITING_MAX,
    Batching,
    Stream,
)
from runtime.clock import SystemClock

pytestmark = pytest.mark.unit

WAIT_S = 5


def enqueue(batching: Batching, count: int) -> None:
    for _ in range(count):
        batching.queued(size=100)


def in_flight(count: int, took_s: float = 0.004) -> tuple[Batching, Stream]:
    """`count` operations in flight on one of two streams, after another one completed in `took_s`."""
    batching = Batching()
    stream, _ = batching.new_stream(), batching.new_stream()
    enqueue(batching, count + 1)
    batching.dequeued(count + 1, 100 * (count + 1))
    batching.sent(stream, count=count + 1, now_s=1.0)
    batching.completed(stream, count=1, now_s=1.0 + took_s)
    return batching, stream


def test_operation_is_sent_immediately_when_few_are_in_flight() -> None:
    batching, _ = in_flight(FEW_IN_FLIGHT)
    enqueue(batching, 1)
    assert batching.may_send


def test_operations_waiting_for_disk_do_not_count_as_in_flight() -> None:
    batching, stream = in_flight(40)
    enqueue(batching, 1)
    batching.completed(stream, count=1, now_s=1.1, waiting_for_disk=38)
    assert batching.may_send
    batching.completed(stream, count=9, now_s=1.2, waiting_for_disk=10)
    assert (batching.in_flight, batching.may_send) == (20, False)
    batching.lost(stream)
    batching.sent(stream, count=1, now_s=1.3)
    batching.completed(stream, count=1, now_s=1.4)
    assert batching.in_flight == 0


def test_batch_is_sent_when_the_queue_length_reaches_the_in_flight_count() -> None:
    batching, stream = in_flight(40)
    enqueue(batching, 20)
    assert not batching.may_send
    batching.completed(stream, count=19, now_s=1.1)
    assert not batching.may_send, "21 are in flight, 20 are queued"
    batching.completed(stream, count=1, now_s=1.1)
    assert batching.may_send


def test_batch_is_sent_immediately_at_its_size_or_count_limit() -> None:
    batching, _ = in_flight(40)
    batching.queued(WAITING_BYTES_MAX)
    assert batching.may_send
    batching, _ = in_flight(4 * WAITING_MAX)
    enqueue(batching, WAITING_MAX - 1)
    assert not batching.may_send
    enqueue(batching, 1)
    assert batching.may_send


def test_operations_on_a_broken_connection_do_not_count_as_in_flight() -> None:
    batching, stream = in_flight(40)
    enqueue(batching, 1)
    assert not batching.may_send
    batching.lost(stream)
    assert batching.may_send
    assert (batching.in_flight, stream.in_flight) == (0, 0)


def test_operations_on_an_unresponsive_connection_do_not_count_as_in_flight() -> None:
    batching, stream = in_flight(40)
    enqueue(batching, 1)
    batching.hold_expired(1.004 + SILENCE_S_MAX * 0.9)
    assert not batching.may_send, "not silent for long enough"
    batching.hold_expired(1.004 + SILENCE_S_MAX * 1.1)
    assert batching.may_send
    batching.sent(stream, count=10, now_s=1.1)
    assert batching.may_send, "new operations on a silent stream do not count either"
    batching.completed(stream, count=5, now_s=1.2)
    assert (batching.in_flight, batching.may_send) == (45, False)
    batching.hold_expired(1.3)
    batching.lost(stream)
    assert (batching.in_flight, stream.is_silent) == (0, False), "a new stream is not silent"


def test_previously_idle_connection_is_not_treated_as_unresponsive() -> None:
    batching, stream = in_flight(40)
    batching.completed(stream, count=40, now_s=1.01)
    batching.sent(stream, count=40, now_s=9.0)
    enqueue(batching, 1)
    batching.hold_expired(9.0 + SILENCE_S_MAX / 2)
    assert not batching.may_send, "the stream became busy only just now"


def test_queue_size_excludes_operations_that_were_already_sent() -> None:
    batching, _ = in_flight(40)
    enqueue(batching, 200)
    batching.dequeued(count=200, size=20_000)
    assert (batching.waiting, batching.waiting_bytes) == (0, 0)
    enqueue(batching, 1)
    assert not batching.may_send


def test_batching_delay_tracks_the_round_trip_time_up_to_a_maximum() -> None:
    quick, slow = Batching(), Batching()
    for batching, took_s in ((quick, 0.001), (slow, 3.0)):
        stream = batching.new_stream()
        for turn in range(50):
            batching.sent(stream, count=2, now_s=turn * 10.0)
            batching.completed(stream, count=1, now_s=turn * 10.0 + took_s / 2)
            batching.sent(stream, count=1, now_s=turn * 10.0 + took_s / 2)
            batching.completed(stream, count=1, now_s=turn * 10.0 + took_s)
            batching.completed(stream, count=1, now_s=turn * 10.0 + took_s)
    assert quick.hold_s == pytest.approx(0.001, rel=0.01), "the time until as many completed as were sent"
    assert slow.hold_s == HOLD_S_MAX


def test_broken_connection_does_not_increase_the_batching_delay() -> None:
    batching, stream = in_flight(1, took_s=0.002)
    batching.completed(stream, count=1, now_s=1.002)
    before_s = batching.hold_s
    batching.sent(stream, count=2, now_s=2.0)
    batching.lost(stream)
    batching.sent(stream, count=1, now_s=9.0)
    batching.completed(stream, count=1, now_s=9.0 + before_s)
    assert batching.hold_s == pytest.approx(before_s)


def test_queued_operations_are_sent_when_a_batch_is_ready_or_a_timer_expires() -> None:
    async def scenario() -> None:
        woken: asyncio.Queue[str] = asyncio.Queue()
        batch_sender = BatchSender(SystemClock.monotonic)
        stream = batch_sender.add_stream(lambda: woken.put_nowait("n1"))
        batch_sender.add_stream(lambda: woken.put_nowait("n2"))
        batch_sender.sent(stream, 40)
        batch_sender.queued(size=100)
        assert woken.empty(), "held"
        batch_sender.completed(stream, 35)
        assert woken.empty(), "still held"
        batch_sender.completed(stream, 1)
        assert [woken.get_nowait(), woken.get_nowait()] == ["n1", "n2"], "few are in flight"
        assert woken.empty()
        batch_sender.dequeued(count=1, size=100)
        batch_sender.sent(stream, 40)
        batch_sender.queued(size=100)
        assert woken.empty(), "held"
        assert await asyncio.wait_for(woken.get(), WAIT_S) == "n1", "the timer fires if no response arrives"
        batch_sender.close()

    asyncio.run(scenario())


def test_closing_the_batch_sender_cancels_its_timer() -> None:
    async def scenario() -> int:
        woken: list[str] = []
        batch_sender = BatchSender(SystemClock.monotonic)
        stream = batch_sender.add_stream(lambda: woken.append("n1"))
        batch_sender.sent(stream, 40)
        batch_sender.queued(size=100)
        batch_sender.close()
        batch_sender.queued(size=100)
        await asyncio.sleep(3 * HOLD_S_MAX)
        return len(woken)

    assert asyncio.run(scenario()) == 0


def test_eventually_consistent_reads_skip_batching_if_nothing_else_is_queued() -> None:
    batching = Batching()
    for _ in range(40):
        batching.queued(size=100, is_eventual_read=True)
    batching.dequeued(count=39, size=3900)
    batching.sent(batching.new_stream(), count=39, now_s=1.0)
    assert batching.may_send
    batching.queued(size=100)
    batching.queued(size=100, is_eventual_read=True)
    assert not batching.may_send


def test_writes_are_held_for_batching_when_processes_share_cpu_cores() -> None:
    separate, shared = Batching(), Batching(shares_cores=True)
    for batching in (separate, shared):
        batching.queued(size=100, is_write=True)
    assert shared.is_gathering
    assert not separate.is_gathering
    shared.queued(size=100)
    shared.queued(size=100, is_write=True)
    assert not shared.is_gathering, "a read is queued"
    shared.dequeued(count=3, size=300)
    stream = shared.new_stream()
    shared.sent(stream, count=3, now_s=1.0)
    shared.queued(size=100, is_write=True)
    assert not shared.is_gathering, "a read is in flight"
    shared.completed(stream, count=3, now_s=1.001)
    assert shared.is_gathering


def test_large_write_does_not_wait_for_more_writes() -> None:
    batching = Batching(shares_cores=True)
    batching.queued(WAITING_BYTES_MAX, is_write=True)
    assert not batching.is_gathering


@pytest.mark.parametrize(
    ("writes_by_turn", "batches"),
    [
        ([1], [1]),
        ([16, 16, 0, 5], [37]),
        ([16, *[0] * QUIET_TURNS, 5], [16, 5]),
        ([1] * (GATHERED_MAX + 2), [GATHERED_MAX, 2]),
    ],
)
def test_write_batch_is_sent_once_new_writes_stop_arriving(writes_by_turn: list[int], batches: list[int]) -> None:
    async def scenario() -> list[int]:
        sent: list[int] = []
        waiting = 0

        def send() -> None:
            nonlocal waiting
            sent.append(waiting)
            batch_sender.dequeued(waiting, 100 * waiting)
            waiting = 0

        batch_sender = BatchSender(SystemClock.monotonic, shares_cores=True)
        batch_sender.add_stream(send)
        for writes in (*writes_by_turn, *[0] * QUIET_TURNS):
            for _ in range(writes):
                waiting += 1
                batch_sender.queued(size=100, is_write=True)
            await asyncio.sleep(0)
        return sent

    assert asyncio.run(scenario()) == batches
