"""Generates the lines of an export's data files from a replay of the archive.

Invariant: an export always produces the same lines in the same order, regardless of the key at which it resumes.
"""

from collections.abc import Iterator
from itertools import dropwhile, takewhile
from typing import NamedTuple, Protocol

import orjson

from dynamo.ion_text import ion_struct
from dynamo.keys import KeySchema
from dynamo.queries.ranges import KeyRange
from dynamo.records import record_json, record_size
from dynamo.values import Item
from runtime.json_type import Json
from services.exports.export_filter import ExportFilter


class Source(Protocol):
    """The part of services.archive.replay.Replay that an export uses."""

    def items(self, after: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the key and record of each item after the key `after`."""
        ...

    def differences(self, after: bytes) -> Iterator[tuple[bytes, int, bytes, bytes]]:
        """Yield (key, last write time in microseconds, old record, new record) for each changed item."""
        ...


class Line(NamedTuple):
    """The output for one item. `text` is empty if the filter drops the item."""

    key: bytes
    read_bytes: int
    text: bytes


class Lines:
    def __init__(self, description: Json, key_schema: KeySchema, key_range: KeyRange | None = None) -> None:
        """`key_range`, if given, replaces the range of keys that the export's filter computes.

        Pass it if the table hashes its keys with a secret (`KeySchema.hash_key`) that `key_schema` lacks, because the
        filter's range is then wrong.
        """
        self._key_schema = key_schema
        self._filter = ExportFilter(description.get("FilterSpecification", {}), key_schema)
        self._keys = key_range or self._filter.keys
        self._is_ion = description["ExportFormat"] == "ION"
        self._view = description.get("IncrementalExportSpecification", {}).get("ExportViewType")

    def read(self, source: Source, after: bytes) -> Iterator[Line]:
        """Yield the lines of all items after the key `after`. Blocks while the source reads."""
        after, accepts = after or self._keys.start[:-1], self._filter.accepts
        if self._view is None:
            for key, record in self._in_range(source.items(after)):
                yield Line(key, record_size(record), self._item(record) if accepts(record) else b"")
        else:
            for key, time_us, old, new in self._in_range(source.differences(after)):
                text = self._change(key, time_us, old, new) if accepts(new or old) else b""
                yield Line(key, sum(record_size(record) for record in (old, new) if record), text)

    def _in_range[Row: (tuple[bytes, bytes], tuple[bytes, int, bytes, bytes])](
        self, rows: Iterator[Row]
    ) -> Iterator[Row]:
        start, end = self._keys
        return takewhile(lambda row: not end or row[0] < end, dropwhile(lambda row: row[0] < start, rows))

    def _item(self, record: bytes) -> bytes:
        if self._is_ion:
            return _ion_line("Item", self._filter.image(record))
        item = orjson.dumps(self._filter.image(record)) if self._filter.projects else record_json(record)
        return b'{"Item":%b}\n' % item

    def _change(self, key: bytes, time_us: int, old: bytes, new: bytes) -> bytes:
        keys = {"Keys": _by_name(self._key_schema.key_of_item_key(key))}
        metadata = {"Metadata": {"WriteTimestampMicros": {"N": str(time_us)}}}
        records = {"OldImage": old if self._view == "NEW_AND_OLD_IMAGES" else b"", "NewImage": new}
        images = {name: _by_name(self._filter.image(record)) for name, record in records.items() if record}
        # The members are in the same order as in DynamoDB's exports, which differs between the formats.
        if self._is_ion:
            return _ion_line("Record", {name: {"M": part} for name, part in (keys | metadata | images).items()})
        return orjson.dumps(metadata | keys | images) + b"\n"


def _by_name(item: Item) -> Item:
    ordered: Item = orjson.loads(orjson.dumps(item, option=orjson.OPT_SORT_KEYS))
    return ordered


def _ion_line(name: str, item: Item) -> bytes:
    return f"$ion_1_0 {{{name}:{ion_struct(item)}}}\n".encode()
