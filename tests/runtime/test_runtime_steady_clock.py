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
