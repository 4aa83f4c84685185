"""Encodes tallies as stored records, each well below the item size limit, and sums those of all processes. Pure.

A tally is stored as two records, so that reading the numbers does not fetch the keys.
"""

import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterable
from heapq import nlargest
from itertools import groupby
from typing import Any, Final, Literal, NamedTuple

import orjson

from dynamo.keys import partition_hash
from dynamo.throttling import Limit
from services.capacity.minutes import Flow, HotKey, KeyMinute, Minute, Samples, add_samples
from services.capacity.rankings import merged_keys
from services.capacity.sketch import Sketch
from services.capacity.tallies import Tally, add_counts, add_events, key_names
from topology.catalog.capacity import Capacity
from topology.catalog.tables import TableInfo

Kind = Literal["numbers", "keys"]
KINDS: Final[tuple[Kind, ...]] = ("numbers", "keys")

# The size limit for each ranking of a record. A record has at most six rankings.
RANKING_BYTES_MAX: Final = 40_000
# The hottest keys are always stored, and further ones only if they have a noticeable share.
TOP_KEYS: Final = 25
SHARE_MIN: Final = 1 / 128
# The approximate totals that a read returns over all its minutes: key ranges per flow, and keys per ranking.
READ_RANGES_MAX: Final = 4096
READ_KEYS_MAX: Final = 32_768
_RANGES_MIN: Final = 2


class Record(NamedTuple):
    # The item's sort key: `KIND/MINUTE/WRITER/NUMBER`.
    name: str
    data: str

    @property
    def start_ms(self) -> int:
        return int(self.name.split("/")[1])


def name_at(kind: Kind, time_ms: int) -> str:
    """Return the sort key that separates the records of minutes starting before `time_ms` from later records."""
    return f"{kind}/{max(0, time_ms):014}"


def record_of(tally: Tally, kind: Kind, writer: str) -> Record:
    """Encode a tally's numbers or keys. `writer` must be unique to this run of the process."""
    data = _numbers_data(tally) if kind == "numbers" else _keys_data(tally)
    return Record(f"{name_at(kind, tally.start_ms)}/{writer}/{tally.number}", data)


def _numbers_data(tally: Tally) -> str:
    content = {"updated_ms": tally.updated_ms, "reads": tally.reads, "writes": tally.writes}
    if tally.requests:
        content["requests"] = [[*metric, *samples] for metric, samples in tally.requests.items()]
    # `default=list` serializes a Capacity as a list.
    encoded = orjson.dumps(content, default=list, option=orjson.OPT_NON_STR_KEYS)
    return b64encode(zlib.compress(encoded, 1)).decode()


def _keys_data(tally: Tally) -> str:
    partition, sort = key_names(tally.table, tally.index)
    content = {
        ranking: {
            "total": sketch.total,
            "keys": _listed(sketch, tally.table, partition + sort if ranking.startswith("item_") else partition),
        }
        for ranking, sketch in tally.sketches.items()
    }
    return orjson.dumps(content).decode()


def _listed(sketch: Sketch, table: TableInfo, names: tuple[str, ...]) -> list[orjson.Fragment]:
    listed: list[orjson.Fragment] = []
    size_bytes = 0
    for entry in sketch.heaviest():
        if len(listed) >= TOP_KEYS and entry.weight < sketch.total * SHARE_MIN:
            break
        found = entry.sample.attributes(table)
        attributes = {name: found[name] for name in names if name in found}
        encoded = orjson.dumps([partition_hash(entry.sample.key).hex(), attributes, entry.weight])
        size_bytes += len(encoded)
        if size_bytes > RANKING_BYTES_MAX:
            break
        listed.append(orjson.Fragment(encoded))
    return listed


def minutes_of(records: Iterable[Record]) -> list[Minute]:
    """Sum `numbers` records by minute, oldest first. The more minutes there are, the fewer key ranges each keeps."""
    grouped = _by_minute(records)
    ranges_max = max(_RANGES_MIN, READ_RANGES_MAX // max(1, len(grouped)))
    minutes = []
    for start_ms, texts in grouped.items():
        parts = [orjson.loads(zlib.decompress(b64decode(text))) for text in texts]
        parts.sort(key=lambda part: part["updated_ms"])
        reads, writes = (_flow_of([part[name] for part in parts], ranges_max) for name in ("reads", "writes"))
        minutes.append(minute := Minute(start_ms, reads, writes))
        for part in parts:
            for name, operation, *values in part.get("requests", ()):
                add_samples(minute.requests, (name, operation), Samples(*values))
    return minutes


def _flow_of(parts: list[dict[str, Any]], ranges_max: int) -> Flow:
    flow = Flow(Capacity(*parts[-1]["capacity"]))
    for part in parts:
        flow.enforced_seconds |= part["enforced_seconds"]
        add_events(flow, part["events"], part["smallest"], part["largest"])
        _add_seconds(flow.units, part["units"])
        for key_range, seconds in part["range_units"].items():
            _add_seconds(flow.range_units.setdefault(int(key_range), {}), seconds)
        flow.throttled_events += part["throttled_events"]
        add_counts(flow.throttled, ((Limit(limit), count) for limit, count in part["throttled"].items()))
        add_counts(flow.throttled_requests, part["throttled_requests"].items())
        _add_seconds(flow.throttled_units, part["throttled_units"])
    busiest = nlargest(ranges_max, flow.range_units.items(), key=lambda pair: max(pair[1].values(), default=0.0))
    flow.range_units = dict(busiest)
    return flow


def _add_seconds(sums: dict[int, float], stored: dict[str, float]) -> None:
    add_counts(sums, zip(map(int, stored), stored.values(), strict=True))


def key_minutes_of(records: Iterable[Record]) -> list[KeyMinute]:
    """Sum `keys` records by minute, oldest first. The more minutes there are, the fewer keys each keeps."""
    grouped = _by_minute(records)
    keys_max = max(TOP_KEYS, READ_KEYS_MAX // max(1, len(grouped)))
    return [
        merged_keys([_key_minute_of(start_ms, text) for text in texts], keys_max) for start_ms, texts in grouped.items()
    ]


def _key_minute_of(start_ms: int, text: str) -> KeyMinute:
    minute = KeyMinute(start_ms)
    for ranking, stored in orjson.loads(text).items():
        minute.totals[ranking] = stored["total"]
        minute.keys[ranking] = [HotKey(bytes.fromhex(ring), key, weight) for ring, key, weight in stored["keys"]]
    return minute


def _by_minute(records: Iterable[Record]) -> dict[int, list[str]]:
    groups = groupby(sorted(records), key=lambda record: record.start_ms)
    return {start_ms: [record.data for record in group] for start_ms, group in groups}
