"""`make bench-vectors`: a vector search beside NumPy alone, its effect on other reads, and the rate of loading.

Invariant: a search is timed only after its results have been checked against NumPy's.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
import timeit
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import orjson
from bench_cluster import Client, Target, own_cluster, pause
from bench_generators import OwnGenerator
from bench_load import percentile
from bench_program import machine, run_program, say, say_about
from streams import now_s

from local.base.errors import CommandError
from local.base.signals import StopRequests
from testbed.harness.http import HttpConnection

TABLE, INDEX, OTHER_TABLE = "bench_vectors", "near", "bench_other"
BATCH_ITEMS, LOADERS, TOP_K = 25, 4, 10
WINDOW_S, WAIT_S_MAX = 1.0, 60.0
KEY = {"pk": {"S": "a"}}


def numbers(vector: np.ndarray) -> orjson.Fragment:
    """Encode a vector without a Python object for each element, so that the client is not the bottleneck."""
    listed = orjson.dumps(vector, option=orjson.OPT_SERIALIZE_NUMPY)
    return orjson.Fragment(b'[{"N":"' + listed[1:-1].replace(b",", b'"},{"N":"') + b'"}]')


def median_s(work: Callable[[], object], rounds: int) -> float:
    return statistics.median(timeit.repeat(work, number=1, repeat=rounds))


def best_rows(matrix: np.ndarray, query: np.ndarray) -> list[int]:
    lengths = np.sqrt(np.einsum("ij,ij->i", matrix, matrix) * (query @ query))
    return np.argsort(1 - matrix @ query / lengths)[:TOP_K].tolist()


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

    def _write(self, rows: range) -> None:
        items = [{"pk": {"S": str(row)}, "v": {"L": numbers(self._matrix[row])}} for row in rows]
        left, deadline_s = {TABLE: [{"PutRequest": {"Item": item}} for item in items]}, now_s() + WAIT_S_MAX
        while left := self._call("BatchWriteItem", RequestItems=left)["UnprocessedItems"]:
            if now_s() > deadline_s:
                raise CommandError(f"a batch was not written within {WAIT_S_MAX:g} s")

    def load(self, rows: range) -> float:
        """Write these rows of the matrix, and return how many were written per second."""
        began_s, threads = now_s(), ThreadPoolExecutor(LOADERS)
        try:
            for _ in threads.map(self._write, [rows[at : at + BATCH_ITEMS] for at in range(0, len(rows), BATCH_ITEMS)]):
                pause(self._stops, 0)
        finally:
            threads.shutdown(cancel_futures=True)
        return len(rows) / (now_s() - began_s)

    def search(self, row: int = 0) -> list[int]:
        vector = numbers(self._matrix[row])
        response = self._call("SearchVectors", TableName=TABLE, IndexName=INDEX, SearchVector=vector, TopK=TOP_K)
        return [int(result["Item"]["pk"]["S"]) for result in response["SearchResults"]]

    def compare_with_numpy(self, size: int, rounds: int) -> str:
        doubles, deadline_s = self._matrix[:size].astype(np.float64), now_s() + WAIT_S_MAX
        while self.search(size - 1) != best_rows(doubles, doubles[-1]):
            if now_s() > deadline_s:
                raise CommandError("the results differ from NumPy's")
            pause(self._stops, 0.1)
        numpy_s, search_s = median_s(lambda: best_rows(doubles, doubles[0]), rounds), median_s(self.search, rounds)
        return (
            f"search {search_s * 1000:,.0f} ms ({search_s / size * 1e6:.1f} µs per vector), "
            f"NumPy {numpy_s * 1000:,.0f} ms, ratio {search_s / numpy_s:.1f}"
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


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="make bench-vectors", description=__doc__.splitlines()[0])
    parser.add_argument("--sizes", type=int, nargs="+", default=[20_000, 50_000, 100_000], help="numbers of vectors")
    parser.add_argument("--dimensions", type=int, default=1024)
    parser.add_argument("--rounds", type=int, default=7, help="repetitions of each measurement")
    parser.add_argument("--encrypted", action="store_true", help="encrypt the tables")
    parser.add_argument("--folder", type=Path, default=Path(tempfile.gettempdir()), help="where to store the data")
    options = parser.parse_args(arguments)
    sizes = sorted(set(options.sizes))
    if min(sizes[0], options.dimensions, options.rounds) < 1:
        parser.error("every number must be at least 1")

    def program(stops: StopRequests) -> int:
        matrix = np.random.default_rng(1).standard_normal((sizes[-1], options.dimensions), np.float32)
        with own_cluster(options.folder, "sync", stops, lambda _: None, is_encrypted=options.encrypted) as target:
            say_about(machine(OwnGenerator()) | dict(target.environment))
            bench = Bench(target, stops, matrix)
            for loaded, size in zip([0, *sizes], sizes, strict=False):
                say(f"{size:,} vectors: loaded {bench.load(range(loaded, size)):,.0f} per second")
                began_s = now_s()
                try:
                    bench.search()
                except CommandError as error:
                    raise CommandError(f"after {now_s() - began_s:.1f} s, {error}") from error
                say(f"  {bench.compare_with_numpy(size, options.rounds)}")
                say(f"  {bench.compare_reads(options.rounds)}")
        return 0

    return run_program(program)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
