"""The figures of a load test match an endpoint with known latencies and errors, in virtual time."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from random import Random
from typing import Any

import pytest
from jumping_clock import run_jumping

from chaos.traffic.load_test import samples_of
from cli.load.display import show_result
from cli.load.progress import recent_seconds
from load import workload
from load.client import LATE_S, Clients
from load.compare import compare
from load.drivers.base import CallFailed
from load.generator import Generator, Table
from load.recorder import Recorder
from load.report import figures, render
from load.result import LoadResult
from load.schedule import ClosedLoop, OpenLoop
from load.steps import Steps
from load.totals import Totals
from load.values import Values

pytestmark = pytest.mark.unit

CLIENTS, LATENCY_S, WARMUP_S = 10, 0.0999, 2.0
CAPACITY_PER_S = 100


class Endpoint:
    def __init__(self, error: CallFailed | None) -> None:
        self._error = error

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        await asyncio.sleep(LATENCY_S)
        if self._error is not None:
            raise self._error
        return {}

    async def close(self) -> None:
        pass


def measure(
    seconds: float, *, rate: float | None = None, kind: str = "update", error: CallFailed | None = None
) -> LoadResult:
    chosen = workload.load(f"{{name: a, operations: {{{kind}: 1}}}}", "a.yaml")
    table, ends_s = Table("T", chosen), WARMUP_S + seconds
    generator = Generator(chosen, table, Values(chosen.fields.bytes, seed=1), seed=1, worker=0, workers=1)
    recorder, totals = Recorder(WARMUP_S, seconds), Totals(Steps((0.1, 0.5), seconds))

    async def run() -> None:
        clients = Clients(Endpoint(error), generator, table, recorder, None, asyncio.get_running_loop().time)
        # An open loop starts with a backlog, because waiting for its next operation takes real time.
        schedule = OpenLoop(-0.05, ends_s, rate, Random(1)) if rate else ClosedLoop(0.0, ends_s)
        await clients.run(schedule, CLIENTS, ends_s + LATE_S)

    run_jumping(run())
    for event in recorder.take(float("inf")):
        totals.add(event)
    texts: dict[str, Any] = dict.fromkeys(("workload", "about", "command", "began_at", "via", "machine", "version"), "")
    numbers: dict[str, Any] = dict.fromkeys(("workers", "clients", "seed", "records"), 1)
    return LoadResult(
        **texts,
        **numbers,
        seconds=seconds,
        warmup_s=WARMUP_S,
        interrupted=False,
        endpoints=(),
        rate=rate,
        distribution="uniform",
        totals=totals.summary(seconds),
        series=totals.series(),
        messages={},
        contention=totals.contention(),
    )


def test_closed_loop_reports_the_rate_and_latency_of_the_endpoint() -> None:
    total = measure(2).all
    assert total.per_s == CAPACITY_PER_S
    assert [total.mean_ms, total.p50_ms, total.p999_ms, total.max_ms] == pytest.approx(
        [1000 * LATENCY_S] * 4, rel=0.001
    )


@pytest.mark.parametrize("seconds", [4, 2.5])
def test_overloaded_open_loop_reports_the_capacity_of_the_endpoint(seconds: float) -> None:
    """The backlog of the warm-up outlasts the measured time, and is still being sent after it."""
    result = measure(seconds, rate=10 * CAPACITY_PER_S, kind="transfer")
    assert result.all.per_s == pytest.approx(CAPACITY_PER_S, rel=0.02)
    assert [step.done / step.seconds for step in result.contention] == pytest.approx(
        [CAPACITY_PER_S] * len(result.contention), rel=0.02
    )
    assert max(row.done for row in result.series) <= 1.6 * CAPACITY_PER_S
    scheduled = 10 * CAPACITY_PER_S * (WARMUP_S + seconds)
    assert result.all.not_sent == pytest.approx(scheduled - CAPACITY_PER_S * (WARMUP_S + seconds + LATE_S), rel=0.05)


def test_interrupted_step_counts_only_the_seconds_that_it_ran() -> None:
    recorder, totals = Recorder(0.0), Totals(Steps((0.1, 0.5), 20))
    for tick in range(125):
        recorder.done("transfer", tick / 10, tick / 10)
    totals.end_early(12.5)
    for event in recorder.take(float("inf")):
        totals.add(event)
    assert [(step.done, step.seconds) for step in totals.contention()] == [(100, 10), (20, 2)]


@pytest.mark.parametrize(
    ("kind", "code", "is_unknown", "column", "row"),
    [
        ("update", "InternalServerError", True, "unknown", "errors per second"),
        ("read", "InternalServerError", True, "failed", "errors per second"),
        ("update", "ConditionalCheckFailedException", False, "failed", "errors per second"),
        ("update", "not sent: no router", False, "not_sent", "operations not sent per second"),
    ],
)
def test_charts_classify_a_failure_by_whether_it_was_sent_and_may_have_taken_effect(
    kind: str, code: str, is_unknown: bool, column: str, row: str
) -> None:
    result = measure(2.5, kind=kind, error=CallFailed(code, is_unknown=is_unknown))
    samples = samples_of(result, from_s=10)
    assert [sample.at_s for sample in samples] == [8, 9, 10, 11], "the last half second is not a rate"
    assert [name for name in ("ok", "failed", "unknown", "not_sent") if getattr(samples[-1], name)] == [column]
    assert [title["text"] for title in figures.timeline(result)["layout"]["annotations"]][2:] == [row]


def test_run_without_a_success_has_a_rate_of_zero_and_no_latency(capsys: pytest.CaptureFixture[str]) -> None:
    failing = measure(8, error=CallFailed("InternalServerError", is_unknown=True))
    rows = [(row.kind, row.figure, row.ratio, row.is_real) for row in compare(measure(8), failing).differences]
    assert rows == [("update", "per s", 0, True), ("all", "per s", 0, True)]
    show_result(failing, None)
    assert "0.00" not in capsys.readouterr().out
    assert ">0.00<" not in render(failing)


def test_timeline_omits_a_second_that_the_warm_up_did_not_fill() -> None:
    rates = figures.timeline(replace(measure(2), warmup_s=1.5))["data"][0]
    assert rates["x"] == [-0.5, 0.5, 1.5]


@pytest.mark.parametrize(
    ("at_s", "warmup_s", "seconds"), [(5.6, 3, [3, 4]), (5.1, 3, [2, 3]), (1.6, 0.2, [0]), (0.6, 0.2, [])]
)
def test_progress_covers_only_full_seconds_that_all_workers_have_reported(
    at_s: float, warmup_s: float, seconds: list[int]
) -> None:
    assert list(recent_seconds(at_s, warmup_s)) == seconds
