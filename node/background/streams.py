"""Opens, rolls over, closes and trims the streams of the partitions that this node leads.

node.background.stream_lifecycle chooses the commands. Each pass evaluates all streams that are being enabled or
disabled, and up to STREAMS_PER_PASS of the others in round-robin order.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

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
from topology.catalog.stream_changes import UNSETTLED
from topology.placement.assignment import CATALOG_PARTITION
from topology.settings.cluster import DAY_MS, StreamSettings
from wire import catalog_pb2, data_pb2, log_pb2

STREAMS_PER_PASS = 64
# Times in commands are rounded down to this step, so that consecutive passes yield duplicates, which are skipped.
_TIME_STEP_MS = 250


class StreamUpkeep:
    def __init__(self, settings: StreamSettings, clock: Clock) -> None:
        self._settings = settings
        self._clock = clock
        # A clock jump is distrusted for the longest retention period, by when all older records have expired.
        self._steady_clock = SteadyClock(clock, confirm_jump_s=DAY_MS / 1000)
        # By (partition, stream id). Entries for the catalog's partition measure how long a stream has been disabled.
        self._ages: dict[tuple[int, int], StreamAges] = {}
        self._catalog = catalog_pb2.Catalog()
        self._ids: set[int] = set()
        self._unsettled: list[catalog_pb2.Stream] = []
        self._settled: list[catalog_pb2.Stream] = []
        self._now_ms = 0
        self._first = 0

    @property
    def has_streams(self) -> bool:
        """Whether any stream exists. Streams need rollovers and trims even when the node is idle."""
        return bool(self._ids)

    def begin_pass(self, catalog: catalog_pb2.Catalog) -> None:
        """Capture the catalog and the time for this pass, and select the next streams in rotation."""
        if catalog.version != self._catalog.version:
            self._catalog = catalog
            self._ids = {stream.stream_id for stream in catalog.streams}
            self._unsettled = [stream for stream in catalog.streams if stream.state in UNSETTLED]
            self._settled = [stream for stream in catalog.streams if stream.state not in UNSETTLED]
            self._ages = {key: ages for key, ages in self._ages.items() if key[1] in self._ids}
        now_ms = self._clock.wall_ms()
        self._now_ms = now_ms - now_ms % _TIME_STEP_MS
        self._first = self._first + STREAMS_PER_PASS if self._first + STREAMS_PER_PASS < len(self._settled) else 0

    @property
    def _in_pass(self) -> list[catalog_pb2.Stream]:
        return self._settled[self._first : self._first + STREAMS_PER_PASS]

    @property
    def _retention_ms(self) -> int:
        return effective_value(self._catalog, "stream_retention_ms", self._settings.retention_ms)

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

    def entries_for(self, partition: int, history: History, bytes_max: int) -> Iterator[log_pb2.LogEntry]:
        """Yield the stream entries that a partition's leader should propose. Also updates `history.is_full`."""
        commands = [self._next_command(partition, history, stream) for stream in self._unsettled + self._in_pass]
        for stream_id in sorted(history.streams.keys() - self._ids):
            # A higher id comes from a catalog version that this node has not received yet.
            if stream_id < self._catalog.next_table_id:
                commands.append(log_pb2.StreamCommand(stream_id=stream_id, drop=True))
        commands.append(trim_of_outboxes(history, bytes_max))
        is_over = history.size_bytes - history.outbox_bytes >= bytes_max
        # Records that are not archived yet are never trimmed, as that would leave a gap in point-in-time recovery.
        unshipped_bytes = sum(stream.size_bytes for stream in history.streams.values() if stream.for_archive)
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
        for stream in settled_streams(self._catalog, self._unsettled, reports) + expired:
            advance = catalog_pb2.AdvanceStream(stream_id=stream.stream_id, left=stream.state, now_ms=self._now_ms)
            yield catalog_pb2.CatalogCommand(advance_stream=advance)
