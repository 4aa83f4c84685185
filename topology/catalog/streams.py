"""The catalog's streams as their readers see them."""

from collections.abc import Mapping
from dataclasses import dataclass

from dynamo.keys import KeySchema
from dynamo.streams.names import stream_arn, stream_label, view_type
from topology.catalog.stream_changes import RECORDING
from topology.catalog.tables import key_schema_of
from wire import catalog_pb2 as pb


@dataclass(frozen=True, slots=True)
class StreamInfo:
    """The reader's view of a Stream message (proto/catalog.proto)."""

    stream_id: int
    table_id: int
    table_name: str
    region: str
    key_schema: KeySchema
    view_type: str
    created_at_ms: int
    state: pb.StreamState
    consumer: str
    label: str
    arn: str

    @property
    def status(self) -> str:
        return pb.StreamState.Name(self.state).removeprefix("STREAM_")

    @property
    def is_recording(self) -> bool:
        return self.state in RECORDING


def arn_of(stream: pb.Stream) -> str:
    return stream_arn(stream.region, stream.table_name, stream_label(stream.created_at_ms))


class StreamIndex:
    """Finds a catalog's streams by the names that readers use. Callers must not modify its dicts."""

    def __init__(self) -> None:
        # The streams that clients may read, by ARN and oldest first, and those among them that have a `consumer`.
        self.readable: dict[str, StreamInfo] = {}
        self.hidden: dict[str, StreamInfo] = {}
        # The archive streams, by `consumer`.
        self.recordings: dict[str, pb.Stream] = {}
        # By table name: how many streams are readable, and the latest creation time among them.
        self._labels: dict[str, tuple[int, int]] = {}

    def last_created_at_ms(self, table_name: str) -> int:
        """Return the creation time of the newest readable stream of any table with this name, or 0."""
        return self._labels.get(table_name, (0, 0))[1]

    def update(self, replaced: Mapping[int, pb.Stream | None], current: Mapping[int, pb.Stream]) -> None:
        """Follow a change of the catalog. Removals come first, because a reset gives an ARN to a new stream."""
        for stream_id, old in replaced.items():
            if old is not None and (stream_id not in current or current[stream_id].is_unreadable):
                self._remove(old)
        for stream_id in sorted(replaced.keys() & current.keys()):
            self._add(current[stream_id])

    def _add(self, stream: pb.Stream) -> None:
        if stream.job_json:
            self.recordings[stream.consumer] = stream
        elif not stream.is_unreadable:
            info = _info(stream)
            count, last_ms = self._labels.get(info.table_name, (0, 0))
            self._labels[info.table_name] = count + (info.arn not in self.readable), max(last_ms, info.created_at_ms)
            self.readable[info.arn] = info
            if info.consumer:
                self.hidden[info.arn] = info

    def _remove(self, stream: pb.Stream) -> None:
        if stream.job_json:
            self.recordings.pop(stream.consumer, None)
        elif (info := self.readable.get(arn_of(stream))) is not None and info.stream_id == stream.stream_id:
            del self.readable[info.arn]
            self.hidden.pop(info.arn, None)
            count, last_ms = self._labels.pop(info.table_name)
            if count > 1:
                self._labels[info.table_name] = count - 1, last_ms


def _info(stream: pb.Stream) -> StreamInfo:
    label = stream_label(stream.created_at_ms)
    return StreamInfo(
        stream_id=stream.stream_id,
        table_id=stream.table_id,
        table_name=stream.table_name,
        region=stream.region,
        key_schema=key_schema_of(stream),
        view_type=view_type(new_image=stream.view.new_image, old_image=stream.view.old_image),
        created_at_ms=stream.created_at_ms,
        state=stream.state,
        consumer=stream.consumer,
        label=label,
        arn=stream_arn(stream.region, stream.table_name, label),
    )
