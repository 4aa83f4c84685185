"""The conformance suite passes on a secure cluster, as a user whose only policy was recorded from the suite itself.

After adding a test that needs another permission, run this file with TRIZONE_RECORD_POLICY=1 to record the policy
again.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

import pytest
from refusals import refusal

from access.least_privilege import policy_for
from cli.policy.recorder import Recorder
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(600),
    pytest.mark.rotating("access", "router/access", "tests/conformance"),
]

HERE = Path(__file__).parent
POLICY = HERE / "recorded_policy.json"
# The suite names its tables at random, so these names become one pattern.
RANDOM_NAME, PLACEHOLDER = re.compile(r"conformance-[0-9a-f]{16}"), "conformance-RANDOM"
TESTS_MIN = 800


def run_suite(environment: Mapping[str, str]) -> None:
    """Run each conformance test that works with any endpoint, except for the slow ones with random requests."""
    selection = ["-m", "fast", "-k", "not test_random_operation_sequences_match_the_model"]
    options = ["-q", "-n0", "-pno:cacheprovider", "--tb=short", *selection, "--endpoint"]
    command = [sys.executable, "-m", "pytest", str(HERE), *options, environment["AWS_ENDPOINT_URL"]]
    suite = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert suite.returncode == 0, suite.stdout + suite.stderr
    assert int(re.findall(r"(\d+) passed", suite.stdout)[-1]) >= TESTS_MIN


def record(cluster: LocalCluster) -> None:
    recorder = Recorder(ClusterFolder(cluster.data))
    run_suite(recorder.start(os.environ))
    recorded = recorder.finish()
    assert recorded.gaps == []
    needs = [replace(need, resource=RANDOM_NAME.sub(PLACEHOLDER, need.resource)) for need in recorded.needs]
    POLICY.write_text(json.dumps(policy_for(needs), indent=1).replace(PLACEHOLDER, "conformance-" + "?" * 16) + "\n")


def test_conformance_suite_passes_with_an_iam_policy_generated_from_its_requests(
    make_cluster: Callable[..., LocalCluster], request: pytest.FixtureRequest
) -> None:
    if request.config.getoption("--endpoint"):
        pytest.skip("this test starts a cluster of its own")
    if os.environ.get("TRIZONE_RECORD_POLICY"):
        record(make_cluster(secure=True))
    key = {"id": "SUITE", "secret": "the-secret-key-of-the-suite"}
    users = {"suite": {"access_keys": [key], "policies": [json.loads(POLICY.read_bytes())]}}
    # The suite's clients do not retry, so requests must outlast the elections that a busy machine causes.
    long_timeout = {"timeouts": {"operation_ms": 15_000}}
    cluster = make_cluster(secure=True, access=json.dumps({"users": users}), overrides=long_timeout)
    assert refusal(cluster.dynamodb(user="suite").scan, TableName="another").code == "AccessDeniedException"
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    run_suite(inherited | cluster.environment("suite"))
