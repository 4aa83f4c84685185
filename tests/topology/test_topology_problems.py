"""Failed background work, as `trizone status` and the console's header report it."""

from typing import Any

import pytest

from topology.status.problems import FAILED_JOB_SHOWN_MS, failed_jobs, region_problems, trigger_problems

pytestmark = pytest.mark.unit

TRIGGER = {
    "kind": "mapping",
    "function": "totals",
    "table": "Orders",
    "state": "Enabled",
    "worker": "r1",
    "result": "OK",
}
FAILING = {"result": "PROBLEM: boom"}
JOB = {
    "kind": "export",
    "id": "1",
    "table_arn": "table/Orders",
    "ended_ms": 5,
    "is_cancelled": False,
    "failure": "no bucket",
}
LINK = {"first": "a", "second": "b", "delay_ms": 0, "is_paused": False, "is_uneven": False}
STALLED = "replication of Orders from a to b is stalled"


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, []),
        (FAILING, ["trigger totals on Orders is failing: boom"]),
        (FAILING | {"state": "Disabled"}, []),
        (FAILING | {"function": "kinesis:audit"}, ["Kinesis destination audit on Orders is failing: boom"]),
        ({"problem": "internal error"}, ["trigger totals on Orders is failing: internal error"]),
        ({"worker": ""}, ["trigger totals on Orders is not running: no worker has claimed it"]),
        ({"worker": "", "state": "Creating"}, []),
    ],
)
def test_failing_or_unassigned_stream_trigger_is_reported_as_a_problem(
    change: dict[str, str], expected: list[str]
) -> None:
    assert [problem.text for problem in trigger_problems({"triggers": [TRIGGER | change]})] == expected


@pytest.mark.parametrize(
    ("jobs", "now_ms", "is_reported"),
    [
        pytest.param([JOB], 10, True, id="failed"),
        pytest.param([JOB], FAILED_JOB_SHOWN_MS + 5, False, id="long ago"),
        pytest.param([JOB | {"is_cancelled": True}], 10, False, id="cancelled"),
        pytest.param([JOB, JOB | {"id": "2", "failure": ""}], 10, False, id="retry succeeded"),
        pytest.param([JOB, JOB | {"id": "2", "failure": "", "ended_ms": 0}], 10, True, id="retry in progress"),
        pytest.param([JOB, JOB | {"id": "0", "failure": ""}], 10, True, id="after a success"),
        pytest.param([JOB, JOB | {"id": "2", "failure": "", "table_arn": "table/B"}], 10, True, id="another table"),
    ],
)
def test_failed_job_is_reported_until_a_retry_succeeds(jobs: list[dict], now_ms: int, is_reported: bool) -> None:
    found = [problem.text for problem in failed_jobs({"jobs": jobs}, now_ms, str)]
    assert found == ["export of Orders failed at 5: no bucket"] * is_reported


def pair(state: str, lag_ms: int | None = None) -> dict[str, Any]:
    pairs = [{"source": "a", "target": "b", "state": state, "lag_ms": lag_ms, "problem": "refused"}]
    return {"tables": [{"name": "Orders", "pairs": pairs}]}


@pytest.mark.parametrize(
    ("report", "expected"),
    [
        (pair("replicating", 900), []),
        (pair("copying"), []),
        (pair("waiting"), [f"{STALLED}: refused"]),
        (pair("replicating", 45_000), [f"{STALLED}: 45 s behind"]),
        (pair("replicating", 45_000) | {"links": [LINK | {"delay_ms": 20_000}]}, []),
        (pair("paused", 45_000) | {"links": [LINK | {"is_paused": True}]}, ["the link between a and b is paused"]),
        (pair("lost") | {"regions": [{"name": "b", "is_lost": True, "problem": "gone"}]}, ["region b is lost: gone"]),
        (
            {"failed_replicas": [{"table": "Orders", "region": "b", "reason": "it exists"}]},
            ["the replica of Orders in b was not created: it exists"],
        ),
    ],
)
def test_replication_link_and_region_problems_are_reported(report: dict[str, Any], expected: list[str]) -> None:
    problems = region_problems({"regions": [], "links": [], "tables": []} | report)
    assert [problem.text for problem in problems] == expected
