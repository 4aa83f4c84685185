"""The service that the conformance suite judges: `--endpoint URL`, or a cluster of our own.

Nothing here or in the tests knows how the service is built: only boto3 and what DynamoDB documents or was seen to do.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

# The suite's helpers lie beside their tests, which are no package (importlib mode).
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
    """A boto3 client that sends what it is given: wrong parameters are the service's to refuse."""
    dax_endpoint = pytestconfig.getoption("--dax-endpoint")
    if not dax_endpoint:
        yield client_for(endpoint)
        return
    from dax_clients import connect
    from through_dax import ThroughDax

    with connect([dax_endpoint]) as dax:
        both = ThroughDax(dax, client_for(endpoint))
        yield both
    measured("DAX requests: " + ", ".join(f"{count} {kind}" for kind, count in both.counts.most_common()))


@pytest.fixture(scope="module")
def tables(client: Any) -> Iterator[Tables]:
    """Makes tables that live as long as the module's tests."""
    made = Tables(client)
    yield made
    made.drop()
