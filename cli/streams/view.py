"""Formats streams and their records as text, tables and JSON. Pure.

Invariant: control characters in user data are escaped, so they cannot affect the terminal.
"""

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from rich.filesize import decimal
from rich.markup import escape

from dynamo.streams.names import partition_of
from local.base.text_tables import FittedTable
from topology.placement.assignment import CATALOG_PARTITION
from topology.status.health import most_current_replica
from wire import data_pb2 as pb


def json_line(record: Mapping[str, Any]) -> str:
    return _printable(json.dumps(record, ensure_ascii=False, separators=(",", ":")))


def human_line(record: Mapping[str, Any]) -> str:
    """Format a record's time, event type, key and the non-key attributes of its images as one line."""
    change = record["dynamodb"]
    moment = datetime.fromtimestamp(change["ApproximateCreationDateTime"], UTC)
    parts = [f"{moment:%Y-%m-%dT%H:%M:%SZ}", record["eventName"], _attributes(change["Keys"])]
    for label, member in (("old", "OldImage"), ("new", "NewImage")):
        if member in change:
            rest = {name: value for name, value in change[member].items() if name not in change["Keys"]}
            parts.append(f"{label} {{{_attributes(rest)}}}")
    if "userIdentity" in record:
        parts.append("(expired)")
    return _printable("  ".join(parts))


def _printable(line: str) -> str:
    """Apply JSON escapes to DEL, C1 controls and bidirectional marks, which JSON encoders leave unescaped."""
    if line.isprintable():
        return line
    return "".join(letter if letter.isprintable() else json.dumps(letter)[1:-1] for letter in line)


def _attributes(item: Mapping[str, Any]) -> str:
    return " ".join(f"{name if name.isidentifier() else _json(name)}={_value(value)}" for name, value in item.items())


def _value(encoded: Mapping[str, Any]) -> str:
    ((kind, value),) = encoded.items()
    match kind:
        case "N":
            return str(value)
        case "B":
            return f"base64:{value}"
        case "NULL":
            return "null"
        case "M":
            return f"{{{_attributes(value)}}}"
        case "L":
            return f"[{', '.join(map(_value, value))}]"
        case "SS" | "NS" | "BS":
            return f"<<{', '.join(_value({kind[0]: member}) for member in value)}>>"
    return _json(value)


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)


@dataclass(frozen=True, slots=True)
class StreamRow:
    """A listed stream. `size_bytes` sums one replica per partition, and is None if a partition's size is unknown."""

    table: str
    label: str
    arn: str
    status: str
    view: str
    shards: int
    open_shards: int
    size_bytes: int | None
    # The ids of the open shards that no consumer reads.
    unread_shards: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class HistoryRow:
    """The size of one partition's stream records for all streams and regions, and its limit."""

    partition: int
    history_bytes: int
    history_bytes_max: int


def open_shards(description: Mapping[str, Any]) -> set[str]:
    """Return the ids of the shards in a DescribeStream response that still accept records."""
    return {one["ShardId"] for one in description["Shards"] if "EndingSequenceNumber" not in one["SequenceNumberRange"]}


def best_replicas(nodes: Iterable[pb.NodeStatus]) -> list[pb.ReplicaStatus]:
    """Return one replica of each data partition, preferring its leader."""
    by_partition: dict[int, dict[str, pb.ReplicaStatus]] = {}
    for node in nodes:
        for replica in node.replicas:
            by_partition.setdefault(replica.partition, {})[node.node_id] = replica
    best = [
        most_current_replica(by_partition[number]) for number in sorted(by_partition) if number != CATALOG_PARTITION
    ]
    return [replica for replica in best if replica is not None]


def stream_row(
    description: Mapping[str, Any], replicas: Sequence[pb.ReplicaStatus], partitions: int, unread: Collection[int]
) -> StreamRow:
    """Build the listing's row for one stream from its DescribeStream response.

    `replicas` has one replica of each partition. `unread` names the partitions whose shard no consumer is reading.
    """
    arn = description["StreamArn"]
    # A replica reports the sizes of only its largest streams.
    reported = [
        one for one in replicas if arn in one.stream_bytes or sum(one.stream_bytes.values()) == one.history_bytes
    ]
    return StreamRow(
        table=description["TableName"],
        label=description["StreamLabel"],
        arn=arn,
        status=description["StreamStatus"],
        view=description["StreamViewType"],
        shards=len(description["Shards"]),
        open_shards=len(open_shards(description)),
        size_bytes=sum(one.stream_bytes.get(arn, 0) for one in reported) if len(reported) >= partitions else None,
        unread_shards=tuple(sorted(shard for shard in open_shards(description) if partition_of(shard) in unread)),
    )


def stream_table(rows: Iterable[StreamRow]) -> FittedTable:
    numbers = ("shards", "open", "unread", "size")
    table = FittedTable("table", "label", "status", "view", *numbers, numbers=numbers, drops=("label", "open", "view"))
    for row in rows:
        size = "-" if row.size_bytes is None else decimal(row.size_bytes)
        shards = map(str, (row.shards, row.open_shards, len(row.unread_shards)))
        table.add_row(escape(row.table), row.label, row.status, row.view, *shards, size)
    return table


def usage_line(rows: Sequence[HistoryRow]) -> str:
    """Describe the total size of stream records, and the partition that is closest to its limit."""
    if not rows:
        return "no node reported the size of its stream records"
    fullest = max(rows, key=lambda row: row.history_bytes / max(1, row.history_bytes_max))
    used, limit = sum(row.history_bytes for row in rows), sum(row.history_bytes_max for row in rows)
    return (
        f"records use {decimal(used)} of {decimal(limit)}; the fullest partition ({fullest.partition}) uses"
        f" {decimal(fullest.history_bytes)} of {decimal(fullest.history_bytes_max)}"
    )
