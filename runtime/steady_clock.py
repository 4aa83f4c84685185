"""A wall clock for decisions that delete data by age.

A clock that is briefly ahead must not delete data permanently, so a jump is accepted only after it has persisted.
"""

from __future__ import annotations

from typing import Final

from runtime.clock import Clock

# A smaller change between two readings is drift or a time server's correction, not a jump.
_JUMP_MS: Final = 10_000
CONFIRM_JUMP_S: Final = 600.0
# Elapsed time adds up in steps of at least this length, so that rounding to milliseconds does not slow it down.
STEP_S: Final = 0.1


class SteadyClock:
    """A wall clock that delays forward jumps. The wall time at construction is trusted."""

    def __init__(self, clock: Clock, confirm_jump_s: float = CONFIRM_JUMP_S) -> None:
        self._clock = clock
        self._confirm_jump_s = confirm_jump_s
        self._offset_ms = clock.wall_ms()
        # When the unconfirmed jump was first seen, and the lowest offset since then.
        self._jumped_s: float | None = None
        self._lowest_offset_ms = 0
        # The elapsed time and both clocks at the start of the current step.
        self._elapsed_s, self._step_s, self._step_ms = 0.0, clock.monotonic(), self._offset_ms

    def elapsed_s(self) -> float:
        """Return the time since construction. Each step counts by the clock that advanced less, wall or monotonic."""
        now_s, wall_ms = self._clock.monotonic(), self._clock.wall_ms()
        step_s, wall_step_s = now_s - self._step_s, (wall_ms - self._step_ms) / 1000
        # A wall clock that went back says nothing about the length of the step.
        elapsed_s = self._elapsed_s + (wall_step_s if 0 <= wall_step_s < step_s else step_s)
        if step_s >= STEP_S:
            self._elapsed_s, self._step_s, self._step_ms = elapsed_s, now_s, wall_ms
        return elapsed_s

    def wall_ms(self) -> int:
        """Return the wall time, but ignore a forward jump of the clock until it has lasted for `confirm_jump_s`."""
        wall_ms, now_s = self._clock.wall_ms(), self.elapsed_s()
        offset_ms = wall_ms - int(now_s * 1000)
        self._lowest_offset_ms = min(self._lowest_offset_ms, offset_ms)
        is_jump = abs(offset_ms - self._offset_ms) > _JUMP_MS
        if is_jump and self._jumped_s is not None and now_s - self._jumped_s >= self._confirm_jump_s:
            # Only this much of the jump has lasted. A further jump needs its own confirmation.
            self._offset_ms, self._jumped_s = self._lowest_offset_ms, None
        if abs(offset_ms - self._offset_ms) <= _JUMP_MS:
            self._offset_ms, self._jumped_s = offset_ms, None
        elif self._jumped_s is None:
            self._jumped_s, self._lowest_offset_ms = now_s, offset_ms
        return min(wall_ms, int(now_s * 1000) + self._offset_ms)
