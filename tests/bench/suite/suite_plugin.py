"""The usual fixture for each tool, and the measurements that are taken inside the benchmark's pytest process."""

from __future__ import annotations

import json
import os
import statistics
import urllib.request
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import boto3
import psutil
import pytest
from process_memory import proportional_mb

TABLE = {
    "TableName": "GiftCards",
    "BillingMode": "PAY_PER_REQUEST",
    "AttributeDefinitions": [{"AttributeName": "code", "AttributeType": "S"}],
    "KeySchema": [{"AttributeName": "code", "KeyType": "HASH"}],
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tool", choices=("trizone", "moto", "dynamodb-local"))
    parser.addoption("--figures", type=Path, help="the JSON file that receives the measurements")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Measurements(config.getoption("figures")))


@cache
def client() -> Any:
    return boto3.client("dynamodb")


@pytest.fixture
def empty_table(request: pytest.FixtureRequest) -> Iterator[None]:
    tool = request.config.getoption("tool")
    if tool == "trizone":
        request.getfixturevalue("trizone_cluster")
    else:
        client().create_table(**TABLE)
    yield
    if tool == "moto":
        urllib.request.urlopen(os.environ["AWS_ENDPOINT_URL"] + "/moto-api/reset", data=b"", timeout=30).close()
    elif tool == "dynamodb-local":
        client().delete_table(TableName=TABLE["TableName"])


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
