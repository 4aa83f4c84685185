"""Hot keys are found within a few percent, and neither memory nor stored items grow without bound."""

import random
import tracemalloc
from collections import Counter

import orjson
import pytest

from dynamo.throttling import Limit
from router.capacity.usage import Sample, Usage
from services.capacity.minutes import MINUTE_MS, HotKey, KeyMinute
from services.capacity.rankings import merged_keys
from services.capacity.records import KINDS, key_minutes_of, minutes_of, record_of
from services.capacity.sketch import KEYS_MAX, SAMPLES_MAX, Sketch, downsample
from services.capacity.tallies import Tallies
from topology.catalog.tables import tables_of
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

START_MS = 30_000_000 * MINUTE_MS
PK, SK, GROUP = (pb.KeyAttribute(name=name, type=pb.KEY_S) for name in ("pk", "sk", "group"))


def table_of(table_id=1, units=5, **fields):
    settings = orjson.dumps({"ProvisionedThroughput": {"ReadCapacityUnits": units, "WriteCapacityUnits": units}})
    table = pb.Table(table_id=table_id, name="t", partition_key=PK, sort_key=SK, settings_json=settings, **fields)
    return tables_of(pb.Catalog(tables=[table])).by_id[table_id]


TABLE = table_of()


def key_of(pk, sk="a"):
    return TABLE.key_schema.item_key_of_item({"pk": {"S": pk}, "sk": {"S": sk}})


def usage_of(table_id=1, *, is_write=True, slices=1, rng=random.Random(1)):  # noqa: B008
    return Usage(table_id, table_id, is_write, slices, rng.random)


def records_of(processes, kind):
    return [record_of(tally, kind, f"p{at}") for at, tallies in enumerate(processes) for tally in tallies.all()]


def shares_after(seconds, rate, hot_share_at):
    """The shares of the partition keys when three processes count a load whose other keys are all distinct."""
    rng, processes = random.Random(7), [Tallies() for _ in range(3)]
    hot = key_of("hot")
    for second in range(seconds):
        for number, tallies in enumerate(processes):
            usage = usage_of(rng=rng)
            sampler, share, left = usage.keys, hot_share_at(second), rate // 3
            # Only the requests that are sampled need a key.
            while (left := left - sampler.skipped - 1) >= 0:
                sampler.skipped = 0
                usage.add(1, hot if rng.random() < share else key_of(f"{second}-{number}-{left}"), b"", 1.0)
            tallies.add(TABLE, None, usage, START_MS + second * 1000, is_enforced=False)
    (minute,) = key_minutes_of(records_of(processes, "keys"))
    assert minute.totals["writes"] == pytest.approx(seconds * rate, rel=0.03)
    return {key.attributes["pk"]["S"]: key.weight / minute.totals["writes"] for key in minute.keys["writes"]}


def test_traffic_share_of_a_hot_key_is_estimated_accurately_among_a_million_keys():
    shares = shares_after(seconds=20, rate=60_000, hot_share_at=lambda _second: 0.1)
    assert shares.pop("hot") == pytest.approx(0.1, abs=0.015)
    assert max(shares.values()) < 0.002, "uniform load has no hot key"


def test_a_key_that_becomes_hot_late_in_the_minute_is_found():
    shares = shares_after(seconds=10, rate=600, hot_share_at=lambda second: 0.5 * (second >= 8))
    assert shares["hot"] == pytest.approx(0.1, abs=0.02)


def test_hot_key_sketch_never_overestimates_and_has_a_bounded_error():
    rng, sketch, exact = random.Random(3), Sketch(), Counter()
    for _ in range(50):
        for _ in range(400):
            key, weight = b"%d" % int(rng.paretovariate(0.3)), rng.choice((0.5, 1.0, 7.0))
            exact[key] += weight
            sketch.add(key, Sample(key, b"", weight))
    found = {entry.sample.key: entry.weight for entry in sketch.heaviest()}
    assert KEYS_MAX <= len(found) <= 2 * KEYS_MAX < len(exact)
    assert all(0 <= weight - found.get(key, 0) <= sketch.total / KEYS_MAX for key, weight in exact.items())


def test_downsampling_of_hot_key_samples_is_bounded_and_unbiased():
    usages, keys = [usage_of(table_id) for table_id in range(100)], [b"hot", b"a", b"b", b"c"]
    for usage in usages:
        for key in keys * 30:
            usage.add(1, key, b"", 1.0)
    quiet = usage_of()
    quiet.add(1, b"only", b"", 2.0)
    downsample([*usages, quiet], random.Random(2))
    samples = [sample for usage in usages for sample in usage.keys.samples]
    assert len(samples) <= SAMPLES_MAX + len(usages)
    assert sum(sample.weight for sample in samples if sample.key == b"hot") == pytest.approx(3000, rel=0.15)
    assert quiet.keys.samples == [Sample(b"only", b"", 2.0)]


def test_capacity_usage_of_several_processes_is_merged_per_minute():
    first, second = Tallies(), Tallies()
    cheap, costly = usage_of(), usage_of()
    cheap.add(1, key_of("a"), b"", 2.0)
    costly.add(2, key_of("a"), b"", 9.0)
    costly.add_throttled([Limit.PROVISIONED], key_of("b"), b"", 3.0)
    costly.throttled_requests["PutItem"] = 1
    first.add(TABLE, None, cheap, START_MS + 3000, is_enforced=False)
    first.add(table_of(units=8), None, cheap, START_MS + 9000, is_enforced=False)
    second.add(TABLE, None, costly, START_MS + 3500, is_enforced=True)
    second.add(TABLE, None, cheap, START_MS + MINUTE_MS, is_enforced=False)

    minute, later = minutes_of(records_of([first, second], "numbers"))
    assert (minute.start_ms, later.start_ms, later.writes.enforced_seconds) == (START_MS, START_MS + MINUTE_MS, 0)
    writes, reads = minute.writes, minute.reads
    assert (writes.units, writes.range_units) == ({3: 11.0, 9: 2.0}, {256: {3: 2.0, 9: 2.0}, 512: {3: 9.0}})
    assert (writes.events, writes.smallest, writes.largest) == (3, 2.0, 9.0)
    assert (writes.throttled_events, writes.throttled, writes.throttled_units) == (1, {Limit.PROVISIONED: 1}, {3: 3.0})
    assert writes.throttled_requests == {"PutItem": 1}
    assert writes.enforced_seconds == 1 << 3
    assert (reads.events, reads.capacity.provisioned, reads.capacity.is_write) == (0, 8, False)
    keys = key_minutes_of(records_of([first, second], "keys"))[0].keys
    assert keys["writes"] == [HotKey(key_of("a")[:16], {"pk": {"S": "a"}}, 13.0)]
    assert keys["item_throttled"] == [HotKey(key_of("b")[:16], {"pk": {"S": "b"}, "sk": {"S": "a"}}, 1.0)]


def test_hot_keys_of_a_gsi_are_counted_by_the_gsi_key_and_not_the_table_key():
    table = table_of(indexes=[pb.Index(index_id=2, name="i", kind=pb.INDEX_GLOBAL, partition_keys=[GROUP])])
    usage, tallies = Usage(table_id=1, resource_id=2, is_write=True, slices=1, random=random.random), Tallies()
    for pk in "ab":
        usage.add(1, bytes(16), orjson.dumps({"group": {"S": "g"}, "pk": {"S": pk}}), 1.0)
    tallies.add(table, table.indexes[0], usage, START_MS, is_enforced=False)
    (minute,) = key_minutes_of(records_of([tallies], "keys"))
    assert minute.keys == {"writes": [HotKey(bytes(16), {"group": {"S": "g"}}, 2.0)]}


def test_hot_keys_of_several_minutes_are_summed_and_sorted_by_usage():
    a, b = (HotKey(name.encode(), {"pk": {"S": name}}, weight) for name, weight in (("a", 3.0), ("b", 2.0)))
    minutes = [KeyMinute(5, {"reads": [a, b]}, {"reads": 6.0}), KeyMinute(9, {"reads": [b]}, {"reads": 2.0})]
    assert merged_keys(minutes) == KeyMinute(5, {"reads": [HotKey(b"b", b.attributes, 4.0), a]}, {"reads": 8.0})
    assert merged_keys([]) == KeyMinute(0)


def test_stored_usage_history_fits_the_item_size_limit_in_the_worst_case():
    rng, tallies = random.Random(5), Tallies()
    # Control characters take six bytes each in JSON.
    keys = [key_of(f"{number:04}" + "\x01" * 2044, "\x02" * 1024) for number in range(130)]
    for second in range(60):
        for is_write in (False, True):
            usage = usage_of(is_write=is_write, slices=256)
            usage.range_units = {rng.randrange(64 * 256): rng.randrange(1, 99_999) / 2 for _ in range(100)}
            for key in keys if second == 0 else ():
                usage.add(1, key, b"", 1.0)
                usage.add_throttled([Limit.KEY_RANGE], key, b"", 1.0)
            tallies.add(TABLE, None, usage, START_MS + second * 1000, is_enforced=True)
    assert all(len(records_of([tallies], kind)[0].data.encode()) < 250_000 for kind in KINDS)
    assert len(key_minutes_of(records_of([tallies], "keys"))[0].keys) == 6


@pytest.mark.parametrize(
    ("tables", "minutes", "keys", "key_bytes"), [(400, 1, 2, 9), (1, 300, 3, 9), (20, 1, 30, 2000)]
)
def test_usage_statistics_stay_within_their_memory_budget(tables, minutes, keys, key_bytes):
    budget = 1 << 19
    tallies, infos = Tallies(budget), [table_of(table_id) for table_id in range(1, tables + 1)]
    tracemalloc.start()
    try:
        for minute in range(minutes):
            for table in infos:
                usage = usage_of(table.table_id)
                for number in range(keys):
                    usage.add(1, key_of(str(number).ljust(key_bytes)), b"", 1.0)
                tallies.add(table, None, usage, START_MS + minute * MINUTE_MS, is_enforced=False)
        used = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert budget / 4 < used < 1.5 * budget
    newest = tallies.all()[-1]
    assert (newest.resource_id, newest.start_ms) == (tables, START_MS + (minutes - 1) * MINUTE_MS)
    if key_bytes > 1000:
        assert [tally.writes.events for tally in tallies.all()] == [keys] * tables, "keys are evicted before counts"


def test_reading_a_long_history_keeps_only_the_busiest_key_ranges():
    tallies, usage = Tallies(), usage_of()
    usage.range_units = {key_range: float(key_range) for key_range in range(1, 11)}
    for minute in range(1024):
        tallies.add(TABLE, None, usage, START_MS + minute * MINUTE_MS, is_enforced=False)
    assert list(minutes_of(records_of([tallies], "numbers"))[0].writes.range_units) == [10, 9, 8, 7]
