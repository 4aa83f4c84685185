"""The entry point that pytest loads in every project that has the plugin or the server installed.

Invariant: until a test requests the fixture, it starts no process and imports only the standard library.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing

import pytest

from .cluster import Cluster
from .options import MARKER, add_options, read_options, seed_paths
from .shared import SharedCluster


def pytest_addoption(parser: pytest.Parser) -> None:
    # pytest 6 has no version_tuple.
    add_options(parser, getattr(pytest, "version_tuple", ()))


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", MARKER)


@pytest.fixture(scope="session")
def _trizone_shared(pytestconfig: pytest.Config) -> Iterator[SharedCluster]:
    with closing(SharedCluster(read_options(pytestconfig, os.environ))) as shared:
        yield shared


@pytest.fixture
def trizone_cluster(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, _trizone_shared: SharedCluster
) -> Iterator[Cluster]:
    """A local DynamoDB cluster without the tables of other tests. All DynamoDB clients are redirected to it."""
    __tracebackhide__ = True
    seed = seed_paths(request.config, request.node.get_closest_marker("trizone"))

    def note(line: str) -> None:
        request.node.add_report_section("hint", "trizone", line)

    # Sharing the test's monkeypatch undoes its changes to the environment and ours in the right order.
    with _trizone_shared.for_test(seed, monkeypatch, note) as cluster:
        yield cluster
