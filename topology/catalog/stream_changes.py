"""Applies catalog commands to streams.

Invariant: a stream's state only moves forward and its id is never reused, so a late command or a lagging partition
cannot bring a stream back.
"""

from collections.abc import Iterable
from copy import deepcopy
from typing import Final

from topology.catalog.records import CatalogRecords
from wire import catalog_pb2 as pb

RECORDING: Final = (pb.STREAM_ENABLING, pb.STREAM_ENABLED)
UNSETTLED: Final = (pb.STREAM_ENABLING, pb.STREAM_DISABLING)


def _is_hidden(stream: pb.Stream) -> bool:
    return bool(stream.consumer)


def new_stream(catalog: pb.Catalog, table: pb.Table, wanted: pb.Stream) -> pb.Stream:
    """Build a stream in the state ENABLING. It uses up the catalog's next id."""
    catalog.next_table_id += 1
    return pb.Stream(
        stream_id=catalog.next_table_id - 1,
        table_id=table.table_id,
        table_name=table.name,
        region=table.region,
        partition_key=table.partition_key,
        sort_key=table.sort_key if table.HasField("sort_key") else None,
        view=wanted.view,
        created_at_ms=wanted.created_at_ms,
        state=pb.STREAM_ENABLING,
        consumer=wanted.consumer,
        job_json=wanted.job_json,
    )


class Streams:
    """Changes the streams of a catalog."""

    def __init__(self, records: CatalogRecords) -> None:
        self._records = records
        self._by_id = records.streams.by_id
        # By table id and stream id, the streams that are not DISABLED yet.
        self._live: dict[int, dict[int, pb.Stream]] = {}
        for stream in self._by_id.values():
            if stream.state != pb.STREAM_DISABLED:
                self._live.setdefault(stream.table_id, {})[stream.stream_id] = stream

    def of(self, table_id: int) -> list[pb.Stream]:
        """Return the table's streams that are not DISABLED."""
        return [stream for _, stream in sorted(self._live.get(table_id, {}).items())]

    def _put(self, stream: pb.Stream, *, is_removed: bool = False) -> None:
        self._records.streams.set(stream.stream_id, None if is_removed else stream)
        live = self._live.pop(stream.table_id, {}) | {stream.stream_id: stream}
        if is_removed or stream.state == pb.STREAM_DISABLED:
            del live[stream.stream_id]
        if live:
            self._live[stream.table_id] = live

    def _change(self, stream: pb.Stream, fields: pb.Stream) -> None:
        changed = deepcopy(stream)
        changed.MergeFrom(fields)
        self._put(changed)

    def recording_ids(self, table_id: int) -> set[int]:
        """Return the ids of the table's streams that are ENABLING or ENABLED."""
        return {stream.stream_id for stream in self.of(table_id) if stream.state in RECORDING}

    def are_settled(self, table_id: int) -> bool:
        """Whether none of the table's streams is ENABLING or DISABLING, ignoring archive streams."""
        return not any(stream.state in UNSETTLED and not stream.job_json for stream in self.of(table_id))

    def read_by(self, consumer: str) -> pb.Stream | None:
        """Return the oldest hidden stream of an internal reader, or None."""
        return next((one for one in self._records.streams.sorted_where(_is_hidden) if one.consumer == consumer), None)

    def enable(self, table: pb.Table, wanted: Iterable[pb.Stream]) -> None:
        for stream in wanted:
            self._put(new_stream(self._records.head, table, stream))

    def disable(self, stream_ids: Iterable[int]) -> None:
        for stream_id in sorted(stream_ids):
            self._change(self._by_id[stream_id], pb.Stream(state=pb.STREAM_DISABLING))

    def disable_for_deleted_table(self, table: pb.Table) -> None:
        """Disable the streams of a deleted table. They stay readable, unless the table's KMS key was unusable."""
        self.disable(self.recording_ids(table.table_id))
        if table.HasField("key_problem"):
            for stream in [stream for stream in self._by_id.values() if stream.table_id == table.table_id]:
                self._change(stream, pb.Stream(is_unreadable=True))

    def advance(self, command: pb.AdvanceStream) -> int:
        """Advance a stream to its next state. Returns the id of its table, or 0 if nothing changed."""
        stream = self._by_id.get(command.stream_id)
        if stream is None or stream.state != command.left:
            return 0
        match stream.state:
            case pb.STREAM_ENABLING:
                self._change(stream, pb.Stream(state=pb.STREAM_ENABLED))
            case pb.STREAM_DISABLING:
                self._change(stream, pb.Stream(state=pb.STREAM_DISABLED, disabled_at_ms=command.now_ms))
            case pb.STREAM_DISABLED:
                self._put(stream, is_removed=True)
            case _:
                return 0
        return stream.table_id

    def remove_recording(self, stream_id: int) -> pb.Stream | None:
        """Remove an archive stream from the catalog and return it, or return None if it does not exist."""
        stream = self._by_id.get(stream_id)
        if stream is None or not stream.job_json:
            return None
        self._put(stream, is_removed=True)
        return stream

    def roll_over(self, table_id: int) -> bool:
        """Request a shard rollover of a table's public stream. Returns False if the table has no enabled stream."""
        for stream in self.of(table_id):
            if stream.state in RECORDING and not stream.consumer:
                self._change(stream, pb.Stream(rollovers=stream.rollovers + 1))
                return True
        return False
