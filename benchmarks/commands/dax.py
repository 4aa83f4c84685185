"""Compare a cache node's hits, misses and writes with a router's reads and writes, and measure its memory.

Invariant: the node's own counters must confirm that all reported hits were hits, and all misses were misses.
"""

import argparse
import random
import statistics
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from itertools import count, cycle, islice
from pathlib import Path
from typing import Any

import psutil

from benchmarks.harness.program import argument_parser, report_error
from benchmarks.load.dax import Port, send_each, send_for
from benchmarks.load.requests import ITEMS_PER_BATCH, OPERATIONS, TABLE, key_name, values, wire_requests
from local.base.errors import CommandError
from runtime import compiled
from testbed.harness import dax_raw
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from wire.dax_admin import cache_node_channels, call_each_cache_node
from wire.dax_pb2 import DaxCacheStatus
from wire.services import DAX_FLUSH, DAX_STATUS

PARTS = ("speed", "million", "churn")
CONNECTIONS = 64
# The connections for batches, which saturate the cluster with fewer.
WRITERS = 8
MB, MIB = 1000 * 1000, 1024 * 1024
CHURN_TIMES = 5


class Bench:
    """A cluster with the benchmark's table, and the cache node that is measured."""

    def __init__(self, cluster: LocalCluster) -> None:
        make_table(cluster.dynamodb(), TABLE)
        settings, leader_id = cluster.settings, cluster.dax_leader()
        # Most clients read from a replica, where a miss takes the longer path. They write to the leader.
        self._node = next((node for node in settings.dax.nodes if node.id != leader_id), settings.dax.nodes[0])
        leader, router = settings.dax.node(leader_id), settings.routers[0]
        self.cluster = cluster
        self.reads = Port(self._node.host, self._node.port, is_dax=True)
        self.writes = Port(leader.host, leader.port, is_dax=True)
        self.router = Port(router.http_host, router.http_port, is_dax=False)
        with dax_raw.RawClient(leader.host, leader.port) as client:
            self.list_id = client.call(dax_raw.request(dax_raw.DEFINE_ATTRIBUTE_LIST_ID, ["value"]))

    def status(self, method: str = DAX_STATUS) -> DaxCacheStatus:
        """Call this admin method on the node, and return the status of its item cache."""
        cluster = self.cluster
        with closing(cache_node_channels({self._node.id: self._node.peer_address}, None)) as channels:
            (reply,) = call_each_cache_node(channels, method, cluster.cluster_id, 30.0).values()
        if isinstance(reply, str):
            raise CommandError(f"cache node {self._node.id}: {reply}")
        return reply.items

    def memory_bytes(self) -> tuple[int, int]:
        """The node's resident memory now, and at its peak."""
        pid = self.cluster.pid(self._node.id)
        peak_kib = Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]
        return psutil.Process(pid).memory_info().rss, int(peak_kib) * 1024

    def write(self, texts: Iterable[str], key_numbers: Iterable[int] | None = None) -> None:
        """Write an item with each of these values through the cache, in batches. By default, all keys differ."""
        send_each(self.writes, self._batches(zip(key_numbers or count(), texts, strict=False)), WRITERS)

    def _batches(self, numbered: Iterator[tuple[int, str]]) -> Iterator[bytes]:
        while batch := list(islice(numbered, ITEMS_PER_BATCH)):
            puts = [
                part
                for number, text in batch
                for part in (key_name(number).encode(), dax_raw.items(self.list_id, text))
            ]
            yield dax_raw.request(dax_raw.BATCH_WRITE_ITEM, {TABLE: puts}, None)


@contextmanager
def started(cache_nodes: int, **overrides: Any) -> Iterator[Bench]:
    """Run a cluster whose cache entries never expire."""
    overrides["dax"] = {"item_ttl_ms": 0, **overrides.get("dax", {})}
    with tempfile.TemporaryDirectory(prefix="trizone-bench-") as folder:
        cluster = LocalCluster(Path(folder), dax=cache_nodes, overrides=overrides)
        try:
            cluster.start()
            cluster.wait_whole()
            yield Bench(cluster)
        finally:
            cluster.close()


def compare(title: str, rounds: int, dax: Callable[[], float], router: Callable[[], float], goal: str = "") -> None:
    """Measure both in turn, and print the medians and the quartiles of their ratio."""
    pairs = [(dax(), router()) for _ in range(rounds)]
    low, ratio, high = statistics.quantiles([through_dax / direct for through_dax, direct in pairs], method="inclusive")
    ours, theirs = (statistics.median(side) for side in zip(*pairs, strict=True))
    print(f"{title:32}{ours:>10,.0f}{theirs:>10,.0f}{ratio:>8.2f} ({low:.2f} to {high:.2f})  {goal}", flush=True)


def rate(summary: dict[str, Any]) -> float:
    return float(summary["operations"] / summary["elapsed_s"])


def p50_us(summary: dict[str, Any]) -> float:
    return float(summary["p50_ms"] * 1000)


def speed(bench: Bench, options: argparse.Namespace) -> None:
    """Hits, misses and writes, each at 64 connections and at one."""
    keys, texts, host = (
        [key_name(number).encode() for number in range(options.keys)],
        values(options.keys),
        bench.router.host,
    )
    gets = [dax_raw.get_item(TABLE, key) for key in keys]
    puts = [dax_raw.put_item(TABLE, key, bench.list_id, text) for key, text in zip(keys, texts, strict=True)]
    http_gets, http_puts = (wire_requests(OPERATIONS[name], options.keys, host) for name in ("eventual", "put"))
    bench.write(texts)
    send_each(bench.reads, gets, CONNECTIONS)

    def hits(connections: int) -> dict[str, Any]:
        misses_before, summary = bench.status().misses, send_for(bench.reads, gets, connections, options.seconds)
        if bench.status().misses != misses_before:
            raise CommandError("some of the reads that should have been hits were misses")
        return summary

    def misses(connections: int) -> dict[str, Any]:
        hits_before = bench.status(DAX_FLUSH).hits
        summary = send_each(bench.reads, gets if connections > 1 else gets[: len(gets) // 10], connections)
        if bench.status().hits != hits_before:
            raise CommandError("some of the reads that should have been misses were hits")
        return summary

    writes = partial(send_for, bench.writes, puts, seconds=options.seconds)
    print(f"{'':32}{'DAX':>10}{'router':>10}{'ratio':>8} (quartiles)")
    for name, send, requests, goals in (
        ("hits", hits, http_gets, ("goal: at least 2", "goal: at most 0.5")),
        ("misses", misses, http_gets, ("", "")),
        ("writes", writes, http_puts, ("", "")),
    ):
        over_http = partial(send_for, bench.router, requests, seconds=options.seconds)
        measures = ((f"{name} per second", rate, CONNECTIONS), (f"{name}, lone client, p50 in µs", p50_us, 1))
        for (title, figure, connections), goal in zip(measures, goals, strict=True):
            through_dax, direct = (partial(_figure_of, figure, side, connections) for side in (send, over_http))
            compare(title, options.rounds, through_dax, direct, goal)


def _figure_of(figure: Callable[[Any], float], send: Callable[[int], Any], connections: int) -> float:
    return figure(send(connections))


def million(bench: Bench, options: argparse.Namespace) -> None:
    """The memory of a node with the default limits."""
    empty_bytes, _ = bench.memory_bytes()
    bench.write(values(options.items))
    cache, (_, peak_bytes) = bench.status(), bench.memory_bytes()
    print(
        f"{cache.entries:,} of {options.items:,} items of 100 bytes are cached: {peak_bytes / MB:.0f} MB at the peak"
        f" (goal: a million in 600 MB), {empty_bytes / MB:.0f} MB when empty, {cache.bytes / MB:.0f} MB counted"
    )


def churn(bench: Bench, _options: argparse.Namespace) -> None:
    """Write several times the limit, with sizes spread evenly over the logarithmic scale from 10 bytes to 30 KB."""
    rng, limit_bytes = random.Random(1), bench.status().bytes_max

    def texts(total_bytes: int) -> Iterator[str]:
        while total_bytes > 0:
            size = round(10 * 3000 ** rng.random())
            total_bytes -= size
            yield "v" * size

    # Requests in progress need buffers and threads, which are not part of the cache.
    bench.write(texts(limit_bytes // 2), cycle(range(2 * WRITERS * ITEMS_PER_BATCH)))
    base_bytes = bench.memory_bytes()[0] - bench.status().bytes
    bench.write(texts(CHURN_TIMES * limit_bytes))
    now_bytes, peak_bytes = bench.memory_bytes()
    print(
        f"after {bench.status().evictions:,} evictions from a cache of {limit_bytes // MIB} MiB, memory has grown by"
        f" {(now_bytes - base_bytes) / limit_bytes:.2f} of the limit, and by"
        f" {(peak_bytes - base_bytes) / limit_bytes:.2f} at the peak (goal: at most 1)"
    )


def main(arguments: Sequence[str]) -> int:
    """Run each part on a new cluster."""
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--rounds", type=int, default=7, help="alternating runs of DAX and the router (default 7)")
    parser.add_argument("--seconds", type=float, default=1.0, help="length of each run (default 1)")
    parser.add_argument("--keys", type=int, default=10_000, help="items for the part `speed` (default 10,000)")
    parser.add_argument("--items", type=int, default=1_000_000, help="items for the part `million`")
    parser.add_argument("--limit-mib", type=int, default=64, help="cache size for the part `churn` (default 64)")
    options = parser.parse_args(arguments)
    if options.rounds < 2 or options.keys < 10:
        parser.error("expected at least 2 rounds and 10 keys")
    print(f"{compiled.form_of_children()}, {psutil.cpu_count()} cores", flush=True)
    clusters = {
        "speed": (speed, partial(started, 3)),
        "million": (million, partial(started, 1, durability="os")),
        "churn": (churn, partial(started, 1, durability="os", dax={"item_cache_bytes": options.limit_mib * MIB})),
    }
    try:
        for measure, start in (clusters[part] for part in options.parts):
            with start() as bench:
                measure(bench, options)
    except CommandError as error:
        return report_error(error)
    return 0
