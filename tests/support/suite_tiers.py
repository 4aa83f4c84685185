"""Pytest plugin: sorts the tests into two tiers, and into the order in which workers take their files.

Every test has exactly one kind. Unit and integration tests are always in the fast tier (`make test`). Cluster and
simulation tests are in it when they are marked `fast`; the others get the marker `slow` here (`make test-slow`).
"""

from __future__ import annotations

import pytest

from local.processes import usable_cores

# The kinds with the longest files come first, so that short files fill the end of a parallel run.
KINDS = ("compose", "simulation", "cluster", "integration", "unit")
ALWAYS_FAST = ("integration", "unit")
# A worker's shared cluster uses processor time from its first test to the end of the run, so its files come late.
SHARED_CLUSTER_FIXTURES = frozenset(("shared_cluster", "dax_cluster", "endpoint"))
# Each worker collects all tests and starts a shared cluster, so more of them gain little.
WORKERS_MAX = 8


def kind_of(item: pytest.Item) -> str:
    kinds = {marker.name for marker in item.iter_markers()}.intersection(KINDS)
    if len(kinds) != 1:
        raise pytest.UsageError(f"{item.nodeid} needs exactly one of the markers {KINDS}, and has {sorted(kinds)}")
    return kinds.pop()


# Before pytest applies `-m`.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    ranks = {}
    sharing = {item.path for item in items if SHARED_CLUSTER_FIXTURES.intersection(item.fixturenames)}
    for item in items:
        kind = kind_of(item)
        ranks[item.path] = min(ranks.get(item.path, len(KINDS)), KINDS.index(kind))
        if kind not in ALWAYS_FAST and item.get_closest_marker("fast") is None:
            item.add_marker(pytest.mark.slow)
    items.sort(key=lambda item: (ranks[item.path], item.path in sharing))


@pytest.hookimpl(tryfirst=True)
def pytest_xdist_auto_num_workers() -> int:
    """One more than there are cores: tests of real processes spend much of their time waiting."""
    return min(usable_cores() + 1, WORKERS_MAX)
