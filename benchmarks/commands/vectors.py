"""Compare a vector search with NumPy alone, and measure the rate of loading and the effect on other reads.

Invariant: a search is timed only after its results have been checked against NumPy's.
"""

import json
import statistics
import timeit
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import numpy as np
import orjson

from benchmarks.harness.cluster import Client, Target, pause, temporary_cluster
from benchmarks.harness.program import (
    add_folder_option,
    argument_parser,
    echo,
    echo_conditions,
    machine,
    now_s,
    run_program,
)
from benchmarks.load.generators import OwnGenerator
from benchmarks.load.runs import percentile
from local.base.errors import CommandError
from local.base.signals import StopRequests
from testbed.harness.http import HttpConnection

TABLE, INDEX, OTHER_TABLE = "bench_vectors", "near", "bench_other"
BATCH_ITEMS, LOADERS, TOP_K, PARSE_ROUNDS = 25, 4, 10, 40
WINDOW_S, WAIT_S_MAX = 1.0, 60.0
KEY = {"pk": {"S": "a"}}


def numbers(vector: np.ndarray) -> orjson.Fragment:
    """Encode a vector without a Python object for each element, so that the client is not the bottleneck."""
    listed = orjson.dumps(vector, option=orjson.OPT_SERIALIZE_NUMPY)
    return orjson.Fragment(b'[{"N":"' + listed[1:-1].replace(b",", b'"},{"N":"') + b'"}]')


def median_s(work: Callable[[], object], rounds: int) -> float:
    return statistics.median(timeit.repeat(work, number=1, repeat=rounds))


def best_rows(matrix: np.ndarray, lengths: np.ndarray, query: np.ndarray) -> list[int]:
    """Search as an application would that keeps the matrix and the lengths of its rows in memory."""
    distances = -(matrix @ query) / lengths
    best = np.argpartition(distances, min(TOP_K, len(distances) - 1))[:TOP_K]
    rows: list[int] = best[np.argsort(distances[best])].tolist()
    return rows


def parse(body: bytes) -> list[list[float]]:
    """The least work that any server must do with a batch."""
    writes = json.loads(body)["RequestItems"][TABLE]
    return [[float(element["N"]) for element in write["PutRequest"]["Item"]["v"]["L"]] for write in writes]


class Bench:
    def __init__(self, target: Target, stops: StopRequests, matrix: np.ndarray) -> None:
        self._target, self._stops, self._matrix = target, stops, matrix
        index = {
            "IndexName": INDEX,
            "VectorAttribute": {"AttributeName": "v"},
            "Dimensions": matrix.shape[1],
            "DistanceFunction": "COSINE",
            "Projection": {"ProjectionType": "ALL"},
        }
        client = Client(target, stops)
        client.create_table(TABLE, VectorIndexes=[index])
        client.create_table(OTHER_TABLE)
        self._call("PutItem", TableName=OTHER_TABLE, Item=KEY)

    def _connect(self) -> HttpConnection:
        return HttpConnection(self._target.host, self._target.port, timeout_s=WAIT_S_MAX)

    def _call(self, operation: str, **request: Any) -> Any:
        with self._connect() as connection:
            response = connection.call(operation, orjson.dumps(request))
        if response.status != 200:
            raise CommandError(f"{operation} failed: {': '.join(response.error)}")
        return response.json

    def _batch(self, rows: range) -> dict[str, Any]:
        items = [{"pk": {"S": str(row)}, "v": {"L": numbers(self._matrix[row])}} for row in rows]
        return {TABLE: [{"PutRequest": {"Item": item}} for item in items]}

    def _write(self, rows: range) -> None:
        unprocessed, deadline_s = self._batch(rows), now_s() + WAIT_S_MAX
        while unprocessed := self._call("BatchWriteItem", RequestItems=unprocessed)["UnprocessedItems"]:
            if now_s() > deadline_s:
                raise CommandError(f"a batch was not written within {WAIT_S_MAX:g} s")

    def load(self, rows: range) -> str:
        """Write these rows of the matrix, and compare the time with that of parsing the requests."""
        began_s, threads = now_s(), ThreadPoolExecutor(LOADERS)
        try:
            for _ in threads.map(
                self._write, [rows[start : start + BATCH_ITEMS] for start in range(0, len(rows), BATCH_ITEMS)]
            ):
                pause(self._stops, 0)
        finally:
            threads.shutdown(cancel_futures=True)
        rate, first = len(rows) / (now_s() - began_s), rows[:BATCH_ITEMS]
        body = orjson.dumps({"RequestItems": self._batch(first)})
        parsed_rate = len(first) / median_s(lambda: parse(body), PARSE_ROUNDS)
        return f"loaded {rate:,.0f} per second, parsed {parsed_rate:,.0f} per second, ratio {parsed_rate / rate:.1f}"

    def search(self, row: int = 0) -> list[int]:
        vector = numbers(self._matrix[row])
        response = self._call("SearchVectors", TableName=TABLE, IndexName=INDEX, SearchVector=vector, TopK=TOP_K)
        return [int(result["Item"]["pk"]["S"]) for result in response["SearchResults"]]

    def compare_with_numpy(self, size: int, rounds: int) -> str:
        floats, deadline_s = self._matrix[:size], now_s() + WAIT_S_MAX
        lengths = np.sqrt(np.einsum("ij,ij->i", floats, floats, dtype=np.float64))
        expected = best_rows(floats, lengths, floats[-1].astype(np.float64))
        while self.search(size - 1) != expected:
            if now_s() > deadline_s:
                raise CommandError("the results differ from NumPy's")
            pause(self._stops, 0.1)
        search_s = median_s(self.search, rounds)
        numpy_s = median_s(lambda: best_rows(floats, lengths, floats[0]), rounds)
        return (
            f"repeated search {search_s * 1000:,.1f} ms ({search_s / size * 1e6:.1f} µs per vector), "
            f"NumPy {numpy_s * 1000:,.2f} ms, ratio {search_s / numpy_s:.1f}"
        )

    def _read_latencies_ms(self) -> list[float]:
        latencies, until_s, body = [], now_s() + WINDOW_S, orjson.dumps({"TableName": OTHER_TABLE, "Key": KEY})
        with self._connect() as connection:
            while (began_s := now_s()) < until_s:
                if (response := connection.call("GetItem", body)).status != 200:
                    raise CommandError(f"GetItem failed: {': '.join(response.error)}")
                latencies.append((now_s() - began_s) * 1000)
        return latencies

    def compare_reads(self, rounds: int) -> str:
        quiet, busy = [], []
        with ThreadPoolExecutor(1) as thread:
            for _ in range(rounds):
                pause(self._stops, 0)
                quiet += self._read_latencies_ms()
                reads = thread.submit(self._read_latencies_ms)
                while not reads.done():
                    self.search()
                busy += reads.result()
        before, during = (percentile(sorted(latencies), 0.99) for latencies in (quiet, busy))
        return f"GetItem p99 {before:.2f} ms alone, {during:.2f} ms during searches, ratio {during / before:.2f}"


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--sizes", type=int, nargs="+", default=[3000, 50_000], help="numbers of vectors")
    parser.add_argument("--dimensions", type=int, default=1024, help="default %(default)s")
    parser.add_argument("--rounds", type=int, default=7, help="repetitions of each measurement")
    parser.add_argument("--encrypted", action="store_true", help="encrypt the tables")
    add_folder_option(parser)
    options = parser.parse_args(arguments)
    sizes = sorted(set(options.sizes))
    if min(sizes[0], options.dimensions, options.rounds) < 1:
        parser.error("every number must be at least 1")

    def program(stops: StopRequests) -> int:
        matrix = np.random.default_rng(1).standard_normal((sizes[-1], options.dimensions), np.float32)
        with temporary_cluster(options.folder, "sync", stops, lambda _: None, is_encrypted=options.encrypted) as target:
            echo_conditions(machine(OwnGenerator()) | dict(target.environment))
            bench = Bench(target, stops, matrix)
            for loaded, size in zip([0, *sizes], sizes, strict=False):
                echo(f"{size:,} vectors: {bench.load(range(loaded, size))}")
                began_s = now_s()
                try:
                    bench.search()
                except CommandError as error:
                    raise CommandError(f"after {now_s() - began_s:.1f} s, {error}") from error
                echo(f"  first search {(now_s() - began_s) * 1000:,.0f} ms")
                echo(f"  {bench.compare_with_numpy(size, options.rounds)}")
                echo(f"  {bench.compare_reads(options.rounds)}")
        return 0

    return run_program(program)
