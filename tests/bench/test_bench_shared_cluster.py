"""The measuring code of the `sdk`, `reads` and `dax` benchmarks, on the clusters that tests share."""

import argparse
import asyncio

import pytest
from table_builder import create_table

from benchmarks.commands import dax, reads, sdk
from testbed.harness.cluster import LocalCluster
from testbed.harness.connection import Pool

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("benchmarks", separate=True)]


def test_benchmark_measures_the_throughput_of_the_trizone_sdk_and_boto3(shared_cluster: LocalCluster) -> None:
    create_table(shared_cluster.dynamodb(), sdk.TABLE)
    router = shared_cluster.settings.routers[0]
    for operation in sdk.OPERATIONS:
        assert asyncio.run(sdk.sdk_rate(router.grpc_address, operation, concurrency=8, seconds=0.1)) > 0
    options = argparse.Namespace(concurrency=8, seconds=0.1)
    assert sdk.in_own_process("boto3", router.endpoint, "PutItem", options) > 0


def test_reads_benchmark_measures_how_often_reads_see_the_preceding_write(
    shared_cluster: LocalCluster,
) -> None:
    reads.make_table(shared_cluster)
    router = shared_cluster.settings.routers[0]

    async def measure() -> list[reads.ReadCounts]:
        pool = Pool("router", "", router.http_host, router.http_port)
        await reads.single_client(pool, "first", writes=3)
        alone = await reads.single_client(pool, "alone", writes=60)
        many, rate = await reads.many_clients(pool, "many", clients=4, seconds=1.0, rate=0.0)
        pool.close()
        assert rate > 0
        return [alone, many]

    for counts in asyncio.run(measure()):
        assert all(counts.sent[read] > 0 for read in reads.READS)
        assert sum(counts.seen.values()) > 0
    shared_cluster.dynamodb().delete_table(TableName=reads.TABLE)


def test_dax_benchmark_prints_rows_for_hits_misses_and_writes(
    dax_cluster: LocalCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    dax.speed(dax.Bench(dax_cluster), argparse.Namespace(keys=50, rounds=2, seconds=0.02))
    rows = capsys.readouterr().out.splitlines()[1:]
    assert [row.split()[0].rstrip(",") for row in rows] == ["hits", "hits", "misses", "misses", "writes", "writes"]
