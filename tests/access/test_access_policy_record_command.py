"""`trizone policy record` with a real program, on a secure cluster and on an open one."""

import json
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from table_builder import create_table

from cli.policy.recorder import Recorder
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.cluster

TIMEOUT_S = 60
# Arguments: a table, and the endpoint of another router.
PROGRAM = """
import signal, sys, boto3
table, key = sys.argv[1], {"pk": {"S": "USER#1"}}
boto3.client("dynamodb").transact_write_items(TransactItems=[{"Put": {"TableName": table, "Item": key}}])
boto3.client("dynamodb", endpoint_url=sys.argv[2]).get_item(TableName=table, Key=key)
print("done", flush=True)
"""


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    return make_cluster(routers=2, secure=True)


def record(cluster: LocalCluster, options: list[str], *arguments: str) -> subprocess.Popen[str]:
    command = [sys.executable, "-P", "-m", "trizone_server", "policy", "record", "--data", str(cluster.data), *options]
    command += ["--", sys.executable, "-c", *arguments]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def test_sigterm_stops_recording_and_prints_the_generated_policy(cluster: LocalCluster) -> None:
    create_table(cluster.dynamodb(), "orders")
    options = ["--account", "123456789012", "--region", "*", "--leading-keys"]
    with record(cluster, options, PROGRAM + "signal.pause()", "orders", cluster.endpoint(1)) as process:
        assert process.stderr is not None
        assert process.stderr.readline() == "done\n"
        cluster.dynamodb().list_tables()
        process.terminate()
        output, errors = process.communicate(timeout=TIMEOUT_S)

    assert process.returncode == 128 + signal.SIGTERM, errors
    (statement,) = json.loads(output)["Statement"]
    assert statement["Action"] == ["dynamodb:GetItem", "dynamodb:PutItem"]
    assert statement["Resource"] == ["arn:aws:dynamodb:*:123456789012:table/orders"]
    assert statement["Condition"]["ForAllValues:StringLike"] == {"dynamodb:LeadingKeys": ["USER#*"]}


def test_recording_is_reported_as_incomplete_when_a_router_dies(cluster: LocalCluster) -> None:
    recorder = Recorder(ClusterFolder(cluster.data))
    recorder.start({})
    router = cluster.router_names[1]
    cluster.kill(router)
    (gap,) = recorder.finish().gaps
    assert f"the recording of router {router} is lost" in gap


def test_policy_check_reports_a_missing_permission_even_with_authentication_off(
    shared_cluster: LocalCluster, new_table: Callable[..., str], tmp_path: Path
) -> None:
    table, policy = new_table(), tmp_path / "policy.json"
    statement = {"Effect": "Allow", "Action": ["dynamodb:GetItem", "dynamodb:TransactWriteItems"], "Resource": "*"}
    policy.write_text(json.dumps({"Statement": statement}))

    with record(shared_cluster, ["--check", str(policy)], PROGRAM, table, shared_cluster.endpoint()) as process:
        output, errors = process.communicate(timeout=TIMEOUT_S)

    assert process.returncode == 1, errors
    assert output.splitlines() == [
        "done",
        f"missing: dynamodb:PutItem on arn:aws:dynamodb:us-east-1:000000000000:table/{table}",
        f"unused: dynamodb:TransactWriteItems in statement 1 of policy {policy}",
        "check failed: 1 permission is missing",
    ]
