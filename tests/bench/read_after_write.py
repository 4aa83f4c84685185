"""`make bench-reads`: how many plain reads, sent right after the answer to one's own write, see that write.

Run by people and, briefly, by tests. One client on a quiet cluster, then many under load: each writes a new item and,
as soon as that is answered, reads it without ConsistentRead, by GetItem, by Query and by a global index in turn.
Invariant: every write has a key of its own, so a read that sees the item saw this write, and no read is sent twice.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import tempfile
from collections.abc import Sequence
from pathlib import Path

from runtime.clock import SystemClock
from testbed.harness.cluster import LocalCluster
from testbed.harness.connection import Pool
from testbed.harness.http import request_bytes

TABLE = "bench_reads"
INDEX = "by-maker"
READS = ("GetItem", "Query", "Query of a global index")
VALUE = "v" * 100
ANSWER_TIMEOUT_S = 10.0
# Under load the first part of a run opens connections and warms caches.
WARM_UP_SHARE = 0.2

now_s = SystemClock.monotonic


class Shares:
    """What the reads of a run saw."""

    def __init__(self) -> None:
        self.sent = dict.fromkeys(READS, 0)
        self.seen = dict.fromkeys(READS, 0)

    def add(self, read: str, *, saw_it: bool) -> None:
        """One read was answered."""
        self.sent[read] += 1
        self.seen[read] += saw_it

    def percent(self, read: str) -> float:
        """How many of a hundred saw the write."""
        return 100 * self.seen[read] / max(1, self.sent[read])


def read_request(read: str, key: str) -> bytes:
    """A plain read of the item `key`."""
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
    """The members of an answer. Raises RuntimeError for any but 200."""
    reply = await pool.call(request, ANSWER_TIMEOUT_S)
    if reply.status != 200:
        raise RuntimeError(f"{reply.status}: {reply.body[:300]!r}")
    answer: dict[str, object] = json.loads(reply.body)
    return answer


async def write_and_read(pool: Pool, key: str, read: str, shares: Shares) -> None:
    """One new item, and one look at it."""
    item = {"pk": {"S": key}, "maker": {"S": f"maker {key}"}, "value": {"S": VALUE}}
    request = read_request(read, key)
    await call(pool, request_bytes("PutItem", json.dumps({"TableName": TABLE, "Item": item}).encode()))
    answer = await call(pool, request)
    shares.add(read, saw_it=bool(answer.get("Item") or answer.get("Items")))


async def quiet(pool: Pool, run: str, writes: int) -> Shares:
    """One client, one operation at a time."""
    shares = Shares()
    for number in range(writes):
        await write_and_read(pool, f"{run} {number}", READS[number % len(READS)], shares)
    return shares


async def loaded(pool: Pool, run: str, clients: int, seconds: float, rate: float) -> tuple[Shares, float]:
    """`clients` at once, together `rate` operations a second (0: as many as go); returns the rate reached, too."""
    shares = Shares()
    began_at = now_s()
    counted_from, until = began_at + seconds * WARM_UP_SHARE, began_at + seconds

    async def client(name: int) -> None:
        number = 0
        # Each at its own moment: all at once would be bursts with silence in between.
        due_at = began_at + (name * 2 / rate if rate else 0.0)
        while (now := now_s()) < until:
            if due_at > now:
                await asyncio.sleep(due_at - now)
            counts = now_s() >= counted_from
            read = READS[(name + number) % len(READS)]
            await write_and_read(pool, f"{run} {name} {number}", read, shares if counts else Shares())
            number += 1
            due_at += 2 * clients / rate if rate else 0.0

    async with asyncio.TaskGroup() as group:
        for name in range(clients):
            group.create_task(client(name))
    return shares, 2 * sum(shares.sent.values()) / (now_s() - counted_from)


async def measure(host: str, port: int, options: argparse.Namespace) -> dict[str, Shares]:
    """Every load, one after the other."""
    pool = Pool("router", "", host, port)
    await quiet(pool, "first", options.writes // 10)
    found = {"one client": await quiet(pool, "quiet", options.writes)}
    _, peak = await loaded(pool, "peak", options.connections, options.seconds, 0.0)
    shares, rate = await loaded(pool, "half", options.connections, options.seconds, peak / 2)
    found[f"{options.connections} clients, {rate:,.0f} of {peak:,.0f} operations/s"] = shares
    pool.close()
    return found


def make_table(cluster: LocalCluster) -> None:
    """The table with its global index."""
    names = ("pk", "maker")
    with cluster.http() as http:
        answer = http.call(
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
    if answer.status != 200:
        raise RuntimeError(f"CreateTable: {answer.body[:300]!r}")


def main(arguments: Sequence[str] | None = None) -> None:
    """Start a cluster, measure, print a line for each load."""
    parser = argparse.ArgumentParser(prog="make bench-reads ARGS=...", description=__doc__.partition("\n")[0])
    parser.add_argument("--leaders", choices=("spread", "one_az"), default="spread", help="partitions.leaders")
    parser.add_argument("--routers", type=int, default=1, help="in the AZs one after the other; the first is asked")
    parser.add_argument("--writes", type=int, default=900, help="of the one client (default 900)")
    parser.add_argument("--connections", type=int, default=64, help="clients under load (default 64)")
    parser.add_argument("--seconds", type=float, default=5.0, help="for each load (default 5)")
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="trizone-bench-") as folder:
        overrides = {"partitions": {"leaders": options.leaders}}
        cluster = LocalCluster(Path(folder), routers=options.routers, overrides=overrides)
        try:
            cluster.start()
            cluster.wait_whole()
            make_table(cluster)
            router = cluster.settings.routers[0]
            found = asyncio.run(measure(router.http_host, router.http_port, options))
        finally:
            cluster.close()
    print(f"Of 100 plain reads right after the write's answer, leaders {options.leaders}, so many saw it:")
    print(f"{'':44}" + "".join(f"{read:>26}" for read in READS))
    for load, shares in found.items():
        print(f"{load:44}" + "".join(f"{shares.percent(read):26.1f}" for read in READS))


if __name__ == "__main__":
    main()
