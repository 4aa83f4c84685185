"""Decides which outbox records a leader sends to which node and when, and which can be trimmed. Pure.

A target is a partition that stores index entries. Each target receives its records in sequence order, and normally gets
the next batch only after it has responded. A few small records are pipelined instead: they are sent at once, together
with the unacknowledged records, so that an index read right after the write finds them in flight. Invariant: a batch
starts at the first record that the target is not known to have applied, and omits none. The target therefore sees no
gap and can skip duplicates, even if batches are lost, duplicated or sent by a deposed leader.
"""

import math
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import dropwhile, islice, takewhile
from typing import NamedTuple

from node.machine.indexes import OutboxRecord
from wire import log_pb2

BATCH_RECORDS_MAX = 512
# A batch is sent without waiting for the previous response if all unacknowledged records fit within these limits.
PIPELINED_RECORDS_MAX = 4
PIPELINED_BYTES_MAX = 8 * 1024
# After this time without a response, the batch is resent to the next replica.
RESPONSE_TIMEOUT_S = 1.0
# The backoff after a rejection, to allow for an election. It doubles with each consecutive rejection.
REFUSED_WAIT_MIN_S, REFUSED_WAIT_MAX_S = 0.02, 0.32
# Delayed records are checked at least this often, because the configured delay may be lowered.
DELAY_POLL_S_MAX = 1.0
# Each trim costs a log entry, so trims are collected for this long, or until this many records are applied.
TRIM_INTERVAL_S = 0.05
TRIM_RECORDS_MAX = 1000

Outbox = Mapping[int, deque[OutboxRecord]]


class FeedBatch(NamedTuple):
    """The outbox records that may be sent to a target partition now. The sender may send just the first few."""

    target: int
    node: str
    sequences: list[int]


@dataclass(slots=True)
class _Target:
    """The state of the feed to one target partition."""

    node: str = ""  # the node to send to; empty for the presumed leader
    applied: int = 0  # the last sequence that the target reported as applied
    trimmed: int = 0  # the last sequence for which a trim was proposed
    sent_at: float | None = None  # when the wait for a response began; None if no batch is in flight
    sent_to: int = 0  # the last sequence of the last batch that was sent
    newest: int = 0  # the last sequence in the outbox when that batch was built
    in_flight: int = 0  # the number of batches without a response
    not_before: float = 0.0
    refusals: int = 0  # the number of consecutive rejections
    offered: Sequence[int] = ()  # the sequences that were offered for the last batch
    # Set if the oldest record has a future timestamp: the outbox's last sequence, and the time when that was noticed.
    ahead: tuple[int, float] | None = None


class Feeder:
    """The sending side of all of a partition's feeds during one term."""

    def __init__(self, replicas_of: Callable[[int], tuple[str, ...]], leader_of: Callable[[int], str | None]) -> None:
        """`leader_of` returns the presumed leader of a partition, or None."""
        self._replicas_of = replicas_of
        self._leader_of = leader_of
        self._targets: dict[int, _Target] = {}
        self._trim_at = math.inf
        # The approximate number of records reported as applied since the last trim.
        self._applied_count = 0
        self.next_event_at = math.inf
        # The minimum age of a record before it is sent. The caller's `newest_ms` is its wall clock minus this.
        self.delay_ms = math.inf

    # ------------------------------------------------------------------ sending
    def due(self, outbox: Outbox, now: float, newest_ms: int | None) -> list[FeedBatch]:
        """Return the batches to send now, and set `next_event_at`. The caller must call `sent` for each batch.

        Only records written up to the wall time `newest_ms` are included, or all records if it is None.
        """
        self.next_event_at = self._trim_at
        batches = []
        for target, waiting in outbox.items():
            state = self._targets.setdefault(target, _Target())
            if waiting[-1].sequence <= state.applied:
                continue
            if state.sent_at is not None and now >= state.sent_at + RESPONSE_TIMEOUT_S:
                state.sent_at = None
                state.node = self._next_replica(target, state.node)
            wait_until = state.not_before if state.sent_at is None else state.sent_at + RESPONSE_TIMEOUT_S
            if now < wait_until:
                self._wake_at(wait_until)
                if newest_ms is not None or not _may_pipeline(state, waiting):
                    continue
            sequences = self._sequences(waiting, state.applied, now, newest_ms)
            if not sequences and newest_ms is not None:
                sequences = self._future_records(state, waiting, now, newest_ms)
            if sequences:
                state.offered, state.newest = sequences, waiting[-1].sequence
                batches.append(FeedBatch(target, self._choose(target, state), sequences))
        return batches

    def _sequences(self, waiting: deque[OutboxRecord], applied: int, now: float, newest_ms: int | None) -> list[int]:
        unapplied = dropwhile(lambda record: record.sequence <= applied, waiting)
        if newest_ms is None:
            return [record.sequence for record in islice(unapplied, BATCH_RECORDS_MAX)]
        candidates = list(islice(unapplied, BATCH_RECORDS_MAX))
        old = [record.sequence for record in takewhile(lambda record: record.written_ms <= newest_ms, candidates)]
        if not old:
            self._wake_at(now + min(DELAY_POLL_S_MAX, (candidates[0].written_ms - newest_ms) / 1000))
        return old

    def _future_records(self, state: _Target, waiting: deque[OutboxRecord], now: float, newest_ms: int) -> list[int]:
        """Return the sequence numbers of the records that are due although their timestamps are in the future.

        A wrong clock may have set a timestamp hours ahead. The index delay of such a record therefore counts from when
        this leader first saw the record.
        """
        first = next(dropwhile(lambda record: record.sequence <= state.applied, waiting))
        if first.written_ms - newest_ms <= self.delay_ms:
            state.ahead = None
            return []
        unapplied = list(dropwhile(lambda record: record.sequence <= state.applied, waiting))
        if state.ahead is None or state.ahead[0] < unapplied[0].sequence:
            state.ahead = (unapplied[-1].sequence, now)
        last, since = state.ahead
        due_at = since + self.delay_ms / 1000
        if now < due_at:
            self._wake_at(due_at)
            return []
        return [record.sequence for record in unapplied[:BATCH_RECORDS_MAX] if record.sequence <= last]

    def sent(self, target: int, node: str, last: int, now: float) -> None:
        """Record that a batch ending with the sequence `last` was sent to `node`."""
        state = self._targets[target]
        state.in_flight = 1 if state.sent_at is None else state.in_flight + 1
        if state.sent_at is None:
            state.sent_at = now
        state.node, state.sent_to = node, last
        self._wake_at(now + RESPONSE_TIMEOUT_S)

    def pause(self) -> None:
        """Cancel the timers because the outbox is empty. The state of the targets is kept."""
        self._trim_at = self.next_event_at = math.inf
        self._applied_count = 0

    def _wake_at(self, at: float) -> None:
        self.next_event_at = min(self.next_event_at, at)

    def _choose(self, target: int, state: _Target) -> str:
        return state.node or self._leader_of(target) or self._replicas_of(target)[0]

    def _next_replica(self, target: int, node: str) -> str:
        replicas = self._replicas_of(target)
        return replicas[(replicas.index(node) + 1) % len(replicas)] if node in replicas else replicas[0]

    # ------------------------------------------------------------------ responses
    def applied_by(self, target: int) -> int:
        state = self._targets.get(target)
        return state.applied if state is not None else 0

    def accepted(self, target: int, node: str, position: int, now: float) -> None:
        """Record that the target has applied all of its changes from this outbox up to `position`."""
        state = self._targets.setdefault(target, _Target())
        state.applied = max(state.applied, position)
        count = bisect_right(state.offered, position)
        self._applied_count += count
        state.offered = state.offered[count:]
        state.in_flight -= 1
        state.sent_at = now if state.in_flight > 0 and state.applied < state.sent_to else None
        state.node, state.refusals, state.not_before = node, 0, 0.0
        if state.applied > state.trimmed:
            self._trim_at = min(self._trim_at, now + TRIM_INTERVAL_S)
            self._wake_at(self._trim_at)

    def refused(self, target: int, node: str, leader: str, now: float) -> None:
        """Record that `node` rejected a batch, and back off. `leader` is its leader hint, or empty."""
        state = self._targets.get(target)
        if state is None or state.sent_at is None or state.node != node:
            return  # a late response to an earlier batch
        state.sent_at = None
        # The hint may be `node` itself, if it is elected but not ready yet.
        known = leader in self._replicas_of(target)
        state.node = leader if known else self._next_replica(target, node)
        wait_s = min(REFUSED_WAIT_MAX_S, REFUSED_WAIT_MIN_S * 2**state.refusals)
        state.refusals += 1
        state.not_before = now + wait_s
        self._wake_at(state.not_before)

    # ------------------------------------------------------------------ trimming
    def trim_soon(self) -> None:
        if self._trim_at != math.inf:
            self._trim_at = 0.0

    def take_trims(self, outbox: Outbox, now: float) -> list[log_pb2.OutboxTrim]:
        """Return the trims to propose now. The list is empty until a trim is due by time or by number of records."""
        # This is called in every turn, so avoid walking the outbox each time.
        if self._trim_at == math.inf or (now < self._trim_at and self._applied_count < TRIM_RECORDS_MAX):
            return []
        trims = []
        for target, waiting in outbox.items():
            state = self._targets.get(target)
            if state is not None and state.trimmed < state.applied:
                applied = takewhile(lambda record, last=state.applied: record.sequence <= last, waiting)  # type: ignore[misc]
                sequences = [record.sequence for record in applied if record.sequence > state.trimmed]
                trims.append(log_pb2.OutboxTrim(target=target, sequences=sequences))
        self._trim_at = math.inf
        self._applied_count = 0
        for trim in trims:
            self._targets[trim.target].trimmed = self._targets[trim.target].applied
        return [trim for trim in trims if trim.sequences]


def _may_pipeline(state: _Target, waiting: deque[OutboxRecord]) -> bool:
    """Whether there are new records, and the unacknowledged records are few enough to be resent with them."""
    if state.sent_at is None or waiting[-1].sequence <= state.newest:
        return False
    if state.sent_to < state.newest:
        # The last batch was cut short. Pipelining would resend it in every turn and fill the target's log.
        return False
    size = 0
    for count, record in enumerate(reversed(waiting)):
        if record.sequence <= state.applied:
            break
        size += record.size
        if count >= PIPELINED_RECORDS_MAX or size > PIPELINED_BYTES_MAX:
            return False
    return True
