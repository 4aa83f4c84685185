"""An immutable view of the catalog's streams for readers, computed once per catalog version.

A new view shares the unchanged streams with the previous one.
"""

from __future__ import annotations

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


def streams_of(catalog: pb.Catalog, previous: Mapping[str, StreamInfo]) -> dict[str, StreamInfo]:
    """Return the streams that clients may read, by ARN and oldest first. Archive streams are left out."""
    known = {(stream.stream_id, stream.state): stream for stream in previous.values()}
    readable = [one for one in catalog.streams if not one.job_json and not one.is_unreadable]
    streams = [known.get((one.stream_id, one.state)) or _info(one) for one in readable]
    return {stream.arn: stream for stream in streams}


def _info(stream: pb.Stream) -> StreamInfo:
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
        label=stream_label(stream.created_at_ms),
        arn=arn_of(stream),
    )
