"""The clock for deleting by age."""

import pytest

from runtime.clock import ManualClock, SkewedClock
from runtime.steady_clock import CONFIRM_JUMP_S, SteadyClock

pytestmark = pytest.mark.unit

HOUR_MS = 3_600_000


def test_a_jump_ahead_is_believed_only_after_it_has_lasted() -> None:
    true = ManualClock()
    steady = SteadyClock(wrong := SkewedClock(true))
    for offset_ms, believed_ms in ((HOUR_MS, 0), (0, 0), (HOUR_MS, 0), (HOUR_MS, 0), (HOUR_MS, HOUR_MS)):
        wrong.skew(offset_ms=offset_ms, rate=1.0)
        assert steady.wall_ms() - true.wall_ms() == believed_ms
        true.advance(CONFIRM_JUMP_S * 0.6)


def test_a_jump_back_and_drift_are_followed_at_once() -> None:
    true = ManualClock()
    steady = SteadyClock(wrong := SkewedClock(true))
    for offset_ms in (-HOUR_MS, 0, 4000, 8000, 12_000):
        wrong.skew(offset_ms=offset_ms, rate=1.0)
        assert steady.wall_ms() == wrong.wall_ms()


def test_a_fast_monotonic_clock_does_not_advance_the_time_while_a_jump_is_distrusted():
    true = ManualClock()
    steady = SteadyClock(wrong := SkewedClock(true))
    wrong.skew(offset_ms=HOUR_MS, rate=1.5)
    for _ in range(10):
        true.advance(0.1)
        assert steady.wall_ms() == pytest.approx(true.wall_ms(), abs=100)
        true.advance(CONFIRM_JUMP_S / 10)


def test_no_time_is_lost_to_frequent_readings_or_to_a_jump_back():
    true = ManualClock()
    steady = SteadyClock(wrong := SkewedClock(true))
    for _ in range(5000):
        true.advance(0.0002)
        steady.read()
    true.advance(60)
    wrong.skew(offset_ms=-HOUR_MS, rate=1.0)
    assert steady.read().elapsed_s == pytest.approx(61, abs=0.01)


@pytest.mark.parametrize("earlier_ms", [(20_000, 20_000), (-20_000, 0), (20_000, 0), (-HOUR_MS, -HOUR_MS)], ids=str)
def test_an_earlier_jump_does_not_shorten_the_wait_for_a_later_one(earlier_ms):
    for minutes in range(15):
        true = ManualClock()
        steady = SteadyClock(wrong := SkewedClock(true))
        errors_ms = []
        for offset_ms in [earlier_ms[0]] + [earlier_ms[1]] * minutes + [HOUR_MS] * 21:
            true.advance(60)
            wrong.skew(offset_ms=offset_ms, rate=1.0)
            errors_ms.append(steady.wall_ms() - true.wall_ms())
        assert max(errors_ms[:-11]) <= 20_000
        assert errors_ms[-1] == HOUR_MS


@pytest.mark.parametrize("jump_ms", [0, HOUR_MS])
@pytest.mark.parametrize("slept_s", [30, 8 * 3600])
def test_a_sleep_counts_at_once_but_a_jump_during_it_does_not(slept_s, jump_ms):
    true = ManualClock()
    steady = SteadyClock(wrong := SkewedClock(true))
    true.slept_s += slept_s
    wrong.skew(offset_ms=jump_ms, rate=1.0)
    assert steady.wall_ms() == true.wall_ms()


def test_a_sleep_does_not_confirm_an_earlier_jump():
    true = ManualClock()
    steady = SteadyClock(wrong := SkewedClock(true))
    wrong.skew(offset_ms=HOUR_MS, rate=1.0)
    assert steady.wall_ms() == true.wall_ms()
    true.slept_s += 2 * CONFIRM_JUMP_S
    assert steady.wall_ms() == true.wall_ms()
    true.advance(CONFIRM_JUMP_S)
    assert steady.wall_ms() == wrong.wall_ms()
