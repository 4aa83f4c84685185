"""Groups stream records into batches, and decides how failed batches are retried. Pure: time is an argument.

Invariant: an item's records all wait in the same queue (a lane), and leave only from its front, so they are never
reordered.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import Final

import orjson

from dynamo.streams.names import PLACES

# Lambda's payload limit of 6 MB, minus space for the JSON around and between the records.
BATCH_BYTES_MAX: Final = 6 * 1024 * 1024 - 16 * 1024
PAUSE_S_MIN: Final = 0.1
PAUSE_S_MAX: Final = 30.0


@dataclass(frozen=True, slots=True)
class DeliveryPolicy:
    """The batching and retry settings for one stream. A limit of -1 means unlimited."""

    batch_size: int = 100
    batch_bytes: int = BATCH_BYTES_MAX
    window_s: float = 0
    lanes: int = 1
    retries_max: int = -1
    age_s_max: int = -1
    bisects: bool = False
    # The length of tumbling windows, or 0 if they are disabled. A batch never spans two windows.
    tumbling_ms: int = 0


def written_ms_of(sequence_number: int) -> int:
    return sequence_number // PLACES >> 16


@dataclass(frozen=True, slots=True)
class Record:
    """A stream record that awaits delivery: its sequence number, the JSON to send, and the time when it was read."""

    number: int
    body: bytes
    read_s: float
    # Identifies the item.
    key: bytes = b""

    @property
    def written_ms(self) -> int:
        return written_ms_of(self.number)


@dataclass(frozen=True, slots=True)
class DeliveryFailure:
    """The reason why the receiver did not accept a whole batch."""

    reason: str
    # The number of records at the start of the batch that were accepted.
    taken: int = 0
    # Whether this counts against the retry limit. False if the receiver was only busy or unreachable.
    is_attempt: bool = True


def event_of(batch: Sequence[Record]) -> bytes:
    return b'{"Records":[%b]}' % b",".join(record.body for record in batch)


def pause_s(failures: int) -> float:
    return min(PAUSE_S_MAX, PAUSE_S_MIN * (1 << min(failures - 1, 16)))


def reported_failure(response: bytes, batch: Sequence[Record]) -> DeliveryFailure | None:
    """Interpret a function's response under ReportBatchItemFailures. Returns None if all records succeeded."""
    places = {str(record.number): place for place, record in enumerate(batch)}
    try:
        parsed = orjson.loads(response.strip() or b"null")
        listed = None if parsed in (None, []) else parsed.get("batchItemFailures")
        if listed in (None, []):
            return None
        first = min(places[one["itemIdentifier"]] for one in listed)
    except ValueError, AttributeError, KeyError, TypeError:
        return DeliveryFailure("invalid response; expected batchItemFailures with sequence numbers from this batch")
    return DeliveryFailure(f"the function reported record {batch[first].number} as failed", taken=first)


class Lane:
    """An ordered queue of the unfinished records for a subset of a shard's items."""

    def __init__(self, policy: DeliveryPolicy) -> None:
        self.records: deque[Record] = deque()
        self.size_bytes = 0
        # The number of failed attempts to deliver the first batch.
        self.attempts = 0
        self.last_reason = ""
        self._failures = 0
        self._retry_s = 0.0
        self._policy = policy
        # The lengths of the batches that are already fixed. A failed batch is retried without adding newer records.
        self._cuts: list[int] = []

    def add(self, record: Record) -> None:
        self.records.append(record)
        self.size_bytes += len(record.body)

    def wait_s(self, now_s: float, *, may_grow: bool) -> float | None:
        """Return the time until the next batch is due, or None if the lane is empty."""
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
        """Return the batch to send next, which has at least one record."""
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
        """Return the records at the start of the batch that must be discarded, and Lambda's name for the reason.

        The stream has since trimmed the records before sequence number `horizon`. They are discarded after one failure.
        """
        policy, batch = self._policy, self.batch()
        if 0 <= policy.retries_max < self.attempts:
            return batch, "RetryAttemptsExhausted"

        def is_old(record: Record) -> bool:
            is_trimmed = self._failures > 0 and record.number < horizon
            return is_trimmed or 0 <= policy.age_s_max * 1000 < now_ms - record.written_ms

        return list(takewhile(is_old, batch)), "RecordAgeExceeded"

    def finish(self, count: int) -> None:
        """Remove the first `count` records of the batch, which were delivered or discarded."""
        for _ in range(count):
            self.size_bytes -= len(self.records.popleft().body)
        self._cuts[0] -= count
        if not self._cuts[0]:
            del self._cuts[0]
            self.attempts, self._failures, self._retry_s, self.last_reason = 0, 0, 0.0, ""

    def postpone(self, now_s: float) -> None:
        """Delay the next attempt at the batch, with exponential backoff."""
        self._failures += 1
        self._retry_s = now_s + pause_s(self._failures)

    def retry_now(self) -> None:
        self._retry_s = 0.0

    def fail(self, failure: DeliveryFailure, now_s: float) -> None:
        """Handle a failed delivery: remove the accepted records, then bisect the batch or schedule a retry."""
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
