"""A Scan page that is merged from several partitions equals a sequential scan of the ring."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from property_tests import examples

from router.limits import SCAN_PARTITIONS_AT_ONCE_MAX
from router.operations.range_pages import Page
from router.operations.scan_merge import ScanMerge, SliceRead
from router.routing.partition_map import RangeSlice
from topology.base.ring import initial_boundaries
from wire import data_pb2

pytestmark = pytest.mark.unit

NO_LIMIT, PAGE_BYTES = 0, 1 << 20
# Entries of a slice: (name, size).
Entries = list[tuple[str, int]]


def slices_of(count: int) -> list[RangeSlice]:
    starts = initial_boundaries(count)
    return [
        RangeSlice(number + 1, start, end)
        for number, (start, end) in enumerate(zip(starts, [*starts[1:], b""], strict=True))
    ]


def read(entries: Entries, limit: int, bytes_max: int) -> data_pb2.Result:
    """A node's result for a range read (RangeRead in the protocol)."""
    taken: Entries = []
    total = 0
    stopped = False
    for entry in entries:
        taken.append(entry)
        total += entry[1]
        if len(taken) == limit or total >= bytes_max:
            stopped = True
            break
    return data_pb2.Result(
        status=data_pb2.OK,
        item=b",".join(name.encode() for name, _ in taken),
        count=len(taken),
        scanned=len(taken),
        bytes_read=total,
        last_key=taken[-1][0].encode() if stopped else b"",
    )


def run(partitions: list[Entries], limit: int, bytes_max: int, rng: random.Random) -> tuple[Page, list[SliceRead]]:
    """Complete the reads in random order. Returns the page and all reads."""
    merge = ScanMerge(slices_of(len(partitions)), limit, bytes_max)
    in_flight = merge.begin()
    all_reads = list(in_flight)
    while not merge.ended:
        assert in_flight, "no read is in flight, but the page has not ended"
        slice_read = in_flight.pop(rng.randrange(len(in_flight)))
        assert len({other.position for other in in_flight}) == len(in_flight)
        more = merge.received(slice_read, read(partitions[slice_read.position], slice_read.limit, slice_read.bytes_max))
        all_reads += more
        in_flight += more
    return merge.page, all_reads


def sequential_scan(partitions: list[Entries], limit: int, bytes_max: int) -> data_pb2.Result:
    return read([entry for entries in partitions for entry in entries], limit, bytes_max)


@settings(max_examples=examples(400))
@given(
    sizes=st.lists(st.lists(st.integers(1, 40), max_size=12), min_size=1, max_size=20),
    limit=st.integers(0, 30),
    bytes_max=st.integers(1, 300),
    seed=st.integers(0, 2**32),
)
def test_merged_page_equals_a_sequential_scan(sizes: list[list[int]], limit: int, bytes_max: int, seed: int) -> None:
    partitions = [
        [(f"{p}.{n}", size) for n, size in enumerate(partition_sizes)] for p, partition_sizes in enumerate(sizes)
    ]
    page, _ = run(partitions, limit, bytes_max, random.Random(seed))
    expected = sequential_scan(partitions, limit, bytes_max)
    assert b",".join(page.items) == expected.item
    assert (page.count, page.scanned, page.bytes_read) == (expected.count, expected.scanned, expected.bytes_read)
    assert page.last_key == expected.last_key


def uniform(entries: int, partitions: int = 6, size: int = 100) -> list[Entries]:
    return [[(f"{p}.{n}", size) for n in range(entries)] for p in range(partitions)]


@pytest.mark.parametrize(
    ("partitions", "limit", "read_count"),
    [
        pytest.param(uniform(entries=1000), 10, 1, id="the first partition fills the limit"),
        pytest.param(uniform(entries=11_000), 0, 1, id="a big table needs one partition per page"),
        pytest.param(uniform(entries=3), 0, 6, id="a small table needs each partition once"),
        pytest.param(uniform(entries=3), 12, 4, id="a limit over small partitions"),
        pytest.param(uniform(entries=0), 0, 6, id="an empty table needs each partition once"),
    ],
)
def test_scan_reads_no_more_partitions_than_needed(partitions: list[Entries], limit: int, read_count: int) -> None:
    _, all_reads = run(partitions, limit, PAGE_BYTES, random.Random(1))
    assert len(all_reads) == read_count


def test_scan_reads_the_other_partitions_in_parallel_if_the_first_is_small() -> None:
    merge = ScanMerge(slices_of(6), NO_LIMIT, PAGE_BYTES)
    (first,) = merge.begin()
    assert [slice_read.position for slice_read in merge.received(first, read([("a", 10)], NO_LIMIT, PAGE_BYTES))] == [
        1,
        2,
        3,
        4,
        5,
    ]


def test_number_of_parallel_reads_is_bounded() -> None:
    merge = ScanMerge(slices_of(200), NO_LIMIT, PAGE_BYTES)
    (first,) = merge.begin()
    assert len(merge.received(first, read([("a", 10)], NO_LIMIT, PAGE_BYTES))) == SCAN_PARTITIONS_AT_ONCE_MAX


def test_scan_resumed_near_the_end_of_a_partition_does_not_over_prefetch() -> None:
    starts = initial_boundaries(4)
    tail = (int.from_bytes(starts[1], "big") - (1 << 100)).to_bytes(16, "big")
    slices = [RangeSlice(1, tail + b"key", starts[1]), *slices_of(4)[1:]]
    merge = ScanMerge(slices, NO_LIMIT, PAGE_BYTES)
    (first,) = merge.begin()
    assert len(merge.received(first, read([("a", 1000)], NO_LIMIT, PAGE_BYTES))) == 1, (
        "three would be read and thrown away"
    )


def test_partition_results_arriving_after_the_page_is_full_are_ignored() -> None:
    merge = ScanMerge(slices_of(3), NO_LIMIT, PAGE_BYTES)
    (first,) = merge.begin()
    second, third = merge.received(first, read([("a", 10)], NO_LIMIT, PAGE_BYTES))
    full = data_pb2.Result(status=data_pb2.OK, scanned=1, count=1, bytes_read=PAGE_BYTES, last_key=b"{}", item=b"x")
    assert merge.received(second, full) == []
    assert merge.ended
    assert merge.received(third, read([("c", 10)], NO_LIMIT, PAGE_BYTES)) == []
    assert merge.page.items == [b"a", b"x"]
