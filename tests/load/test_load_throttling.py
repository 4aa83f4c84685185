"""The load tester under throttling: reasons, reports, the hot key, and initial items that wait for capacity."""

import asyncio
import json
import shlex
import subprocess
import sys
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from jumping_clock import run_jumping
from refusals import refusal

from cli.load.display import show_result
from load import result as results
from load import workload
from load.client import Clients
from load.drivers.base import ON_RETRIED, CallFailed
from load.generator import Generator, Table
from load.loading import InitialLoader, LoadingFailed
from load.planning import with_overrides, workload_of
from load.recorder import Recorder
from load.report import figures, render
from load.result import LoadResult
from load.schedule import ClosedLoop
from load.throttling import UNPROCESSED, throttling_reason
from load.totals import Totals
from load.values import Values
from testbed.harness.cluster import LocalCluster

HOT = "TableWriteKeyRangeThroughputExceeded"
REASONS = [{"reason": HOT, "resource": "arn"}]
CANCELLED = "TransactionCanceledException"


def generator_of(chosen: workload.Workload) -> tuple[Generator, Table]:
    table = Table("T", chosen)
    return Generator(chosen, table, Values(chosen.fields.bytes, seed=1), seed=1, worker=0, workers=1), table


def cancelled(*codes: str) -> dict[str, Any]:
    return {"CancellationReasons": [{"Code": code} for code in codes]}


@pytest.mark.unit
@pytest.mark.parametrize(
    ("code", "members", "reason"),
    [
        ("ProvisionedThroughputExceededException", {"ThrottlingReasons": REASONS}, HOT),
        ("ThrottlingException", {"throttlingReasons": REASONS * 2}, HOT),
        ("RequestLimitExceeded", {}, "RequestLimitExceeded"),
        (CANCELLED, cancelled("None", "ThrottlingError"), "cancelled for ThrottlingError"),
        (CANCELLED, cancelled("ProvisionedThroughputExceeded"), "cancelled for ProvisionedThroughputExceeded"),
        (CANCELLED, cancelled("TransactionConflict"), ""),
        ("ValidationException", {}, ""),
    ],
)
def test_throttling_reason_is_extracted_from_the_error(code: str, members: dict[str, Any], reason: str) -> None:
    assert throttling_reason(code, members) == reason


class Scripted:
    """Throttles updates, returns two items of each batch, fails inserts, and retries each read once."""

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        await asyncio.sleep(0.01)
        if action == "UpdateItem":
            raise CallFailed(
                "ThrottlingException", "Slow down", is_unknown=False, response={"throttlingReasons": REASONS}
            )
        if action == "PutItem":
            raise CallFailed("InternalServerError", is_unknown=True)
        if action == "BatchWriteItem":
            return {"UnprocessedItems": {"T": request["RequestItems"]["T"][:2]}}
        on_retried = ON_RETRIED.get()
        assert on_retried is not None
        on_retried("TableReadKeyRangeThroughputExceeded")
        return {}

    async def close(self) -> None:
        pass


@pytest.fixture
def throttled_result() -> LoadResult:
    chosen = workload.load("{name: a, operations: {read: 1, update: 1, insert: 1, batch_write: 1}}", "a.yaml")
    recorder, totals = Recorder(0.0), Totals()

    async def run() -> dict[str, str]:
        clients = Clients(Scripted(), *generator_of(chosen), recorder, None, asyncio.get_running_loop().time)
        await clients.run(ClosedLoop(begins_s=0.0, ends_s=2.0), clients=2, late_until_s=3.0)
        return clients.first_messages

    messages = run_jumping(run())
    for event in recorder.take(float("inf")):
        totals.add(json.loads(json.dumps(event)))
    texts: dict[str, Any] = dict.fromkeys(("workload", "about", "command", "began_at", "via", "machine"), "x")
    numbers: dict[str, Any] = dict.fromkeys(("workers", "clients", "seed", "records"), 1)
    return LoadResult(
        **texts,
        **numbers,
        seconds=2.0,
        warmup_s=0.0,
        interrupted=False,
        endpoints=(),
        version="1",
        rate=None,
        distribution="uniform",
        totals=totals.summary(2.0),
        series=totals.series(),
        messages=messages,
    )


@pytest.mark.unit
def test_throttling_is_counted_separately_from_errors(throttled_result: LoadResult) -> None:
    batch, insert, read, update, total = throttled_result.totals
    assert total.throttled == {HOT: update.failed, UNPROCESSED: batch.failed}
    assert total.other_errors == {"InternalServerError": insert.failed}
    assert total.error_count == insert.failed > 0
    assert total.unprocessed_items == 2 * batch.failed > 0
    assert total.retried == read.retried == {"TableReadKeyRangeThroughputExceeded": read.done}
    assert update.errors == {"ThrottlingException": update.failed}, "`errors` includes throttled requests"
    seconds = [row for row in throttled_result.series if row.kind == "all"]
    assert sum(row.throttled for row in seconds) == total.throttled_count


@pytest.mark.unit
def test_reports_show_throttling_reasons_and_how_to_find_the_hot_keys(
    throttled_result: LoadResult, capsys: pytest.CaptureFixture[str]
) -> None:
    kept = replace(throttled_result, table="T", keys_command="trizone keys T")
    for result, advice in ((kept, "trizone keys T"), (throttled_result, "--keep")):
        show_result(result, Path())
        text, page = capsys.readouterr().out, render(result)
        for expected in (HOT, UNPROCESSED, "TableReadKeyRangeThroughputExceeded", "InternalServerError", advice):
            assert expected in text
            assert expected in page
        assert "ThrottlingException" not in text
    bars = {(trace["name"], trace["yaxis"]) for trace in figures.timeline(kept)["data"] if trace["type"] == "bar"}
    assert bars == {("insert", "y3"), ("update", "y4"), ("batch_write", "y4"), ("read", "y5")}


@pytest.mark.unit
def test_result_file_in_the_old_format_counts_throttling_as_errors(
    throttled_result: LoadResult, tmp_path: Path
) -> None:
    document = json.loads(results.to_json(throttled_result))
    for row in (*document["totals"], *document["series"]):
        for name in ("throttled", "other_errors", "retried", "unprocessed_items"):
            row.pop(name, None)
    (tmp_path / "old.json").write_text(json.dumps(document))
    old = results.load(tmp_path / "old.json")
    assert old.all.error_count == throttled_result.all.failed
    assert "ThrottlingException" in render(old)


@pytest.mark.unit
def test_hot_key_receives_the_configured_share_of_operations() -> None:
    with_hot_share = partial(with_overrides, records=None, keys=None, hot_items=None, consistent=False, hot_share=0.3)
    generator, _ = generator_of(with_hot_share(workload_of("hot-key")))
    keys = Counter(generator.next().requests[0].body["Key"]["pk"]["S"] for _ in range(5000))
    (hottest, count), (_, next_count) = keys.most_common(2)
    assert (hottest, count) == ("user0", pytest.approx(1500, rel=0.1))
    assert next_count < 30
    assert "--hot-share requires" in refusal(with_hot_share, workload_of("ycsb-a")).message


@pytest.mark.unit
def test_a_workload_sets_the_capacity_of_its_table() -> None:
    text = "name: a\noperations: {read: 1}\ntable: {billing: %s, write_units: 5}"
    request = Table("T", workload.load(text % "on_demand", "a.yaml")).create_request()
    assert request["OnDemandThroughput"] == {"MaxWriteRequestUnits": 5}
    with pytest.raises(workload.WorkloadError, match="requires read_units and write_units"):
        workload.load(text % "provisioned", "a.yaml")


class Trickle:
    """Accepts one item in ten seconds, up to `budget` items."""

    def __init__(self, budget: int) -> None:
        self.written: list[str] = []
        self._budget = budget

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        if len(self.written) >= min(self._budget, asyncio.get_running_loop().time() / 10):
            raise CallFailed("RequestLimitExceeded", is_unknown=False)
        first, *rest = request["RequestItems"]["T"]
        self.written.append(first["PutRequest"]["Item"]["pk"]["S"])
        return {"UnprocessedItems": {"T": rest} if rest else {}}

    async def close(self) -> None:
        pass


@pytest.mark.unit
def test_throttled_preload_keeps_retrying_and_fails_only_when_progress_stops() -> None:
    async def fill(driver: Trickle) -> int:
        generator, table = generator_of(workload_of("ycsb-a"))
        loading = InitialLoader(driver, table, asyncio.get_running_loop().time)
        await loading.run(generator, iter(range(40)), once=False)
        return loading.written

    driver = Trickle(budget=40)
    assert run_jumping(fill(driver)) == len(driver.written) == len(set(driver.written)) == 40
    with pytest.raises(LoadingFailed, match="accepted no items for 300 s: it is throttled"):
        run_jumping(fill(Trickle(budget=1)))


@pytest.mark.rotating("load", "cli/load")
@pytest.mark.cluster
@pytest.mark.parametrize("via", ["http", "sdk"])
def test_throttled_load_test_reports_the_reason_and_loses_no_writes(
    shared_cluster: LocalCluster, tmp_path: Path, via: str
) -> None:
    # The table has capacity for one update per second.
    (tmp_path / "w.yaml").write_text(
        "name: limited\nrecords: 20\nkeys: {distribution: hotkey}\nfields: {count: 4, bytes: 900}\n"
        "table: {billing: provisioned, read_units: 1, write_units: 4, throttling: true}\noperations: {update: 1}"
    )
    arguments = ["run", str(tmp_path / "w.yaml"), "--data", str(shared_cluster.data), "--report", str(tmp_path)]
    arguments += ["--via", via, "--seconds", "1", "--warmup", "0", "--clients", "2", "--workers", "1", "--verify"]
    ended = subprocess.run(
        [sys.executable, "-m", "trizone_server", "load", *arguments], capture_output=True, text=True, timeout=90
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr
    found = results.load(tmp_path / "result.json")
    try:
        assert found.verification is not None
        assert found.verification.held
        assert found.all.throttling_reasons == ["TableWriteProvisionedThroughputExceeded"]
        assert bool(found.all.retried) == (via == "sdk")
        assert found.all.other_errors == {}
        assert shlex.split(found.keys_command)[-4:] == ["keys", found.table, "--data", str(shared_cluster.data)]
    finally:
        shared_cluster.dynamodb().delete_table(TableName=found.table)
