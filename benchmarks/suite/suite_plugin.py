"""The usual fixture for each tool, and the measurements that are taken inside the benchmark's pytest process."""

from __future__ import annotations

import json
import os
import statistics
import sys
import urllib.request
from collections import Counter
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Any

import boto3
import psutil
import pytest

from benchmarks.harness.process_memory import proportional_mb

TABLE = {
    "TableName": "GiftCards",
    "BillingMode": "PAY_PER_REQUEST",
    "AttributeDefinitions": [{"AttributeName": "code", "AttributeType": "S"}],
    "KeySchema": [{"AttributeName": "code", "KeyType": "HASH"}],
}
INDEXED_TABLE = TABLE | {
    "AttributeDefinitions": [*TABLE["AttributeDefinitions"], {"AttributeName": "owner", "AttributeType": "S"}],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "ByOwner",
            "KeySchema": [{"AttributeName": "owner", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tool", choices=("trizone", "moto", "moto-in-process", "dynamodb-local"))
    parser.addoption("--moto-packages", help="the directory from which to import moto for moto-in-process")
    parser.addoption("--own-tables", action="store_true", help="each test creates and deletes a table with an index")
    parser.addoption("--figures", type=Path, help="the JSON file that receives the measurements")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Measurements(config.getoption("figures")))
    if packages := config.getoption("moto_packages"):
        # boto3 is already imported, so all tools are measured with the same version of it.
        sys.path.insert(0, packages)


@cache
def client() -> Any:
    return boto3.client("dynamodb")


@pytest.fixture
def mocked_aws() -> Iterator[None]:
    with import_module("moto").mock_aws():
        yield


@pytest.fixture
def empty_table(request: pytest.FixtureRequest) -> Iterator[None]:
    tool, has_own_table = request.config.getoption("tool"), request.config.getoption("own_tables")
    if tool == "trizone":
        request.getfixturevalue("trizone_cluster")
    elif tool == "moto-in-process":
        request.getfixturevalue("mocked_aws")
    if has_own_table or tool != "trizone":
        client().create_table(**INDEXED_TABLE if has_own_table else TABLE)
    yield
    if has_own_table or tool == "dynamodb-local":
        client().delete_table(TableName=TABLE["TableName"])
    elif tool == "moto":
        urllib.request.urlopen(os.environ["AWS_ENDPOINT_URL"] + "/moto-api/reset", data=b"", timeout=30).close()


class Measurements:
    """Records the time that each test spends in fixtures, and the memory of pytest's children after the last test."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._fixture_s: Counter[str] = Counter()
        self._children_mb = 0.0

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when != "call":
            self._fixture_s[report.nodeid] += report.duration

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, nextitem: pytest.Item | None) -> None:
        if nextitem is None:
            self._children_mb = proportional_mb(psutil.Process().children(recursive=True))

    def pytest_sessionfinish(self) -> None:
        figures = {
            "tests": len(self._fixture_s),
            "fixture_ms": 1000 * statistics.median(self._fixture_s.values() or [0]),
            "children_mb": self._children_mb,
        }
        self._path.write_text(json.dumps(figures))
