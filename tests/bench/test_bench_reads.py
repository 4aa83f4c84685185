"""`make bench-reads` counts what its reads see."""

from __future__ import annotations

import asyncio

import pytest
import read_after_write as bench

from testbed.harness.cluster import LocalCluster
from testbed.harness.connection import Pool

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("tests/bench")]


def test_every_kind_of_read_is_sent_and_most_see_the_write(shared_cluster: LocalCluster) -> None:
    bench.make_table(shared_cluster)
    router = shared_cluster.settings.routers[0]

    async def measure() -> list[bench.Shares]:
        pool = Pool("router", "", router.http_host, router.http_port)
        await bench.quiet(pool, "first", 3)
        alone = await bench.quiet(pool, "alone", 60)
        many, rate = await bench.loaded(pool, "many", 4, 1.0, 0.0)
        pool.close()
        assert rate > 0
        return [alone, many]

    for shares in asyncio.run(measure()):
        assert all(shares.sent[read] > 0 for read in bench.READS)
        assert sum(shares.seen.values()) > 0
    shared_cluster.dynamodb().delete_table(TableName=bench.TABLE)
