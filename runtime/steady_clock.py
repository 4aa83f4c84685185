"""The wall clock for decisions that delete data by its age.

A clock that is ahead for a moment must not destroy anything for good. So a jump is believed only after it has lasted.
"""

from __future__ import annotations

from typing import Final

from runtime.clock import Clock

# Smaller differences between two readings are drift, or the corrections of a time server.
_JUMP_MS: Final = 10_000
CONFIRM_JUMP_S: Final = 600.0


class SteadyClock:
    """Trusts the wall clock as it is when this object is made."""

    def __init__(self, clock: Clock, confirm_jump_s: float = CONFIRM_JUMP_S) -> None:
        self._clock = clock
        self._confirm_jump_s = confirm_jump_s
        self._offset_ms = clock.wall_ms() - int(clock.monotonic() * 1000)
        self._jumped_s: float | None = None

    def wall_ms(self) -> int:
        """The wall clock, but for `confirm_jump_s` after a jump no later than it would be without the jump."""
        wall_ms, now_s = self._clock.wall_ms(), self._clock.monotonic()
        offset_ms = wall_ms - int(now_s * 1000)
        if abs(offset_ms - self._offset_ms) > _JUMP_MS:
            if self._jumped_s is None:
                self._jumped_s = now_s
            if now_s - self._jumped_s < self._confirm_jump_s:
                return min(wall_ms, int(now_s * 1000) + self._offset_ms)
        self._offset_ms, self._jumped_s = offset_ms, None
        return wall_ms
