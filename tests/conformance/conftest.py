"""Fixtures for the service under test: the one at `--endpoint URL`, or else a local cluster.

The suite uses only boto3, and expects only what DynamoDB documents or was observed to do.
"""

import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

# The suite's helpers are in this directory, which is not a package (importlib mode).
sys.path.insert(0, str(Path(__file__).parent))

from conformance_support import Tables, client_for
from dax_exceptions import reason_for


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("--dax-endpoint"):
        for item in items:
            if reason := reason_for(item.name):
                item.add_marker(pytest.mark.xfail(reason=reason, strict=True))


@pytest.fixture(scope="session")
def endpoint(request: pytest.FixtureRequest) -> str:
    given: str = request.config.getoption("--endpoint")
    return given or request.getfixturevalue("shared_cluster").endpoint()


@pytest.fixture(scope="session")
def client(endpoint: str, pytestconfig: pytest.Config, measured: Callable[[str], None]) -> Iterator[Any]:
    """A boto3 client without parameter validation, so that invalid requests reach the service."""
    dax_endpoint = pytestconfig.getoption("--dax-endpoint")
    if not dax_endpoint:
        yield client_for(endpoint)
        return
    from dax_clients import connect
    from through_dax import ThroughDax

    with connect([dax_endpoint]) as dax:
        through_dax = ThroughDax(dax, client_for(endpoint))
        yield through_dax
    measured("DAX requests: " + ", ".join(f"{count} {kind}" for kind, count in through_dax.counts.most_common()))


@pytest.fixture(scope="module")
def tables(client: Any) -> Iterator[Tables]:
    """Creates tables, and deletes them after the module's last test."""
    tables = Tables(client)
    yield tables
    tables.delete_all()
