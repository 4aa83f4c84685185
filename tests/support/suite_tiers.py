"""Pytest plugin: sorts the tests into two tiers, and into the order in which workers take their files.

Every test has exactly one kind. Unit and integration tests are in the fast tier (`make test`) unless they are marked
`slow`. Cluster and simulation tests are in it when they are marked `fast`; the others get the marker `slow` here
(`make test-slow`).
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from local.base.processes import usable_cores

# The kinds with the longest files come first, so that short files fill the end of a parallel run.
KINDS = ("kubernetes", "compose", "simulation", "cluster", "integration", "unit")
FAST_BY_DEFAULT = ("integration", "unit")
# A worker's shared cluster uses processor time from its first test to the end of the run, so its files come last.
SHARED_CLUSTER_FIXTURES = frozenset(("shared_cluster", "dax_cluster", "endpoint"))
# Each worker collects all tests and starts a shared cluster, so more of them gain little.
WORKERS_MAX = 8


def kind_of(item: pytest.Item) -> str:
    kinds = {marker.name for marker in item.iter_markers()}.intersection(KINDS)
    if len(kinds) != 1:
        raise pytest.UsageError(f"{item.nodeid} needs exactly one of the markers {KINDS}, and has {sorted(kinds)}")
    return kinds.pop()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """In the fast tier, do not import files that mention none of its markers."""
    if config.option.markexpr != "not slow" or not collection_path.match("test_*.py"):
        return None
    text = collection_path.read_text(encoding="utf-8")
    return None if any(f"mark.{name}" in text for name in (*FAST_BY_DEFAULT, "fast")) else True


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Iterator[None]:
    """Let each worker start at another directory. In a fresh clone, they then share the work of compiling the tests."""
    report = yield
    worker = getattr(collector.config, "workerinput", None)
    if worker and collector.path == collector.config.rootpath / "tests":
        first = len(report.result) * int(worker["workerid"].removeprefix("gw")) // worker["workercount"]
        report.result = report.result[first:] + report.result[:first]
    return report


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Iterator[None]:
    # All workers must have the same order.
    items.sort(key=lambda item: item.path)
    for item in items:
        if kind_of(item) not in FAST_BY_DEFAULT and item.get_closest_marker("fast") is None:
            item.add_marker(pytest.mark.slow)
    # Here pytest applies `-m`.
    yield
    ranks: dict[Path, int] = {}
    for item in items:
        ranks[item.path] = min(ranks.get(item.path, len(KINDS)), KINDS.index(kind_of(item)))
    sharing = {item.path for item in items if SHARED_CLUSTER_FIXTURES.intersection(item.fixturenames)}
    items.sort(key=lambda item: (item.path in sharing, ranks[item.path]))


@pytest.hookimpl(tryfirst=True)
def pytest_xdist_auto_num_workers() -> int:
    """One more than there are cores: tests of real processes spend much of their time waiting."""
    return min(usable_cores() + 1, WORKERS_MAX)
