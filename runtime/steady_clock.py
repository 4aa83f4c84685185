"""A wall clock for decisions that delete data by age.

A clock that is briefly ahead must not delete data permanently, so a jump is accepted only after it has persisted. A
sleep of the machine is not a jump, because the continuous clock advances with the wall clock.
"""

from typing import Final, NamedTuple

from runtime.clock import Clock

# A smaller change between two readings is drift or a time server's correction, not a jump.
_JUMP_MS: Final = 10_000
CONFIRM_JUMP_S: Final = 600.0
# Elapsed time adds up in steps of at least this length, so that rounding to milliseconds does not slow it down.
STEP_S: Final = 0.1


class SteadyTime(NamedTuple):
    wall_ms: int
    # The time since the clock was constructed, with and without the time for which the machine has slept.
    elapsed_s: float
    awake_s: float


class _Step(NamedTuple):
    """Two clocks and the elapsed time at the start of a step. Each step counts by the clock that advanced less."""

    now_s: float
    wall_ms: int
    elapsed_s: float = 0.0

    def advance(self, now_s: float, wall_ms: int) -> tuple[float, _Step]:
        """Return the elapsed time, and the step that is now current."""
        step_s, wall_step_s = now_s - self.now_s, (wall_ms - self.wall_ms) / 1000
        # A wall clock that went back says nothing about the length of the step.
        elapsed_s = self.elapsed_s + (wall_step_s if 0 <= wall_step_s < step_s else step_s)
        return elapsed_s, _Step(now_s, wall_ms, elapsed_s) if step_s >= STEP_S else self


class SteadyClock:
    """A wall clock that delays forward jumps. The wall time at construction is trusted."""

    def __init__(self, clock: Clock, confirm_jump_s: float = CONFIRM_JUMP_S) -> None:
        self._clock = clock
        self._confirm_jump_s = confirm_jump_s
        # An offset is the wall time minus the elapsed time. It changes only if the wall clock drifts or jumps.
        self._trusted_offset_ms = wall_ms = clock.wall_ms()
        self._step, self._awake_step = _Step(clock.continuous(), wall_ms), _Step(clock.monotonic(), wall_ms)
        # When the unconfirmed jump was first seen, and the lowest offset since then.
        self._jumped_s: float | None = None
        self._lowest_offset_ms = 0

    def wall_ms(self) -> int:
        """Return the wall time, but ignore a forward jump of the clock until it has lasted for `confirm_jump_s`."""
        return self.read().wall_ms

    def read(self) -> SteadyTime:
        wall_ms = self._clock.wall_ms()
        elapsed_s, self._step = self._step.advance(self._clock.continuous(), wall_ms)
        awake_s, self._awake_step = self._awake_step.advance(self._clock.monotonic(), wall_ms)
        self._observe_offset(wall_ms - int(elapsed_s * 1000), awake_s)
        return SteadyTime(min(wall_ms, int(elapsed_s * 1000) + self._trusted_offset_ms), elapsed_s, awake_s)

    def _observe_offset(self, offset_ms: int, awake_s: float) -> None:
        """Trust drift at once, and a jump once the machine has been awake for long enough to correct it."""
        self._lowest_offset_ms = min(self._lowest_offset_ms, offset_ms)
        if self._is_jump(offset_ms) and self._jumped_s is not None and awake_s - self._jumped_s >= self._confirm_jump_s:
            # Only this much of the jump has lasted. A further jump needs its own confirmation.
            self._trusted_offset_ms, self._jumped_s = self._lowest_offset_ms, None
        if not self._is_jump(offset_ms):
            self._trusted_offset_ms, self._jumped_s = offset_ms, None
        elif self._jumped_s is None:
            self._jumped_s, self._lowest_offset_ms = awake_s, offset_ms

    def _is_jump(self, offset_ms: int) -> bool:
        return abs(offset_ms - self._trusted_offset_ms) > _JUMP_MS
