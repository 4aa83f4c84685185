"""The console's history and warnings: events, samples, outages, and the polling of background work."""

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from console import limits
from console.cluster_view import is_degraded, storage_problems
from console.history import History, Observation
from console.problems import ProblemReader
from dynamo.errors import service_unavailable
from services.backups.status import job_row
from services.jobs.table import ABANDONED_AFTER_MS, Job
from topology.status.faults import ActiveFault
from topology.status.problems import Problem
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit

TRAFFIC = {"per_s": 7.0, "errors_per_s": 0.0, "throttled_per_s": 3.0, "p50_ms": 1.0, "p99_ms": 2.0}


def observed(
    at_ms: int, n1: str = "up", leader: str = "n1", term: int = 1, faults: tuple[str, ...] = (), **more: Any
) -> Observation:
    nodes = [
        {"id": "n1", "az": "az-a", "state": n1, "reason": "no connection", "faults": [], "peers": ["n2"]},
        {"id": "n2", "az": "az-b", "state": "up", "reason": "", "faults": faults, "peers": ["n1"]},
    ]
    nodes = [node | {"retired": False} for node in nodes]
    partitions = [{"id": number, "leader": leader, "term": term, "replicas": []} for number in (0, 1)]
    return Observation(at_ms, nodes, partitions, TRAFFIC, **more)


def recorded(*observations: Observation) -> dict[str, Any]:
    history = History("r1")
    for observation in observations:
        history.add(observation)
    return history.to_json()


def event_texts(*observations: Observation) -> list[str]:
    return [event["text"] for event in recorded(*observations)["events"][1:]]


def test_console_history_records_the_outage_and_failover_when_a_node_is_killed() -> None:
    kill = observed(1000), observed(3000, n1="silent", leader=""), observed(5000, n1="down", leader="n2", term=2)
    assert event_texts(*kill) == [
        "n1 is silent: no connection",
        "no leader for the catalog and partition 1",
        "n1 is down: no connection",
        "n2 took over the catalog and partition 1 (term 2)",
    ]
    found = recorded(*kill)
    assert found["outages"] == {"n1": {"since_ms": 3000, "may_be_older": False}}
    assert found["samples"][1:] == [(3000, 7.0, 0.0, 1.0, 2.0, 0, 0, 3.0), (5000, 7.0, 0.0, 1.0, 2.0, 0, 2, 3.0)]
    assert found["elections"] == 4
    assert recorded(*kill, observed(7000))["outages"] == {}


def test_failures_that_predate_monitoring_are_recorded_as_events() -> None:
    first = observed(1000, n1="down", leader="n2", silent_routers=frozenset({"r2"}))
    assert event_texts(first) == ["n1 is down: no connection", "router r2 is not responding"]
    assert recorded(first)["outages"]["n1"]["may_be_older"]


def test_each_fault_is_one_event_and_request_faults_are_marked_because_they_name_tables() -> None:
    faults = [ActiveFault("a", "cut", "az-a is cut off"), ActiveFault("b", "request", "t is throttled")]
    seen = observed(1), replace(observed(2), faults=faults), replace(observed(3), faults=faults), observed(4)
    assert event_texts(*seen) == ["az-a is cut off", "t is throttled", "all injected faults have ended"]
    assert [event["is_problem"] for event in recorded(*seen)["events"][1:]] == [False, True, False]


def test_ongoing_problem_is_logged_once_even_if_its_error_message_changes() -> None:
    failing = [observed(n, problems={"a fails": Problem("kind", "a fails", f"error {n}")}) for n in (1, 2)]
    assert event_texts(*failing, observed(3)) == ["a fails: error 1", "resolved: a fails"]


def test_console_keeps_only_recent_events_and_chart_samples() -> None:
    found = recorded(*(observed(1000 * second, "down" if second % 2 else "up") for second in range(1000)))
    assert (len(found["events"]), found["events"][-1]["number"]) == (limits.EVENTS_MAX, 1000)
    assert found["samples"][-1][0] - found["samples"][0][0] == limits.CHART_MS


def test_degraded_nodes_and_storage_problems_are_reported() -> None:
    healthy = observed(1).nodes
    degraded = [
        observed(1, n1="down").nodes,
        observed(1, faults=("x1: slow",)).nodes,
        [healthy[0] | {"peers": []}, healthy[1]],
    ]
    assert [is_degraded(nodes) for nodes in (healthy, *degraded)] == [False, True, True, True]
    full = pb.ReplicaStatus(partition=2, role="leader", history_bytes=9, history_bytes_max=9, missing_since_ms=5)
    problems = storage_problems([pb.NodeStatus(node_id="n1", disk_full=True, replicas=[full])], str)
    assert [problem.text for problem in problems] == [
        "the disk of n1 is full",
        "partition 2 may have lost writes: writes since 5 are affected",
        "the stream records of partition 2 have reached their size limit",
    ]


def test_last_known_problems_stay_reported_while_the_cluster_is_unavailable() -> None:
    failing = [Problem("kind", "a fails")]
    responses = [failing, None, []]

    async def check() -> list[Problem]:
        if (response := responses.pop(0)) is None:
            raise service_unavailable()
        return response

    async def poll() -> list[list[Problem]]:
        reader, found = ProblemReader({"streams": check}, asyncio.get_running_loop()), []
        for now_s in (0, 10, 20):
            reader.read(now_s, 10)
            for _ in range(10):
                await asyncio.sleep(0)
            found.append(reader.read(now_s + 1, 10)["streams"])
        return found

    assert asyncio.run(poll()) == [failing, failing, []]


def test_job_row_shows_start_and_end_times() -> None:
    def times(progress: dict[str, Any], *, is_active: bool) -> tuple[int, int]:
        job = Job("export", "00000000001000-abcdef01", {"table_arn": ""}, progress, is_active, renewed_at_ms=9000)
        row = job_row(job, 9000)
        return row["started_ms"], row["ended_ms"]

    assert times({}, is_active=True) == (1000, 0)
    assert times({}, is_active=False) == (1000, 9000)
    assert times({"outcome": {"EndTime": 8.5}}, is_active=False) == (1000, 8500)


@pytest.mark.parametrize(
    ("owner", "may_be_queued", "is_abandoned"), [("r1", True, True), ("", True, False), ("", False, True)]
)
def test_background_job_without_a_worker_is_reported_as_abandoned(
    owner: str, may_be_queued: bool, is_abandoned: bool
) -> None:
    job = Job("recovery", "id", {}, owner=owner, renewed_at_ms=1)
    assert job.problem(ABANDONED_AFTER_MS, may_be_queued=may_be_queued) == ""
    assert bool(job.problem(2 * ABANDONED_AFTER_MS, may_be_queued=may_be_queued)) == is_abandoned
