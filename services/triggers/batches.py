"""Which records go together, and what follows when they fail. Pure: time is an argument.

Invariant: records leave a lane only from its front, so those of one item are never overtaken.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import Final

import orjson

from dynamo.streams.names import PLACES

# Lambda's 6 MB, less what stands around and between the records.
BATCH_BYTES_MAX: Final = 6 * 1024 * 1024 - 16 * 1024
PAUSE_S_MIN: Final = 0.1
PAUSE_S_MAX: Final = 30.0


@dataclass(frozen=True, slots=True)
class DeliveryPolicy:
    """How one stream is delivered; -1 is no limit."""

    batch_size: int = 100
    batch_bytes: int = BATCH_BYTES_MAX
    window_s: float = 0
    lanes: int = 1
    retries_max: int = -1
    age_s_max: int = -1
    bisects: bool = False
    # The length of tumbling windows; 0: none. A batch has the records of one window only.
    tumbling_ms: int = 0


def written_ms_of(sequence_number: int) -> int:
    """When the change with this number was made."""
    return sequence_number // PLACES >> 16


@dataclass(frozen=True, slots=True)
class Record:
    """A sequence number, the JSON to send, and when it was read."""

    number: int
    body: bytes
    read_s: float
    # Identifies the item.
    key: bytes = b""

    @property
    def written_ms(self) -> int:
        """When the change was made."""
        return written_ms_of(self.number)


@dataclass(frozen=True, slots=True)
class DeliveryFailure:
    """Why a batch was not taken whole."""

    reason: str
    # So many records at its beginning were taken.
    taken: int = 0
    # False: the receiver is busy or away, which says nothing about the records.
    is_attempt: bool = True


def event_of(batch: Sequence[Record]) -> bytes:
    """What a function is called with."""
    return b'{"Records":[%b]}' % b",".join(record.body for record in batch)


def pause_s(failures: int) -> float:
    """How long to wait after so many failures in a row."""
    return min(PAUSE_S_MAX, PAUSE_S_MIN * (1 << min(failures - 1, 16)))


def reported_failure(response: bytes, batch: Sequence[Record]) -> DeliveryFailure | None:
    """What a function's answer means under ReportBatchItemFailures."""
    places = {str(record.number): place for place, record in enumerate(batch)}
    try:
        parsed = orjson.loads(response.strip() or b"null")
        listed = None if parsed in (None, []) else parsed.get("batchItemFailures")
        if listed in (None, []):
            return None
        first = min(places[one["itemIdentifier"]] for one in listed)
    except (ValueError, AttributeError, KeyError, TypeError):
        return DeliveryFailure("invalid response; expected batchItemFailures with sequence numbers from this batch")
    return DeliveryFailure(f"the function reported record {batch[first].number} as failed", taken=first)


class Lane:
    """The unfinished records of some items of a shard, oldest first."""

    def __init__(self, policy: DeliveryPolicy) -> None:
        self.records: deque[Record] = deque()
        self.size_bytes = 0
        # Of the first batch.
        self.attempts = 0
        self.last_reason = ""
        self._failures = 0
        self._retry_s = 0.0
        self._policy = policy
        # The lengths of batches that are cut already: one that failed comes again without newer records.
        self._cuts: list[int] = []

    def add(self, record: Record) -> None:
        """A newer record."""
        self.records.append(record)
        self.size_bytes += len(record.body)

    def wait_s(self, now_s: float, *, may_grow: bool) -> float | None:
        """How long until a batch is due; None: there is no record."""
        policy = self._policy
        if not self.records:
            return None
        if self._cuts:
            return max(0.0, self._retry_s - now_s)
        is_full = len(self.records) >= policy.batch_size or self.size_bytes >= policy.batch_bytes
        if is_full or not may_grow:
            return 0.0
        return max(0.0, self.records[0].read_s + policy.window_s - now_s)

    def _is_in_later_window(self, record: Record) -> bool:
        length_ms = self._policy.tumbling_ms
        return length_ms > 0 and record.written_ms // length_ms > self.records[0].written_ms // length_ms

    def batch(self) -> list[Record]:
        """The records to send next: at least one."""
        if not self._cuts:
            count = size_bytes = 0
            for record in islice(self.records, self._policy.batch_size):
                size_bytes += len(record.body)
                if count and (size_bytes > self._policy.batch_bytes or self._is_in_later_window(record)):
                    break
                count += 1
            self._cuts.append(count)
        return list(islice(self.records, self._cuts[0]))

    def records_to_discard(self, now_ms: int, horizon: int) -> tuple[list[Record], str]:
        """The first records of the batch that are to be given up, and Lambda's word for why.

        Those before the sequence number `horizon` are trimmed: they still get one try, since they were read.
        """
        policy, batch = self._policy, self.batch()
        if 0 <= policy.retries_max < self.attempts:
            return batch, "RetryAttemptsExhausted"

        def is_old(record: Record) -> bool:
            is_trimmed = self._failures > 0 and record.number < horizon
            return is_trimmed or 0 <= policy.age_s_max * 1000 < now_ms - record.written_ms

        return list(takewhile(is_old, batch)), "RecordAgeExceeded"

    def finish(self, count: int) -> None:
        """The first records of the batch were delivered or given up."""
        for _ in range(count):
            self.size_bytes -= len(self.records.popleft().body)
        self._cuts[0] -= count
        if not self._cuts[0]:
            del self._cuts[0]
            self.attempts, self._failures, self._retry_s, self.last_reason = 0, 0, 0.0, ""

    def postpone(self, now_s: float) -> None:
        """Wait before anything else is done with the batch, longer each time."""
        self._failures += 1
        self._retry_s = now_s + pause_s(self._failures)

    def retry_now(self) -> None:
        """End the pause after a failure."""
        self._retry_s = 0.0

    def fail(self, failure: DeliveryFailure, now_s: float) -> None:
        """The batch was not taken whole."""
        self.finish(failure.taken)
        self.last_reason = failure.reason
        left = self._cuts[0]
        if failure.is_attempt and self._policy.bisects and left > 1:
            self._cuts[:1] = [left // 2, left - left // 2]
            return
        self.attempts += failure.is_attempt
        if failure.taken:
            self._failures = 0
        if not 0 <= self._policy.retries_max < self.attempts:
            self.postpone(now_s)
