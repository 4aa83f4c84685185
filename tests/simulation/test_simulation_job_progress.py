"""Every background job has a measure of progress and a bound, and the watcher of the simulation can fail."""

import ast
import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from server.features import job_kinds
from simulation.base.sampling import draw_knobs
from simulation.cluster.assembly import cluster_settings
from simulation.liveness.rows import rows
from simulation.liveness.stalls import Sample, Stalls

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
_REQUEST = "serves one request, whose caller has a timeout"
_CONNECTION = "keeps a connection open; requests must succeed again after the faults"
_FOLLOWER = "keeps a copy of settings up to date, and has no backlog"
# Why a task has no row.
NOT_JOBS = {
    **dict.fromkeys(("{}-call", "name", "request", "draw-units", "journal:{}", "catalog:{}"), _REQUEST),
    **dict.fromkeys(("link:{}", "region:{}", "find-nodes", "cache-cluster"), _CONNECTION),
    **dict.fromkeys(
        ("detours", "detour:{}", "relay:{}"), "carries traffic around a cut link, for jobs that have a row"
    ),
    **dict.fromkeys(("access-files", "key-labels", "parameters", "save-nodes"), _FOLLOWER),
    **dict.fromkeys(("capacity-save", "capacity-prune"), "a timer of metrics"),
    **dict.fromkeys(("split-watch", "split-hot-ranges"), "measures partitions; the splits that it requests have a row"),
    **dict.fromkeys(("end-rule", "held-followers"), "a timer of a fault that a user injects"),
    **dict.fromkeys(("readiness", "routers-of:{}"), "queries the peers' status once, with a timeout"),
    "compaction": "works on the files of RocksDB, which the simulation does not have",
}


def task_names(source: str) -> Iterator[str]:
    """The first arguments of TaskOwner.start, with {} for the variable parts."""
    for call in ast.walk(ast.parse(source)):
        match call:
            case ast.Call(ast.Attribute(attr="start"), [ast.Constant(str(name)), _]):
                yield name
            case ast.Call(ast.Attribute(attr="start"), [ast.JoinedStr(parts), _]):
                yield "".join(str(part.value) if isinstance(part, ast.Constant) else "{}" for part in parts)
            case ast.Call(ast.Attribute(owner, "start"), [name, _]) if ast.unparse(owner).endswith(("tasks", "owner")):
                yield ast.unparse(name)


def test_every_background_task_and_job_kind_is_monitored_for_progress_or_exempted() -> None:
    packages = ("node", "router", "server", "services", "wire")
    paths = [path for package in packages for path in (ROOT / package).rglob("*.py")]
    sources = [source for path in paths if ".start(" in (source := path.read_text())]
    started = {name for source in sources for name in task_names(source)}
    knobs = draw_knobs(random.Random(1))
    watched = {name for row in rows(knobs, cluster_settings(knobs)) for name in row.done_by}
    assert watched | NOT_JOBS.keys() == started | job_kinds().keys()
    assert watched.isdisjoint(NOT_JOBS)


def healthy(measure: int, attempt: int | None = None) -> Sample:
    return Sample("partition 1", measure, is_healthy=True, attempt=attempt)


def without_space(steps: int) -> Sample:
    return Sample("partition 1", steps, is_healthy=False, frozen_steps=steps)


UNHEALTHY = Sample("partition 1", 0, is_healthy=False)
SERIES: dict[str, tuple[list[Sample | None], str]] = {
    "progresses": ([healthy(second) for second in range(20)], ""),
    "stalls for exactly the bound": ([healthy(0)] * 4, ""),
    "stalls for longer": ([healthy(0)] * 5, "has made no progress for 4 s"),
    "alternates between two states": ([healthy(0), healthy(1)] * 3, "has made no progress for 4 s"),
    "depends on a failed part": ([UNHEALTHY] * 20, ""),
    "is interrupted by faults": ([*[healthy(0)] * 4, UNHEALTHY] * 4, ""),
    "ends and is due again": ([*[healthy(0)] * 4, None] * 4, ""),
    "restarts five times": ([healthy(number, attempt=number) for number in range(6)], ""),
    "restarts six times": ([healthy(number, attempt=number) for number in range(7)], "has restarted 6 times"),
    "waits for space": ([without_space(0), *[without_space(1)] * 20], ""),
    "fills the disk": ([without_space(0), without_space(2)], "its disk is short of space"),
    "has space intermittently": ([without_space(0), without_space(1), UNHEALTHY, *map(without_space, (2, 3))], ""),
}


@pytest.mark.parametrize(("samples", "expected"), SERIES.values(), ids=SERIES)
def test_progress_monitor_reports_stalled_or_repeatedly_restarting_jobs(
    samples: list[Sample | None], expected: str
) -> None:
    stalls = Stalls("move", bound_s=3.0)
    *earlier, last = [stalls.check([sample] if sample else [], now=now) for now, sample in enumerate(samples)]
    assert not any(earlier)
    assert expected in last if expected else not last


@pytest.mark.parametrize(("needs", "is_stalled"), [(["slow"], False), (["fast"], True)])
def test_job_gets_extra_time_only_if_it_needs_the_slow_node(needs: list[str], is_stalled: bool) -> None:
    stalls, sample = Stalls("move", bound_s=3.0), healthy(0)._replace(needs=needs)
    problems = [stalls.check([sample], now, lambda nodes: float("slow" in nodes)) for now in range(10)]
    assert any(problems) == is_stalled


def test_a_progressing_job_does_not_hide_a_stalled_one() -> None:
    stalls = Stalls("move", bound_s=3.0)
    problems = [stalls.check([healthy(now), Sample("partition 2", 0, is_healthy=True)], now) for now in range(5)]
    assert problems[-1].startswith("the move of partition 2 has made no progress")
    assert not stalls.have_progressed(since_s=1.0)
