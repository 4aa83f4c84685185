"""Decides when a frame may pass under fault rules that delay, drop or block frames.

Invariant: under every rule, frames stay in order and none is missing from the middle of a stream. TCP retransmits lost
packets, so loss appears as delay, and eventually as a broken stream.
"""

import enum
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

# A silent stream is detected after keepalive_time_ms + keepalive_timeout_ms (wire.services).
KEEPALIVE_S = 4.0
# TCP's first retransmission timeout on Linux. It doubles with each attempt.
RETRANSMISSION_S = 0.2


class Direction(enum.IntEnum):
    """The direction of a link, as seen from this node."""

    IN = 1
    OUT = 2


@dataclass(frozen=True, slots=True)
class LinkEffects:
    """The combined effect of all active rules on one direction of one link."""

    cut: bool = False
    latency_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0  # the probability that a frame is lost
    bytes_per_s: int = 0  # 0 means no limit

    def combined_with(self, other: LinkEffects) -> LinkEffects:
        limits = [limit for limit in (self.bytes_per_s, other.bytes_per_s) if limit]
        return LinkEffects(
            cut=self.cut or other.cut,
            latency_s=self.latency_s + other.latency_s,
            jitter_s=self.jitter_s + other.jitter_s,
            loss=1 - (1 - self.loss) * (1 - other.loss),
            bytes_per_s=min(limits, default=0),
        )


NO_EFFECTS = LinkEffects()


class Shaper[Frame]:
    """The queue of delayed frames for one direction of one stream."""

    def __init__(self, now: float, effects: LinkEffects) -> None:
        self.queued_bytes = 0
        self._queue: deque[tuple[float, int, Frame]] = deque()
        self._effects = NO_EFFECTS
        self._last_due = 0.0
        self._line_free_at = 0.0
        # When the stream will break, unless the rules change first.
        self._cut_breaks_at = math.inf
        self._loss_breaks_at = math.inf
        self.change(now, effects)

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def is_cut(self) -> bool:
        """Whether the link blocks everything, including the end of the stream."""
        return self._effects.cut

    @property
    def is_clear(self) -> bool:
        """Whether a new frame would pass at once."""
        return not self._queue and self._effects == NO_EFFECTS

    def change(self, now: float, effects: LinkEffects) -> None:
        """Apply `effects` from `now` on. A healed link releases all queued frames at once."""
        if not effects.cut:
            self._cut_breaks_at = math.inf
        elif not self._effects.cut:
            self._cut_breaks_at = now + KEEPALIVE_S
        if not effects.loss:
            self._loss_breaks_at = math.inf
        self._effects = effects

    def push(self, frame: Frame, size: int, now: float, sample: Callable[[], float]) -> None:
        """Queue a frame of `size` bytes. `sample` returns random numbers in [0, 1)."""
        effects = self._effects
        due = now
        if effects.latency_s or effects.jitter_s:
            due += effects.latency_s + effects.jitter_s * sample()
        if effects.loss:
            due += self._retransmissions_s(now, sample)
        # Keep the order: no frame may overtake a frame that jitter or loss has delayed.
        self._last_due = max(self._last_due, due)
        self._queue.append((self._last_due, size, frame))
        self.queued_bytes += size

    def _retransmissions_s(self, now: float, sample: Callable[[], float]) -> float:
        waited_s, step_s = 0.0, RETRANSMISSION_S
        while sample() < self._effects.loss:
            waited_s += step_s
            step_s *= 2
            if waited_s > KEEPALIVE_S:
                self._loss_breaks_at = min(self._loss_breaks_at, now + KEEPALIVE_S)
                break
        return waited_s

    def pop(self, now: float) -> Frame | None:
        """Remove and return the next frame if it may pass now, otherwise None."""
        if not self._queue or self._passes_at() > now:
            return None
        _, size, frame = self._queue.popleft()
        self.queued_bytes -= size
        if self._effects.bytes_per_s:
            self._line_free_at = max(self._line_free_at, now) + size / self._effects.bytes_per_s
        if not self._queue and self._effects == NO_EFFECTS:
            self._last_due = self._line_free_at = 0.0
        return frame

    def _passes_at(self) -> float:
        if self._effects.cut:
            return math.inf
        if self._effects == NO_EFFECTS:
            return -math.inf
        return max(self._queue[0][0], self._line_free_at if self._effects.bytes_per_s else 0.0)

    def next_at(self) -> float:
        """When the next frame may pass or the stream breaks. Infinity if neither can happen without a change."""
        return min(self.breaks_at, self._passes_at() if self._queue else math.inf)

    @property
    def breaks_at(self) -> float:
        """When the stream will break unless the rules change, or infinity if it will not."""
        return min(self._cut_breaks_at, self._loss_breaks_at)
