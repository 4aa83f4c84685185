"""Estimates how long a proposer's next Paxos round will take, and how many bytes of writes it may carry. Pure.

Rounds are sized to take a quarter of the submission timeout, so a small write never waits long behind large ones.
"""

from typing import Final

from services.global_tables.strong.site import BATCH_BYTES_MAX, LARGE_WRITE_BYTES, SUBMISSION_BYTES_MAX
from wire import data_pb2

ROUNDS_PER_TIMEOUT: Final = 4
# A write starts only with time left for this many rounds: its own may be slow, and a lost reply costs another.
ROUNDS_IN_RESERVE: Final = 3
# A slow round raises the estimate at once; each later round lowers it by this factor at most.
DECAY: Final = 0.8
LARGE_ITEMS_MAX: Final = 4096


class Pace:
    def __init__(self) -> None:
        self.round_s = 0.0
        # A round's budget, which applies separately to small and to large writes. One submission may exceed it.
        self.budget_bytes = SUBMISSION_BYTES_MAX
        # Sizes of large items by key, least recently written first. Even a small update of one makes a large entry.
        self._large_items: dict[bytes, int] = {}

    def record_round(self, seconds: float, size_bytes: int, timeout_s: float) -> None:
        self.round_s = max(seconds, DECAY * self.round_s)
        target_s = timeout_s / ROUNDS_PER_TIMEOUT
        if self.round_s > target_s:
            self.budget_bytes = max(SUBMISSION_BYTES_MAX, self.budget_bytes // 2)
        elif size_bytes >= self.budget_bytes and self.round_s < 0.75 * target_s:
            self.budget_bytes = min(BATCH_BYTES_MAX, self.budget_bytes + SUBMISSION_BYTES_MAX)

    def record_write(self, key: bytes, size_bytes: int) -> None:
        self._large_items.pop(key, None)
        if size_bytes >= LARGE_WRITE_BYTES:
            self._large_items[key] = size_bytes
            if len(self._large_items) > LARGE_ITEMS_MAX:
                del self._large_items[next(iter(self._large_items))]

    def size_of(self, write: data_pb2.Operation) -> int:
        return max(write.ByteSize(), self._large_items.get(write.key, 0))

    def is_in_time(self, time_left_s: float, timeout_s: float) -> bool:
        """Whether a write can be expected to finish if it starts now.

        A write with the full `timeout_s` left always qualifies. Otherwise one slow round could raise the estimate so
        far that no later round would start.
        """
        return time_left_s >= min(ROUNDS_IN_RESERVE * self.round_s, timeout_s)
