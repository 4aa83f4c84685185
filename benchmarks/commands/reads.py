"""Measure how often an eventually consistent read sees a write that the same client has just made.

One client runs on an idle cluster, and then many under load. Each writes a new item and, as soon as the response
arrives, reads it with GetItem, Query or a global index in turn. Invariants: every write has its own key, so a read that
finds the item has seen that write. No read is retried.
"""

import argparse
import asyncio
import json
import tempfile
from collections.abc import Sequence
from pathlib import Path

from benchmarks.harness.program import argument_parser, now_s
from testbed.harness.cluster import LocalCluster
from testbed.harness.connection import Pool
from testbed.harness.http import request_bytes

TABLE = "bench_reads"
INDEX = "by-maker"
READS = ("GetItem", "Query", "Query of a global index")
VALUE = "v" * 100
RESPONSE_TIMEOUT_S = 10.0
# The first part of a run under load opens connections and fills caches, and is not counted.
WARM_UP_SHARE = 0.2


class ReadCounts:
    """The number of reads of each kind, and how many of them saw the write."""

    def __init__(self) -> None:
        self.sent = dict.fromkeys(READS, 0)
        self.seen = dict.fromkeys(READS, 0)

    def add(self, read: str, *, saw_write: bool) -> None:
        self.sent[read] += 1
        self.seen[read] += saw_write

    def percent(self, read: str) -> float:
        """The percentage of these reads that saw the write."""
        return 100 * self.seen[read] / max(1, self.sent[read])


def read_request(read: str, key: str) -> bytes:
    """An eventually consistent read of the item with this key."""
    if read == "GetItem":
        return request_bytes(read, json.dumps({"TableName": TABLE, "Key": {"pk": {"S": key}}}).encode())
    name = "maker" if read == READS[2] else "pk"
    query: dict[str, object] = {
        "TableName": TABLE,
        "KeyConditionExpression": f"{name} = :v",
        "ExpressionAttributeValues": {":v": {"S": f"{name} {key}" if name == "maker" else key}},
    }
    if name == "maker":
        query["IndexName"] = INDEX
    return request_bytes("Query", json.dumps(query).encode())


async def call(pool: Pool, request: bytes) -> dict[str, object]:
    """Return the parsed response. Raises RuntimeError unless its status is 200."""
    reply = await pool.call(request, RESPONSE_TIMEOUT_S)
    if reply.status != 200:
        raise RuntimeError(f"{reply.status}: {reply.body[:300]!r}")
    response: dict[str, object] = json.loads(reply.body)
    return response


async def write_and_read(pool: Pool, key: str, read: str, counts: ReadCounts) -> None:
    """Write a new item, and read it once."""
    item = {"pk": {"S": key}, "maker": {"S": f"maker {key}"}, "value": {"S": VALUE}}
    request = read_request(read, key)
    await call(pool, request_bytes("PutItem", json.dumps({"TableName": TABLE, "Item": item}).encode()))
    response = await call(pool, request)
    counts.add(read, saw_write=bool(response.get("Item") or response.get("Items")))


async def single_client(pool: Pool, run: str, writes: int) -> ReadCounts:
    """Run one client, with one operation at a time."""
    counts = ReadCounts()
    for number in range(writes):
        await write_and_read(pool, f"{run} {number}", READS[number % len(READS)], counts)
    return counts


async def many_clients(pool: Pool, run: str, clients: int, seconds: float, rate: float) -> tuple[ReadCounts, float]:
    """Run concurrent clients at a total of `rate` operations per second, or unthrottled if it is 0.

    Returns the counts and the rate that was achieved.
    """
    counts = ReadCounts()
    began_at = now_s()
    counted_from, until = began_at + seconds * WARM_UP_SHARE, began_at + seconds

    async def client(name: int) -> None:
        number = 0
        # Stagger the clients, or they would send in bursts.
        due_at = began_at + (name * 2 / rate if rate else 0.0)
        while (now := now_s()) < until:
            if due_at > now:
                await asyncio.sleep(due_at - now)
            is_counted = now_s() >= counted_from
            read = READS[(name + number) % len(READS)]
            await write_and_read(pool, f"{run} {name} {number}", read, counts if is_counted else ReadCounts())
            number += 1
            due_at += 2 * clients / rate if rate else 0.0

    async with asyncio.TaskGroup() as group:
        for name in range(clients):
            group.create_task(client(name))
    return counts, 2 * sum(counts.sent.values()) / (now_s() - counted_from)


async def measure(host: str, port: int, options: argparse.Namespace) -> dict[str, ReadCounts]:
    """Measure with one client, and then with many at half of the peak rate."""
    pool = Pool("router", "", host, port)
    await single_client(pool, "first", options.writes // 10)
    results = {"one client": await single_client(pool, "quiet", options.writes)}
    _, peak = await many_clients(pool, "peak", options.connections, options.seconds, 0.0)
    counts, rate = await many_clients(pool, "half", options.connections, options.seconds, peak / 2)
    results[f"{options.connections} clients, {rate:,.0f} of {peak:,.0f} operations/s"] = counts
    pool.close()
    return results


def make_table(cluster: LocalCluster) -> None:
    """Create the table with its global index."""
    names = ("pk", "maker")
    with cluster.http() as http:
        response = http.call(
            "CreateTable",
            {
                "TableName": TABLE,
                "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in names],
                "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
                "GlobalSecondaryIndexes": [
                    {
                        "IndexName": INDEX,
                        "KeySchema": [{"AttributeName": "maker", "KeyType": "HASH"}],
                        "Projection": {"ProjectionType": "ALL"},
                    }
                ],
                "BillingMode": "PAY_PER_REQUEST",
            },
        )
    if response.status != 200:
        raise RuntimeError(f"CreateTable: {response.body[:300]!r}")


def main(arguments: Sequence[str]) -> int:
    """Start a cluster, measure, print a line for each load."""
    parser = argument_parser(__name__, __doc__)
    parser.add_argument(
        "--leaders", choices=("spread", "one_az"), default="spread", help="the setting partitions.leaders"
    )
    parser.add_argument("--routers", type=int, default=1, help="number of routers; the first gets all requests")
    parser.add_argument("--writes", type=int, default=900, help="writes of the single client (default 900)")
    parser.add_argument("--connections", type=int, default=64, help="clients under load (default 64)")
    parser.add_argument("--seconds", type=float, default=5.0, help="length of each run under load (default 5)")
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="trizone-bench-") as folder:
        overrides = {"partitions": {"leaders": options.leaders}}
        cluster = LocalCluster(Path(folder), routers=options.routers, overrides=overrides)
        try:
            cluster.start()
            cluster.wait_whole()
            make_table(cluster)
            router = cluster.settings.routers[0]
            results = asyncio.run(measure(router.http_host, router.http_port, options))
        finally:
            cluster.close()
    print(f"Of 100 plain reads right after the write's answer, leaders {options.leaders}, so many saw it:")
    print(f"{'':44}" + "".join(f"{read:>26}" for read in READS))
    for load, counts in results.items():
        print(f"{load:44}" + "".join(f"{counts.percent(read):26.1f}" for read in READS))
    return 0
