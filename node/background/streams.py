"""Opens, rolls over, closes and trims the streams of the partitions that this node leads.

node.background.stream_lifecycle chooses the commands. Each pass evaluates all streams that are being enabled or
disabled, or have been rolled over by command. The others take turns: a few times per second, up to STREAMS_PER_TURN
enabled streams and as many disabled ones are evaluated.
"""

import math
from collections.abc import Callable, Iterable, Iterator

from node.background.stream_ages import StreamAges
from node.background.stream_lifecycle import (
    matches_catalog,
    next_command,
    settled_streams,
    trim_of_outboxes,
    trims_for_space,
)
from node.machine.entries import STREAM_ENTRY_VERSION
from node.machine.history import History
from runtime.clock import Clock
from runtime.steady_clock import SteadyClock
from topology.base.tunables import effective_value
from topology.catalog.records import CatalogRecords
from topology.catalog.stream_changes import UNSETTLED
from topology.placement.assignment import CATALOG_PARTITION
from topology.settings.cluster import DAY_MS, StreamSettings
from wire import catalog_pb2, data_pb2, log_pb2

STREAMS_PER_TURN = 64
TURN_INTERVAL_S = 0.25
# Times in commands are rounded down to this step, so that consecutive passes yield duplicates, which are skipped.
_TIME_STEP_MS = 250


def is_unsettled_stream(stream: catalog_pb2.Stream) -> bool:
    return stream.state in UNSETTLED


def has_rollovers(stream: catalog_pb2.Stream) -> bool:
    return stream.rollovers > 0 and stream.state == catalog_pb2.STREAM_ENABLED


def _is_enabled(stream: catalog_pb2.Stream) -> bool:
    return stream.state == catalog_pb2.STREAM_ENABLED


def _is_disabled(stream: catalog_pb2.Stream) -> bool:
    return stream.state == catalog_pb2.STREAM_DISABLED


class StreamUpkeep:
    def __init__(self, settings: StreamSettings, clock: Clock) -> None:
        self._settings = settings
        self._clock = clock
        # A clock jump is distrusted for the longest retention period, by when all older records have expired.
        self._steady_clock = SteadyClock(clock, confirm_jump_s=DAY_MS / 1000)
        # By (partition, stream id). Entries for the catalog's partition measure how long a stream has been disabled.
        self._ages: dict[tuple[int, int], StreamAges] = {}
        # How many entries were left when those of removed streams were last discarded.
        self._ages_kept = 0
        self._records = CatalogRecords()
        # Whether any stream existed in the last pass. Streams need rollovers and trims even when the node is idle.
        self.has_streams = False
        self._unsettled: list[catalog_pb2.Stream] = []
        self._in_pass: list[catalog_pb2.Stream] = []
        # The ids that wait for their turn in the current round, last first.
        self._waiting: dict[Callable[[catalog_pb2.Stream], bool], list[int]] = {_is_enabled: [], _is_disabled: []}
        self._turn_at = -math.inf
        self._now_ms = 0

    def begin_pass(self, records: CatalogRecords) -> None:
        """Capture the time for this pass, and select its streams."""
        self._records, self.has_streams = records, bool(records.streams.by_id)
        self._unsettled = records.streams.sorted_where(is_unsettled_stream)
        self._in_pass = records.streams.sorted_where(has_rollovers)
        if (now := self._clock.monotonic()) - self._turn_at >= TURN_INTERVAL_S:
            self._turn_at = now
            self._in_pass += [*self._next_turn(_is_enabled), *self._next_turn(_is_disabled)]
        if len(self._ages) > 2 * self._ages_kept:
            self._ages = {key: ages for key, ages in self._ages.items() if key[1] in records.streams.by_id}
            self._ages_kept = len(self._ages)
        now_ms = self._clock.wall_ms()
        self._now_ms = now_ms - now_ms % _TIME_STEP_MS

    def _next_turn(self, condition: Callable[[catalog_pb2.Stream], bool]) -> list[catalog_pb2.Stream]:
        streams, waiting = self._records.streams.where(condition), self._waiting[condition]
        if not waiting:
            waiting.extend(reversed(streams))
        ids = [waiting.pop() for _ in range(min(len(waiting), STREAMS_PER_TURN))]
        return [streams[one] for one in ids if one in streams and not has_rollovers(streams[one])]

    @property
    def _retention_ms(self) -> int:
        return effective_value(self._records.head, "stream_retention_ms", self._settings.retention_ms)

    def _aged_position(self, partition: int, stream_id: int, position: int) -> int:
        now = self._steady_clock.read()
        if (partition, stream_id) not in self._ages:
            self._ages[partition, stream_id] = StreamAges(position, now)
        return self._ages[partition, stream_id].aged_position(position, now, retention_ms=self._retention_ms)

    def _next_command(
        self, partition: int, history: History, stream: catalog_pb2.Stream
    ) -> log_pb2.StreamCommand | None:
        applied = history.streams.get(stream.stream_id)
        position = max(history.written_time, applied.last_position if applied else 0)
        return next_command(
            stream,
            applied,
            now_ms=self._now_ms,
            retention_ms=self._retention_ms,
            shard_ms=self._settings.shard_ms,
            aged_position=self._aged_position(partition, stream.stream_id, position),
        )

    def _is_expired(self, stream: catalog_pb2.Stream) -> bool:
        position = stream.disabled_at_ms << 16
        is_aged = position > 0 and self._aged_position(CATALOG_PARTITION, stream.stream_id, position) >= position
        return is_aged and stream.disabled_at_ms < self._now_ms - self._retention_ms

    def _removed_from(self, history: History) -> list[int]:
        """Return the streams that a partition has and the catalog no longer lists."""
        listed = self._records.streams.by_id
        # A partition that lacks a settled stream gets it in that stream's turn, so counting is enough to notice.
        unopened = sum(stream.stream_id not in history.streams for stream in self._unsettled)
        if len(history.streams) + unopened == len(listed):
            return []
        # A higher id comes from a catalog version that this node has not received yet.
        return sorted(one for one in history.streams.keys() - listed.keys() if one < self._records.head.next_table_id)

    def entries_for(self, partition: int, history: History, bytes_max: int) -> Iterator[log_pb2.LogEntry]:
        """Yield the stream entries that a partition's leader should propose. Also updates `history.is_full`."""
        commands = [self._next_command(partition, history, stream) for stream in self._unsettled + self._in_pass]
        commands += [log_pb2.StreamCommand(stream_id=stream_id, drop=True) for stream_id in self._removed_from(history)]
        commands.append(trim_of_outboxes(history, bytes_max))
        is_over = history.size_bytes - history.outbox_bytes >= bytes_max
        # Records that are not archived yet are never trimmed, as that would leave a gap in point-in-time recovery.
        unshipped_bytes = sum(one.size_bytes for one in history.streams.values() if one.for_archive) if is_over else 0
        history.is_full = is_over and (self._settings.when_full == "throttle" or unshipped_bytes >= bytes_max)
        if is_over and not history.is_full:
            commands += trims_for_space(history, bytes_max)
        for command in commands:
            if command is not None:
                yield log_pb2.LogEntry(version=STREAM_ENTRY_VERSION, stream_commands=[command])

    def add_progress(self, report: data_pb2.NodeReport, partition: int, history: History) -> None:
        """Add to `report` the unsettled streams that the partition has opened or closed."""
        for stream in self._unsettled:
            if matches_catalog(stream, history.streams.get(stream.stream_id)):
                report.streams.add(stream_id=stream.stream_id, partition=partition, state=stream.state)

    def commands(self, reports: Iterable[data_pb2.NodeReport]) -> Iterator[catalog_pb2.CatalogCommand]:
        """Yield an AdvanceStream command for each stream that has expired or that all partitions have opened or
        closed.
        """
        expired = [stream for stream in self._in_pass if self._is_expired(stream)]
        for stream in settled_streams(self._records.head, self._unsettled, reports) + expired:
            advance = catalog_pb2.AdvanceStream(stream_id=stream.stream_id, left=stream.state, now_ms=self._now_ms)
            yield catalog_pb2.CatalogCommand(advance_stream=advance)
