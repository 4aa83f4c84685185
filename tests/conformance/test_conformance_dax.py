"""The conformance suite passes through AWS's Python DAX client, except for the cases in dax_exceptions.py."""

import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from testbed.harness.cluster import LocalCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400), pytest.mark.rotating("dax", "tests/conformance")]

# The other files test operations that DAX does not have: table management and PartiQL.
TOPICS = (
    *("batch", "capacity", "documents", "expressions", "indexes_global", "indexes_local", "legacy", "pagination"),
    *("query", "scan", "transactions", "validation"),
)
TESTS_MIN = 600


def test_conformance_suite_passes_through_dax(
    make_cluster: Callable[..., LocalCluster], pytestconfig: pytest.Config, measured: Callable[[str], None]
) -> None:
    if pytestconfig.getoption("--endpoint"):
        pytest.skip("this test starts a cluster of its own")
    # The suite repeats a query until an index has caught up, which a cached result would hide.
    cluster = make_cluster(dax=3, overrides={"dax": {"query_ttl_ms": 0}})
    cluster.wait_whole()
    files = [str(Path(__file__).with_name(f"test_conformance_{topic}.py")) for topic in TOPICS]
    endpoints = ["--endpoint", cluster.endpoint(), "--dax-endpoint", cluster.dax_endpoint()]
    command = [sys.executable, "-m", "pytest", "-q", "-n0", "-pno:cacheprovider", "--tb=short", *endpoints, *files]
    environment = os.environ | {"AWS_EC2_METADATA_DISABLED": "true"}
    suite = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert suite.returncode == 0, suite.stdout + suite.stderr
    assert int(re.findall(r"(\d+) passed", suite.stdout)[-1]) >= TESTS_MIN
    [requests] = re.findall(r"^DAX requests: .*", suite.stdout, re.MULTILINE)
    measured(f"conformance through DAX: {suite.stdout.splitlines()[-1]}; {requests}")
