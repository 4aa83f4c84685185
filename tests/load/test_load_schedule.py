"""When the closed and open loops send operations, in virtual time."""

from itertools import pairwise
from random import Random

import pytest

from load.schedule import ClosedLoop, OpenLoop
from runtime.clock import ManualClock

pytestmark = pytest.mark.unit


def test_closed_loop_schedule_sends_without_delay_between_start_and_stop() -> None:
    loop = ClosedLoop(begins_s=10.0, ends_s=20.0)
    assert loop.take(9.9) is None
    assert not loop.is_over(9.9)
    assert [loop.take(at_s) for at_s in (10.0, 10.0, 19.9)] == [10.0, 10.0, 19.9]
    loop.stop(15.0)
    assert loop.take(15.0) is None
    assert loop.is_over(15.0)


def test_open_loop_arrivals_are_a_poisson_process_at_the_rate() -> None:
    loop = OpenLoop(begins_s=0.0, ends_s=1000.0, rate=20.0, random=Random(1))
    moments = []
    while (due_s := loop.take(1000.0)) is not None:
        moments.append(due_s)
    assert loop.is_over(0.0)
    assert len(moments) == pytest.approx(20_000, rel=0.03)
    gaps = [later - earlier for earlier, later in pairwise(moments)]
    # Exponential gaps: 1 - 1/e of them are shorter than their mean.
    assert sum(gap < 0.05 for gap in gaps) / len(gaps) == pytest.approx(0.632, abs=0.015)


def test_open_loop_latencies_include_server_stalls_without_coordinated_omission() -> None:
    """The server responds in 1 ms, but stalls for 2 s. Coordinated omission would show only one slow operation."""
    clock = ManualClock(0.0)
    loop = OpenLoop(begins_s=0.0, ends_s=10.0, rate=100.0, random=Random(2))
    latencies = []
    while not loop.is_over(clock.monotonic()):
        due_s = loop.take(clock.monotonic())
        if due_s is None:
            clock.advance(max(loop.next_s() - clock.monotonic(), 0.0))
            continue
        stalled = 4.0 <= clock.monotonic() < 6.0
        clock.advance(6.0 - clock.monotonic() if stalled else 0.001)
        latencies.append(clock.monotonic() - due_s)
    slow = [latency for latency in latencies if latency > 0.1]
    # About 200 operations were due during the stall, and the next ones queue behind them.
    assert 170 < len(slow) < 240
    assert max(slow) == pytest.approx(2.0, abs=0.05)


def test_open_loop_load_counts_overdue_operations_as_dropped_when_it_stops() -> None:
    loop, twin = (OpenLoop(begins_s=0.0, ends_s=10.0, rate=50.0, random=Random(3)) for _ in range(2))
    taken = sum(loop.take(4.0) is not None for _ in range(100))
    loop.stop(8.0)
    due = 0
    while (due_s := twin.take(10.0)) is not None:
        due += due_s < 8.0
    assert loop.drop() == due - taken > 0
    assert loop.is_over(0.0)
    assert loop.drop() == 0
