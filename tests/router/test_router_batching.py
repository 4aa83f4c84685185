"""When queued operations leave: few never wait, many leave together, nothing waits longer than answers take."""

from __future__ import annotations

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


def queued(batching: Batching, count: int) -> None:
    for _ in range(count):
        batching.queued(100)


def in_flight(count: int, took_s: float = 0.004) -> tuple[Batching, Stream]:
    """`count` operations under way on one of two streams, one answered after `took_s`."""
    batching = Batching()
    stream, _ = batching.new_stream(), batching.new_stream()
    queued(batching, count + 1)
    batching.dequeued(count + 1, 100 * (count + 1))
    batching.sent(stream, count + 1, 1.0)
    batching.completed(stream, 1, 1.0 + took_s)
    return batching, stream


def test_a_few_under_way_hold_nobody_up() -> None:
    batching, _ = in_flight(FEW_IN_FLIGHT)
    queued(batching, 1)
    assert batching.may_send


def test_operations_that_wait_for_the_disk_hold_nobody_up() -> None:
    batching, stream = in_flight(40)
    queued(batching, 1)
    batching.completed(stream, 1, 1.1, waiting_for_disk=38)
    assert batching.may_send
    batching.completed(stream, 9, 1.2, waiting_for_disk=10)
    assert (batching.in_flight, batching.may_send) == (20, False)
    batching.lost(stream)
    batching.sent(stream, 1, 1.3)
    batching.completed(stream, 1, 1.4)
    assert batching.in_flight == 0


def test_many_under_way_hold_back_what_comes_until_more_wait() -> None:
    batching, stream = in_flight(40)
    queued(batching, 20)
    assert not batching.may_send
    batching.completed(stream, 19, 1.1)
    assert not batching.may_send, "21 are under way, 20 wait"
    batching.completed(stream, 1, 1.1)
    assert batching.may_send


def test_a_full_frame_does_not_wait() -> None:
    batching, _ = in_flight(40)
    batching.queued(WAITING_BYTES_MAX)
    assert batching.may_send
    batching, _ = in_flight(4 * WAITING_MAX)
    queued(batching, WAITING_MAX - 1)
    assert not batching.may_send
    queued(batching, 1)
    assert batching.may_send


def test_a_broken_stream_holds_nobody_up() -> None:
    batching, stream = in_flight(40)
    queued(batching, 1)
    assert not batching.may_send
    batching.lost(stream)
    assert batching.may_send
    assert (batching.in_flight, stream.in_flight) == (0, 0)


def test_a_silent_stream_holds_nobody_up_until_it_speaks() -> None:
    batching, stream = in_flight(40)
    queued(batching, 1)
    batching.hold_expired(1.004 + SILENCE_S_MAX * 0.9)
    assert not batching.may_send, "not silent for long enough"
    batching.hold_expired(1.004 + SILENCE_S_MAX * 1.1)
    assert batching.may_send
    batching.sent(stream, 10, 1.1)
    assert batching.may_send, "what goes there is not waited for either"
    batching.completed(stream, 5, 1.2)
    assert (batching.in_flight, batching.may_send) == (45, False)
    batching.hold_expired(1.3)
    batching.lost(stream)
    assert (batching.in_flight, stream.is_silent) == (0, False), "a new stream begins anew"


def test_a_stream_that_owes_nothing_is_not_silent() -> None:
    batching, stream = in_flight(40)
    batching.completed(stream, 40, 1.01)
    batching.sent(stream, 40, 9.0)
    queued(batching, 1)
    batching.hold_expired(9.0 + SILENCE_S_MAX / 2)
    assert not batching.may_send, "it began to owe something just now"


def test_what_left_or_was_forgotten_waits_no_more() -> None:
    batching, _ = in_flight(40)
    queued(batching, 200)
    batching.dequeued(200, 20_000)
    assert (batching.waiting, batching.waiting_bytes) == (0, 0)
    queued(batching, 1)
    assert not batching.may_send


def test_the_hold_follows_the_time_that_answers_take_and_has_a_limit() -> None:
    quick, slow = Batching(), Batching()
    for batching, took_s in ((quick, 0.001), (slow, 3.0)):
        stream = batching.new_stream()
        for turn in range(50):
            batching.sent(stream, 2, turn * 10.0)
            batching.completed(stream, 1, turn * 10.0 + took_s / 2)
            batching.sent(stream, 1, turn * 10.0 + took_s / 2)
            batching.completed(stream, 1, turn * 10.0 + took_s)
            batching.completed(stream, 1, turn * 10.0 + took_s)
    assert quick.hold_s == pytest.approx(0.001, rel=0.01), "until as many were answered as had left"
    assert slow.hold_s == HOLD_S_MAX


def test_time_lost_with_a_broken_stream_is_no_time_of_answers() -> None:
    batching, stream = in_flight(1, took_s=0.002)
    batching.completed(stream, 1, 1.002)
    before_s = batching.hold_s
    batching.sent(stream, 2, 2.0)
    batching.lost(stream)
    batching.sent(stream, 1, 9.0)
    batching.completed(stream, 1, 9.0 + before_s)
    assert batching.hold_s == pytest.approx(before_s)


def test_held_operations_wake_all_writers_when_a_batch_leaves_and_at_the_latest_by_the_timer() -> None:
    async def scenario() -> None:
        woken: asyncio.Queue[str] = asyncio.Queue()
        batch_sender = BatchSender(SystemClock.monotonic)
        stream = batch_sender.add_stream(lambda: woken.put_nowait("n1"))
        batch_sender.add_stream(lambda: woken.put_nowait("n2"))
        batch_sender.sent(stream, 40)
        batch_sender.queued(100)
        assert woken.empty(), "held"
        batch_sender.completed(stream, 35)
        assert woken.empty(), "still held"
        batch_sender.completed(stream, 1)
        assert [woken.get_nowait(), woken.get_nowait()] == ["n1", "n2"], "few are under way"
        assert woken.empty()
        batch_sender.dequeued(1, 100)
        batch_sender.sent(stream, 40)
        batch_sender.queued(100)
        assert woken.empty(), "held"
        assert await asyncio.wait_for(woken.get(), WAIT_S) == "n1", "no answer came: the timer"
        batch_sender.close()

    asyncio.run(scenario())


def test_a_closed_sender_leaves_no_timer() -> None:
    async def scenario() -> int:
        woken: list[str] = []
        batch_sender = BatchSender(SystemClock.monotonic)
        stream = batch_sender.add_stream(lambda: woken.append("n1"))
        batch_sender.sent(stream, 40)
        batch_sender.queued(100)
        batch_sender.close()
        batch_sender.queued(100)
        await asyncio.sleep(3 * HOLD_S_MAX)
        return len(woken)

    assert asyncio.run(scenario()) == 0


def test_eventual_reads_wait_only_beside_other_operations() -> None:
    batching = Batching()
    for _ in range(40):
        batching.queued(100, is_eventual_read=True)
    batching.dequeued(39, 3900)
    batching.sent(batching.new_stream(), 39, 1.0)
    assert batching.may_send
    batching.queued(100)
    batching.queued(100, is_eventual_read=True)
    assert not batching.may_send


def test_only_writes_among_themselves_are_gathered_and_only_where_cores_are_shared() -> None:
    apart, shared = Batching(), Batching(shares_cores=True)
    for batching in (apart, shared):
        batching.queued(100, is_write=True)
    assert shared.is_gathering
    assert not apart.is_gathering
    shared.queued(100)
    shared.queued(100, is_write=True)
    assert not shared.is_gathering, "a read waits"
    shared.dequeued(3, 300)
    stream = shared.new_stream()
    shared.sent(stream, 3, 1.0)
    shared.queued(100, is_write=True)
    assert not shared.is_gathering, "a read is under way"
    shared.completed(stream, 3, 1.001)
    assert shared.is_gathering


def test_large_writes_are_not_gathered() -> None:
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
def test_gathered_writes_leave_when_turns_bring_no_more(writes_by_turn: list[int], batches: list[int]) -> None:
    async def scenario() -> list[int]:
        sent: list[int] = []
        waiting = 0

        def leave() -> None:
            nonlocal waiting
            sent.append(waiting)
            batch_sender.dequeued(waiting, 100 * waiting)
            waiting = 0

        batch_sender = BatchSender(SystemClock.monotonic, shares_cores=True)
        batch_sender.add_stream(leave)
        for writes in (*writes_by_turn, *[0] * QUIET_TURNS):
            for _ in range(writes):
                waiting += 1
                batch_sender.queued(100, is_write=True)
            await asyncio.sleep(0)
        return sent

    assert asyncio.run(scenario()) == batches
