"""Pages of Query and Scan: what they contain, how they share the event loop, and which replicas serve them."""

import math
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import orjson
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from node_support import end_turn, propose
from property_tests import examples
from refusals import refused

from dynamo.limits import PAGE_BYTES_MAX
from dynamo.records import encode_record
from dynamo.values import Item, decode_item, item_size
from dynamo.vectors import encode_entry
from node.base.interfaces import compute_at_once
from node.evaluation import range_pages
from node.evaluation.range_pages import Page, RangeReader, Rows, TableGone
from node.machine.state import PartitionState
from node.reads import range_slices
from node.reads.range_slices import CALLBACK_S, CALLBACK_UNITS, READ_S_MAX, RangeSlices
from node.sessions.router import QUEUED_BYTES_MAX, RouterSession
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from node.storage.rocks import RocksStore
from replication.ports import Family, Miss, Store
from runtime.clock import ManualClock
from runtime.hybrid_clock import HybridClock
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2, log_pb2

pytestmark = pytest.mark.unit

GROUP, TABLE, INDEX = 4, 7, 9
UNITS = 1 << 30


class Replica:
    """The state of one replica, with rows written directly to its store."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self.state = PartitionState(store, GROUP, HybridClock(ManualClock()))

    def put(self, key: bytes, item: Item, *, table_id: int = TABLE) -> None:
        self._put(keyspace.item_key(table_id, key), encode_record(item))

    def add_index_entry(self, entry_key: bytes, item_key: bytes, size: int) -> None:
        self._put(keyspace.item_key(INDEX, entry_key), size.to_bytes(4, "big") + item_key)

    def _put(self, logical_key: bytes, value: bytes) -> None:
        self.store.put(Family.DATA, keyspace.prefix(GROUP, self.state.generation) + logical_key, value)
        self.store.write_batch()

    def page(self, units: int = UNITS, **fields: Any) -> Page:
        reader = reader_of(self.state, **fields)
        while not reader.is_done:
            reader.step(units)
        return reader.page()


def reader_of(rows: Rows, **fields: Any) -> RangeReader:
    return RangeReader(rows, operation(**fields), ManualClock().monotonic)


def operation(
    *, expressions: dict[str, Any] | None = None, kind: data_pb2.OperationKind = data_pb2.RANGE_EVENTUAL, **fields: Any
) -> data_pb2.Operation:
    fields = {"key_names": ["k"], "bytes_max": PAGE_BYTES_MAX, **fields}
    return data_pb2.Operation(
        id=1,
        partition=GROUP,
        kind=kind,
        table_id=TABLE,
        expressions=orjson.dumps(expressions) if expressions else b"",
        range=data_pb2.RangeRead(**fields),
    )


def numbered(number: int, **more: Any) -> Item:
    return {"k": {"S": f"{number:03d}"}, "v": {"S": f"{number:03d}"}, **more}


def key_of(number: int) -> bytes:
    return b"%03d" % number


def items_of(page: Page | data_pb2.Result) -> list[Item]:
    encoded = page.items if isinstance(page, Page) else page.item
    items: list[Item] = orjson.loads(b"[" + encoded + b"]")
    return items


def numbers_of(page: Page | data_pb2.Result) -> list[int]:
    return [int(item["v"]["S"]) for item in items_of(page)]


def last_of(page: Page | data_pb2.Result) -> int | None:
    return int(decode_item(page.last_key)["k"]["S"]) if page.last_key else None


def count_page(count: int, scanned: int, bytes_read: int, fetched_units: int = 0, last_key: bytes = b"") -> Page:
    return Page(b"", count, scanned, bytes_read, fetched_units, last_key)


def open_store(kind: str, directory: Path) -> Store:
    """Return a store in which all rows are cached, and stay so because its clock stands still."""
    if kind == "memory":
        return MemoryStore()
    store = RocksStore(directory, memtable_bytes=1 << 20, block_cache_bytes=1 << 24, wall_ms=lambda: 0)
    store.load([Miss(Family.DATA, b"", b"\xff")])
    return store


@pytest.fixture(params=["rocks", "memory"])
def replica(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Replica]:
    store = open_store(request.param, tmp_path)
    yield Replica(store)
    store.close()


@pytest.fixture(scope="module", params=["rocks", "memory"])
def ten_rows(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Replica]:
    """Shared by the tests that only read."""
    store = open_store(request.param, tmp_path_factory.mktemp("ten"))
    yield with_ten_rows(Replica(store))
    store.close()


def with_ten_rows(replica: Replica) -> Replica:
    """Add ten rows of equal size, and one row to each of the neighbouring tables."""
    for number in range(10):
        replica.put(key_of(number), numbered(number))
    replica.put(b"", {"k": {"S": "next table"}}, table_id=TABLE + 1)
    replica.put(b"\xff", {"k": {"S": "table before"}}, table_id=TABLE - 1)
    return replica


SIZE = item_size(numbered(0))
ALL = list(range(10))
LAST_KEY_3 = b'{"k":{"S":"003"}}'


# ---------------------------------------------------------------------------------------------- which entries
@pytest.mark.parametrize(
    ("fields", "numbers", "last"),
    [
        pytest.param({}, ALL, None, id="all rows of the table and none of its neighbours"),
        pytest.param({"backward": True}, ALL[::-1], None, id="everything backward"),
        pytest.param({"start": b"003", "end": b"006"}, [3, 4, 5], None, id="start inclusive, end exclusive"),
        pytest.param({"start": b"003", "end": b"006", "backward": True}, [5, 4, 3], None, id="a range backward"),
        pytest.param({"start": b"0035", "end": b"0055"}, [4, 5], None, id="bounds between keys"),
        pytest.param({"start": b"0035", "end": b"0055", "backward": True}, [5, 4], None, id="between keys, backward"),
        pytest.param({"start": b"5", "end": b"6"}, [], None, id="an empty range has no last key"),
        pytest.param({"limit": 3}, [0, 1, 2], 2, id="a limit ends the page"),
        pytest.param({"limit": 3, "backward": True}, [9, 8, 7], 7, id="a limit backward"),
        pytest.param({"limit": 10}, ALL, 9, id="a limit reached by the last entry still gives a last key"),
        pytest.param({"limit": 11}, ALL, None, id="a limit that is not reached gives none"),
        pytest.param({"bytes_max": 3 * SIZE}, [0, 1, 2], 2, id="the entry that reaches the byte limit is included"),
        pytest.param({"bytes_max": 3 * SIZE + 1}, [0, 1, 2, 3], 3, id="the entry over the limit is included"),
        pytest.param({"bytes_max": 10 * SIZE}, ALL, 9, id="the byte limit at the last entry gives a last key"),
        pytest.param({"bytes_max": 1}, [0], 0, id="a page has at least one entry"),
        pytest.param({"bytes_max": 5 * SIZE, "limit": 2}, [0, 1], 1, id="the count limit is reached first"),
        pytest.param({"bytes_max": 2 * SIZE, "limit": 5}, [0, 1], 1, id="the byte limit is reached first"),
    ],
)
@pytest.mark.parametrize("units", [1, 20, UNITS], ids=["one entry per slice", "several entries per slice", "one slice"])
def test_range_read_respects_its_bounds_direction_and_limits(
    ten_rows: Replica, fields: dict[str, Any], numbers: list[int], last: int | None, units: int
) -> None:
    page = ten_rows.page(units, **fields)
    assert (numbers_of(page), last_of(page)) == (numbers, last)
    assert (page.count, page.scanned, page.bytes_read) == (len(numbers), len(numbers), len(numbers) * SIZE)


def test_a_page_ends_at_one_megabyte_even_if_the_request_allows_more(replica: Replica) -> None:
    for number in range(5):
        replica.put(key_of(number), numbered(number, fill={"S": "x" * 350_000}))
    assert [numbers_of(replica.page(bytes_max=bytes_max)) for bytes_max in (0, 1 << 31)] == [[0, 1, 2]] * 2


def test_page_contains_items_in_their_stored_encoding(replica: Replica) -> None:
    item: Item = {"z": {"L": [{"NULL": True}, {"B": "AA=="}]}, "k": {"S": "ü"}, "a": {"N": "1.5"}}
    replica.put(b"k", item)
    assert replica.page().items == encode_record(item)[4:]


# ---------------------------------------------------------------------------------------------- expressions
EVEN = {"filter": "v IN (:a, :b, :c)", "values": {":a": {"S": "000"}, ":b": {"S": "002"}, ":c": {"S": "004"}}}


@pytest.mark.parametrize(
    ("fields", "numbers", "scanned", "last"),
    [
        pytest.param({}, [0, 2, 4], 10, None, id="filtered items count as scanned"),
        pytest.param({"limit": 4}, [0, 2], 4, 3, id="the count limit includes filtered items"),
        pytest.param({"bytes_max": 2 * SIZE}, [0], 2, 1, id="the byte limit includes filtered items"),
        pytest.param({"start": b"005"}, [], 5, None, id="nothing passes"),
    ],
)
def test_filter_expression_is_applied_after_the_page_item_and_size_limits(
    ten_rows: Replica, fields: dict[str, Any], numbers: list[int], scanned: int, last: int | None
) -> None:
    page = ten_rows.page(expressions=EVEN, **fields)
    assert (numbers_of(page), last_of(page)) == (numbers, last)
    assert (page.count, page.scanned, page.bytes_read) == (len(numbers), scanned, scanned * SIZE)
    counted = ten_rows.page(expressions=EVEN, count_only=True, **fields)
    assert counted == count_page(page.count, page.scanned, page.bytes_read, last_key=page.last_key)


def test_count_only_read_returns_no_items(ten_rows: Replica) -> None:
    assert ten_rows.page(count_only=True, limit=4) == count_page(
        count=4, scanned=4, bytes_read=4 * SIZE, last_key=LAST_KEY_3
    )


def test_projection_does_not_affect_the_filter_or_the_bytes_read(ten_rows: Replica) -> None:
    page = ten_rows.page(expressions={**EVEN, "projection": "#k", "names": {"#k": "k"}})
    assert items_of(page) == [{"k": {"S": f"00{number}"}} for number in (0, 2, 4)]
    assert page.bytes_read == 10 * SIZE


def test_an_invalid_filter_expression_is_a_validation_error(ten_rows: Replica) -> None:
    with refused("ValidationException", "Invalid FilterExpression"):
        ten_rows.page(expressions={"filter": "v = :undefined"})


# ---------------------------------------------------------------------------------------------- local indexes
PROJECTED = ["k", "v"]


@pytest.fixture
def indexed(replica: Replica) -> Replica:
    """Six items, indexed in reverse order. Each entry projects k and v, and has a recorded size of 100 bytes."""
    for number in range(6):
        replica.put(key_of(number), numbered(number, more={"S": "m" * 5000}))
        replica.add_index_entry(key_of(9 - number), key_of(number), size=100)
    return replica


@pytest.mark.parametrize(
    ("fields", "numbers", "has_more", "units", "last"),
    [
        pytest.param({}, [5, 4, 3, 2, 1, 0], True, 0, None, id="all attributes projected"),
        pytest.param({"projected": PROJECTED}, [5, 4, 3, 2, 1, 0], False, 0, None, id="only projected attributes"),
        pytest.param({"projected": PROJECTED, "fetch": True, "limit": 2}, [5, 4], True, 4, 4, id="the rest is fetched"),
        pytest.param({"projected": PROJECTED, "backward": True, "limit": 2}, [0, 1], False, 0, 1, id="backward"),
        pytest.param({"projected": PROJECTED, "bytes_max": 250}, [5, 4, 3], False, 0, 3, id="entry sizes count"),
        pytest.param({"start": b"005", "end": b"007"}, [4, 3], True, 0, None, id="a range of index keys"),
    ],
)
@pytest.mark.parametrize("slice_units", [1, UNITS], ids=["one entry per slice", "one slice"])
def test_lsi_query_respects_the_projection_and_page_limits(
    indexed: Replica,
    fields: dict[str, Any],
    numbers: list[int],
    has_more: bool,
    units: int,
    last: int | None,
    slice_units: int,
) -> None:
    page = indexed.page(slice_units, index_id=INDEX, **fields)
    assert (numbers_of(page), last_of(page)) == (numbers, last)
    assert [set(item) for item in items_of(page)] == [{"k", "v", "more"} if has_more else {"k", "v"}] * len(numbers)
    assert (page.scanned, page.bytes_read, page.fetched_units) == (len(numbers), 100 * len(numbers), units)


@pytest.mark.parametrize(
    ("fetch", "count"), [pytest.param(False, 0, id="not fetched"), pytest.param(True, 6, id="fetched")]
)
def test_lsi_filter_can_use_unprojected_attributes_when_base_items_are_fetched(
    indexed: Replica, fetch: bool, count: int
) -> None:
    fields: dict[str, Any] = {"index_id": INDEX, "projected": PROJECTED, "fetch": fetch}
    expressions = {"filter": "attribute_exists(more)"}
    assert indexed.page(expressions=expressions, **fields).count == count
    assert indexed.page(expressions=expressions, count_only=True, **fields).count == count


def test_count_query_on_an_lsi_is_charged_for_items_fetched_from_the_table(indexed: Replica) -> None:
    assert indexed.page(index_id=INDEX, count_only=True) == count_page(count=6, scanned=6, bytes_read=600)
    fetched = indexed.page(index_id=INDEX, count_only=True, fetch=True, projected=PROJECTED, limit=3)
    assert fetched == count_page(count=3, scanned=3, bytes_read=300, fetched_units=6, last_key=LAST_KEY_3)


def test_index_entry_that_points_to_a_missing_item_raises_an_error(replica: Replica) -> None:
    replica.add_index_entry(b"entry", b"nothing", size=10)
    with pytest.raises(LookupError, match="points to an item"):
        replica.page(index_id=INDEX)


# ---------------------------------------------------------------------------------------------- between slices
def test_range_read_in_progress_continues_after_a_raft_snapshot_is_installed(replica: Replica) -> None:
    """A changed item is read once, in its old or new version. An index entry and its item come from the same state."""
    ten_rows = with_ten_rows(replica)
    for number in range(10):
        ten_rows.add_index_entry(key_of(number), key_of(number), size=10)
    rows, entries = reader_of(ten_rows.state), reader_of(ten_rows.state, index_id=INDEX, backward=True)
    rows.step(1)
    entries.step(1)
    installer = ten_rows.state.begin_install()
    for number in range(0, 10, 3):
        item = encode_record(numbered(number + 100))
        installer.put(keyspace.item_key(TABLE, key_of(number)), item)
        installer.put(keyspace.item_key(INDEX, key_of(number)), (10).to_bytes(4, "big") + key_of(number))
    installer.commit(50)
    end_turn(ten_rows.state, ten_rows.store)
    for reader in (rows, entries):
        while not reader.is_done:
            reader.step(1)
    assert numbers_of(rows.page()) == [0, 103, 106, 109]
    assert numbers_of(entries.page()) == [9, 106, 103, 100]


@pytest.mark.parametrize("dropped", [TABLE, INDEX], ids=["table", "index"])
def test_dropping_the_table_or_index_in_the_middle_of_a_page_raises_table_gone(indexed: Replica, dropped: int) -> None:
    reader = reader_of(indexed.state, index_id=INDEX)
    reader.step(1)
    indexed.state.dropped_tables.add(dropped)
    with pytest.raises(TableGone):
        reader.step(1)


# ---------------------------------------------------------------------------------------------- random pages
ROWS = st.dictionaries(st.binary(min_size=1, max_size=2), st.integers(0, 40), max_size=25)


def expected_page(rows: dict[bytes, int], fields: dict[str, Any], filtered: bool) -> Page:
    """Compute the page with a simple reference implementation."""
    chosen = sorted(key for key in rows if fields["start"] <= key and (not fields["end"] or key < fields["end"]))
    if fields["backward"]:
        chosen.reverse()
    items, bytes_read, scanned, last_key = [], 0, 0, b""
    for key in chosen:
        item = item_at(key, rows[key])
        scanned, bytes_read = scanned + 1, bytes_read + item_size(item)
        if not filtered or len(item["v"]["S"]) > 20:
            items.append(orjson.dumps(item))
        if scanned == fields["limit"] or bytes_read >= fields["bytes_max"]:
            last_key = orjson.dumps({"k": item["k"]})
            break
    return Page(b",".join(items), len(items), scanned, bytes_read, 0, last_key)


def item_at(key: bytes, length: int) -> Item:
    return {"k": {"S": key.hex()}, "v": {"S": "x" * length}}


@settings(max_examples=examples(60), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    rows=ROWS,
    fields=st.fixed_dictionaries(
        {
            "start": st.binary(max_size=2),
            "end": st.binary(max_size=2),
            "backward": st.booleans(),
            "limit": st.integers(0, 8),
            "bytes_max": st.integers(1, 400),
        }
    ),
    filtered=st.booleans(),
    units=st.integers(1, 100),
)
@pytest.mark.parametrize("kind", ["rocks", "memory"])
def test_random_range_reads_return_the_same_page_as_a_reference_model(
    tmp_path_factory: pytest.TempPathFactory,
    kind: str,
    rows: dict[bytes, int],
    fields: dict[str, Any],
    filtered: bool,
    units: int,
) -> None:
    directory = tmp_path_factory.mktemp("page")
    store = open_store(kind, directory)
    try:
        replica = Replica(store)
        for key, length in rows.items():
            replica.put(key, item_at(key, length))
        expressions = {"filter": "size(v) > :n", "values": {":n": {"N": "20"}}} if filtered else None
        page = replica.page(units, expressions=expressions, **fields)
        assert page == expected_page(rows, fields, filtered)
    finally:
        store.close()


@settings(max_examples=examples(40))
@given(rows=ROWS, limit=st.integers(1, 5), backward=st.booleans(), units=st.integers(1, 40))
def test_successive_pages_contain_every_row_once(
    rows: dict[bytes, int], limit: int, backward: bool, units: int
) -> None:
    replica = Replica(MemoryStore())
    for key, length in rows.items():
        replica.put(key, item_at(key, length))
    seen, start, end = [], b"", b""
    for _page in range(len(rows) + 1):
        page = replica.page(units, start=start, end=end, limit=limit, backward=backward)
        seen += [bytes.fromhex(item["k"]["S"]) for item in items_of(page)]
        if not page.last_key:
            break
        start, end = (start, seen[-1]) if backward else (seen[-1] + b"\x00", end)
    assert seen == sorted(rows, reverse=backward)


# ---------------------------------------------------------------------------------------------- sharing the loop
class Slices:
    """RangeSlices with callbacks that the test runs explicitly, and a session that collects the responses.

    The clock advances only when an item is read through an index, by `read_s` each time.
    """

    def __init__(self, rows: int, read_s: float = 0.0) -> None:
        self.clock = ManualClock()
        self._read_s = read_s
        self.replica = Replica(MemoryStore())
        for number in range(rows):
            self.replica.put(b"%06d" % number, numbered(number))
        self.callbacks = 0
        self.slices = RangeSlices(self._called, self.clock.monotonic, compute_at_once, pytest.fail)
        self.session = RouterSession(lambda _session: None)
        self._next_id = 0

    def _called(self) -> None:
        self.callbacks += 1

    # -- node.evaluation.range_pages.Rows
    @property
    def lineage(self):
        return self.replica.state.lineage

    @property
    def vector_blocks(self):
        return self.replica.state.vector_blocks

    @property
    def dropped_tables(self) -> set[int]:
        return self.replica.state.dropped_tables

    def scan_cached(self, start: bytes, end: bytes, *, backward: bool = False) -> Iterator[tuple[bytes, bytes]]:
        return self.replica.state.scan_cached(start, end, backward=backward)

    def get_cached(self, logical_key: bytes) -> bytes | None:
        self.clock.advance(self._read_s)
        return self.replica.state.get(logical_key)

    def submit(self, **fields: Any) -> int:
        self._next_id += 1
        request = operation(**fields)
        request.id = self._next_id
        self.slices.read(self, self.session, request)
        return self._next_id

    def run_all(self) -> int:
        """Run callbacks until none is scheduled, and return their number."""
        runs = 0
        while self.callbacks:
            assert self.callbacks == 1, "at most one callback is scheduled"
            self.callbacks = 0
            runs += 1
            self.slices.run()
        return runs

    def responses(self) -> dict[int, data_pb2.Result]:
        """Return the responses since the last call, in order."""
        results: dict[int, data_pb2.Result] = {}
        while (frame := self.session.take_frame()).results:
            results |= {result.id: result for result in frame.results}
        return results

    def statuses(self) -> dict[int, int]:
        return {number: result.status for number, result in self.responses().items()}


@pytest.mark.parametrize("other_work_s", [0.0, 0.2], ids=["idle node", "busy node"])
def test_vector_search_reads_rows_incrementally_and_scores_them_in_a_thread(other_work_s: float) -> None:
    slices, jobs, vector = Slices(rows=0), [], bytes(4096)
    slices.slices = RangeSlices(slices._called, slices.clock.monotonic, lambda *job: jobs.append(job), pytest.fail)
    for number in range(300):
        slices.replica._put(keyspace.item_key(TABLE, key_of(number)), encode_entry(numbered(number), "e", vector))
    search = data_pb2.VectorSearch(attribute="e", distance="COSINE", vector=vector, top_k=2, below=math.inf)
    request = slices.submit(search=search, expressions={"projection": None, "names": None})
    turns = 0
    while slices.callbacks:
        turns, slices.callbacks = turns + 1, 0
        slices.clock.advance(other_work_s)
        slices.slices.run()
    assert not slices.responses()
    assert other_work_s or turns > 10
    compute_at_once(*jobs.pop())
    slices.run_all()
    page = slices.responses()[request]
    assert page.last_key == key_of(page.scanned - 1)
    assert list(map(decode_item, data_pb2.VectorMatches.FromString(page.item).items)) == [numbered(0), numbered(1)]


def test_vector_search_is_skipped_if_it_times_out_while_queued() -> None:
    slices, jobs, vector = Slices(rows=0), [], bytes(4)
    slices.slices = RangeSlices(slices._called, slices.clock.monotonic, lambda *job: jobs.append(job), pytest.fail)
    slices.replica._put(keyspace.item_key(TABLE, key_of(0)), encode_entry(numbered(0), "e", vector))
    search = data_pb2.VectorSearch(attribute="e", distance="COSINE", vector=vector, top_k=1, below=math.inf)
    slices.submit(search=search, expressions={"projection": None, "names": None})
    ((score, _),) = jobs
    slices.clock.advance(60)
    with pytest.raises(TimeoutError):
        score()


def test_small_range_read_completes_without_yielding_to_the_event_loop() -> None:
    slices = Slices(50)
    number = slices.submit()
    assert numbers_of(slices.responses()[number]) == list(range(50))
    slices.run_all()
    assert slices.responses() == {}


def test_long_read_yields_to_the_event_loop_so_that_small_reads_finish_first() -> None:
    slices = Slices(5 * CALLBACK_UNITS)
    long = slices.submit()
    small = [slices.submit(limit=3) for _ in range(4)]
    assert slices.responses() == {}, "the long read has used up this callback"
    slices.callbacks = 0
    slices.slices.run()
    assert list(slices.responses()) == small
    assert slices.run_all() >= 4
    assert slices.responses()[long].count == 5 * CALLBACK_UNITS
    assert slices.slices.in_flight == 0


def test_range_reads_in_progress_fail_when_their_replica_is_deleted() -> None:
    slices = Slices(5 * CALLBACK_UNITS)
    begun, waiting = slices.submit(), slices.submit()
    assert slices.slices.in_flight == 2
    slices.slices.drop(Slices(1))
    assert slices.responses() == {}, "dropping another replica has no effect"
    slices.slices.drop(slices)
    assert slices.statuses() == dict.fromkeys((begun, waiting), data_pb2.WRONG_PARTITION)
    slices.run_all()
    assert (slices.responses(), slices.slices.in_flight) == ({}, 0)


def test_long_range_reads_are_interleaved_so_the_shortest_finishes_first() -> None:
    slices = Slices(8 * CALLBACK_UNITS)
    numbers = [slices.submit(limit=limit * CALLBACK_UNITS) for limit in (8, 4, 1)]
    slices.run_all()
    assert list(slices.responses()) == numbers[::-1]


def test_reads_beyond_the_queue_limit_are_refused_and_admitted_reads_are_served(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(range_slices, "READS_WAITING_MAX", 3)
    monkeypatch.setattr(range_slices, "READS_OPEN_MAX", 2)
    slices = Slices(3 * CALLBACK_UNITS)
    numbers = [slices.submit() for _ in range(6)]
    assert slices.statuses() == dict.fromkeys(numbers[4:], data_pb2.OVERLOADED)
    slices.run_all()
    statuses = slices.statuses()
    assert statuses == dict.fromkeys(numbers[:4], data_pb2.OK), "an admitted read is not refused later"
    assert slices.session.in_flight == -6


def test_a_read_does_not_start_while_the_open_read_limit_is_reached(monkeypatch: pytest.MonkeyPatch) -> None:
    begun: list[int] = []

    class RecordingReader(RangeReader):
        def __init__(self, rows: Rows, request: data_pb2.Operation, monotonic: Callable[[], float]) -> None:
            begun.append(request.id)
            super().__init__(rows, request, monotonic)

    monkeypatch.setattr(range_slices, "RangeReader", RecordingReader)
    monkeypatch.setattr(range_slices, "READS_OPEN_MAX", 1)
    slices = Slices(3 * CALLBACK_UNITS)
    first, second = slices.submit(), slices.submit(limit=1)
    for _callback in range(2):
        slices.callbacks = 0
        slices.slices.run()
        assert begun == [first]
    slices.run_all()
    assert begun == [first, second]
    assert slices.responses().keys() == {first, second}


def test_slow_range_read_yields_to_the_event_loop_when_its_time_slice_ends() -> None:
    slices = Slices(12, read_s=CALLBACK_S / 4)
    for number in range(12):
        slices.replica.add_index_entry(key_of(number), b"%06d" % number, size=10)
    for _read in range(2):
        slices.submit(index_id=INDEX)
    spent = []
    while slices.callbacks:
        slices.callbacks = 0
        started_s = slices.clock.monotonic()
        slices.slices.run()
        spent.append(slices.clock.monotonic() - started_s)
    assert len(spent) >= 5
    assert max(spent) <= CALLBACK_S * 1.5
    assert [result.count for result in slices.responses().values()] == [12, 12]


def test_slow_index_query_yields_to_the_event_loop() -> None:
    slices = Slices(4, read_s=1.0)
    for number in range(4):
        slices.replica.add_index_entry(key_of(number), b"%06d" % number, size=10)
    slices.submit(index_id=INDEX)
    assert slices.clock.monotonic() == ManualClock().monotonic() + 1.0


@pytest.mark.parametrize("read_state", ["begun", "not begun"])
def test_node_abandons_a_read_after_the_router_has_timed_out(monkeypatch: pytest.MonkeyPatch, read_state: str) -> None:
    monkeypatch.setattr(range_slices, "READS_OPEN_MAX", 1)
    slices = Slices(3 * CALLBACK_UNITS)
    numbers = [slices.submit(), slices.submit()]
    slices.clock.advance(READ_S_MAX)
    slices.callbacks = 0
    slices.slices.run()
    assert slices.responses() == {}, "the router may still be waiting"
    slices.clock.advance(0.01)
    slices.run_all()
    statuses = slices.statuses()
    assert statuses[numbers[read_state == "not begun"]] == data_pb2.OVERLOADED
    assert slices.slices.in_flight == 0


def test_filter_with_many_contains_calls_inspects_each_list_element_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Uses three items with long lists, and a filter that searches the list of each item 150 times."""
    slices = Slices(rows=0)
    document: Item = {"k": {"S": "x"}, "l": {"L": [{"M": {}} for _ in range(25_000)]}}
    for number in range(3):
        slices.replica.put(key_of(number), document)
    expressions = {"filter": " or ".join(["contains(l,:v)"] * 150), "values": {":v": {"N": "1"}}}
    inspections = 0

    class CountingValue(dict[str, Any]):
        def __contains__(self, name: object) -> bool:
            nonlocal inspections
            inspections += 1
            return super().__contains__(name)

    def decoded(encoded: bytes) -> Item:
        item = decode_item(encoded)
        if "l" in item:
            item["l"]["L"] = [CountingValue(element) for element in item["l"]["L"]]
        return item

    monkeypatch.setattr(range_pages, "loads_any_size", decoded)
    number = slices.submit(expressions=expressions)
    slices.run_all()
    result = slices.responses()[number]
    assert (result.scanned, result.count) == (3, 0)
    assert inspections == 3 * 25_000, "once per element, not once per term of the filter"


def test_reads_stop_when_the_router_session_closes() -> None:
    slices = Slices(3 * CALLBACK_UNITS)
    slices.submit()
    slices.submit()
    slices.session.closed = True
    assert slices.run_all() <= 2
    assert (slices.responses(), slices.slices.in_flight) == ({}, 0)


def test_reads_are_rejected_while_the_response_queue_is_full() -> None:
    slices = Slices(3)
    slices.session.queued_bytes = QUEUED_BYTES_MAX
    number = slices.submit()
    assert slices.responses()[number].status == data_pb2.OVERLOADED


def test_result_page_counts_toward_the_send_queue_size_until_it_is_sent() -> None:
    slices = Slices(100)
    number = slices.submit(limit=50)
    queued = slices.session.queued_bytes
    result = slices.responses()[number]
    assert queued == len(result.item) + len(result.last_key) > 0
    assert slices.session.queued_bytes == 0


@pytest.mark.parametrize(
    ("sabotage", "fields", "status", "message"),
    [
        pytest.param(
            lambda replica: replica.state.dropped_tables.add(TABLE), {}, data_pb2.TABLE_GONE, "", id="dropped"
        ),
        pytest.param(
            lambda _replica: None,
            {"expressions": {"filter": "v ="}},
            data_pb2.VALIDATION_FAILED,
            'Invalid FilterExpression: Syntax error; token: "<EOF>", near: "="',
            id="invalid expression",
        ),
        pytest.param(
            lambda replica: replica.add_index_entry(b"e", b"nothing", size=1),
            {"index_id": INDEX},
            data_pb2.UNAVAILABLE,
            "",
            id="internal error",
        ),
    ],
)
def test_failed_query_or_scan_returns_a_status_that_matches_the_cause(
    sabotage: Callable[[Replica], None], fields: dict[str, Any], status: data_pb2.ResultStatus, message: str
) -> None:
    slices = Slices(3)
    sabotage(slices.replica)
    number = slices.submit(**fields)
    result = slices.responses()[number]
    assert (result.status, result.message, slices.slices.in_flight) == (status, message, 0)


# ---------------------------------------------------------------------------------------------- on a cluster
CLUSTER_GROUP = 1
CLUSTER_ROWS = 40


def cluster_operation(kind: data_pb2.OperationKind, **fields: Any) -> data_pb2.Operation:
    request = operation(kind=kind, **fields)
    request.partition = CLUSTER_GROUP
    return request


@pytest.fixture
def cluster() -> QuietCluster:
    cluster = QuietCluster()
    leader = cluster.fake_router(cluster.leader(CLUSTER_GROUP))
    for number in range(CLUSTER_ROWS):
        row = cluster_operation(data_pb2.PUT)
        row.ClearField("range")
        row.key, row.item = key_of(number), encode_record(numbered(number))
        row.request_id = number.to_bytes(16, "big")
        leader.submit(row)
    cluster.run(0.3)
    assert set(leader.statuses.values()) == {data_pb2.OK}
    return cluster


def test_a_strong_read_needs_the_leader_and_sees_every_acknowledged_write(cluster: QuietCluster) -> None:
    leader = cluster.fake_router(cluster.leader(CLUSTER_GROUP))
    (number,) = leader.submit(cluster_operation(data_pb2.RANGE_STRONG))
    assert leader.results == [], "a quorum has to confirm the leader first"
    cluster.run(0.1)
    assert numbers_of(leader.result(number)) == list(range(CLUSTER_ROWS))
    follower = cluster.follower(CLUSTER_GROUP)
    fake_router = cluster.fake_router(follower)
    (rejected,) = fake_router.submit(cluster_operation(data_pb2.RANGE_STRONG))
    cluster.run(0.1)
    result = fake_router.result(rejected)
    assert (result.status, result.leader) == (data_pb2.NOT_LEADER, cluster.leader(CLUSTER_GROUP).node_id)


def test_a_leader_without_a_quorum_serves_no_strong_read(cluster: QuietCluster) -> None:
    old = cluster.leader(CLUSTER_GROUP)
    fake_router = cluster.fake_router(old)
    cluster.isolate(old.node_id, 5.0)
    (strong, eventual) = fake_router.submit(
        cluster_operation(data_pb2.RANGE_STRONG), cluster_operation(data_pb2.RANGE_EVENTUAL, limit=2)
    )
    cluster.run(3.0)
    assert fake_router.statuses == {strong: data_pb2.NOT_LEADER, eventual: data_pb2.OK}


def test_every_replica_serves_eventual_reads(cluster: QuietCluster) -> None:
    for node_id in cluster.machines:
        fake_router = cluster.fake_router(cluster.process(node_id))
        (number,) = fake_router.submit(cluster_operation(data_pb2.RANGE_EVENTUAL, backward=True, limit=3))
        cluster.run(0.01)
        result = fake_router.result(number)
        assert (numbers_of(result), last_of(result)) == ([39, 38, 37], 37)


def test_large_page_is_complete_even_if_the_read_yields_to_the_event_loop(
    cluster: QuietCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(range_slices, "CALLBACK_UNITS", 20)
    leader = cluster.leader(CLUSTER_GROUP)
    fake_router = cluster.fake_router(leader)
    numbers = fake_router.submit(*map(cluster_operation, (data_pb2.RANGE_STRONG, data_pb2.RANGE_EVENTUAL)))
    cluster.run(0.5)
    assert [numbers_of(fake_router.result(number)) for number in numbers] == [list(range(CLUSTER_ROWS))] * 2


def test_query_or_scan_of_a_dropped_table_reports_that_the_table_is_gone(cluster: QuietCluster) -> None:
    propose(cluster, CLUSTER_GROUP, log_pb2.LogEntry(drop_tables=[{"table_id": TABLE}]))
    cluster.run(0.3)
    fake_router = cluster.fake_router(cluster.leader(CLUSTER_GROUP))
    numbers = fake_router.submit(*map(cluster_operation, (data_pb2.RANGE_STRONG, data_pb2.RANGE_EVENTUAL)))
    cluster.run(0.1)
    assert {fake_router.statuses[number] for number in numbers} == {data_pb2.TABLE_GONE}


def test_read_units_for_items_fetched_through_an_lsi_are_rounded_up_per_item(replica: Replica) -> None:
    sizes = [1, 4096, 4097]
    for number, size in enumerate(sizes):
        item = numbered(number)
        item["f"] = {"S": "x" * max(0, size - item_size({**item, "f": {"S": ""}}))}
        replica.put(key_of(number), item)
        replica.add_index_entry(key_of(number), key_of(number), size=10)
    page = replica.page(index_id=INDEX, fetch=True)
    assert page.fetched_units == sum(max(1, math.ceil(size / 4096)) for size in sizes)
