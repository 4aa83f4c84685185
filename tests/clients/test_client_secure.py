"""On a secure cluster: the errors that AWS clients report, Trizone's own SDK, and the load tester."""

import json
import re
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

import pytest
import trizone
from refusals import refusal, refused
from trizone import errors
from trizone.actions import put

from access.sessions import role_credentials
from local.security.credentials import read_accounts
from runtime.clock import SystemClock
from testbed.harness.cluster import LocalCluster

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("router/http", "tests/clients/conftest.py", "access", "client", "router/access"),
]

WRONG_SECRET = "The request signature we calculated does not match the signature you provided"
DENIED = "user/app is not authorized to perform: dynamodb:ListTables .* because no identity-based policy allows"


def sdk(cluster: LocalCluster, credentials: object) -> trizone.Client:
    address = cluster.settings.routers[0].grpc_address
    return trizone.Client(address, credentials=credentials, ca_file=cluster.ca_file, timeout_s=60)


def key_of(cluster: LocalCluster, user: str = "") -> trizone.Credentials:
    key = cluster.credentials(user)
    return trizone.Credentials(key.access_key, key.secret)


def test_boto3_gets_aws_errors_for_denied_access_and_a_wrong_secret(secure_cluster: LocalCluster) -> None:
    denied = refusal(secure_cluster.dynamodb(user="app").list_tables)
    assert denied.code == "AccessDeniedException"
    assert re.search(DENIED, denied.message)
    wrong = replace(secure_cluster.credentials("app"), secret="wrong")
    with refused("InvalidSignatureException", WRONG_SECRET):
        secure_cluster.dynamodb(credentials=wrong).list_tables()


def test_the_aws_command_reports_a_wrong_secret(
    secure_cluster: LocalCluster, secure_environment: dict[str, str]
) -> None:
    command = [Path(sys.executable).with_name("aws"), "dynamodb", "list-tables"]
    environment = secure_environment | secure_cluster.environment("app") | {"AWS_SECRET_ACCESS_KEY": "wrong"}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert f"(InvalidSignatureException) when calling the ListTables operation: {WRONG_SECRET}" in done.stderr


def test_sdk_connects_with_only_the_environment_variables_that_the_cluster_prints(secure_cluster: LocalCluster) -> None:
    program = "import sys, trizone\nwith trizone.Client(sys.argv[1]) as db: db.list_tables()"
    command = [sys.executable, "-c", program, secure_cluster.settings.routers[0].grpc_address]
    done = subprocess.run(command, env=secure_cluster.environment(), capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")


def test_access_policy_is_enforced_for_sdk_requests(secure_cluster: LocalCluster, table: str) -> None:
    with sdk(secure_cluster, key_of(secure_cluster)) as root, sdk(secure_cluster, key_of(secure_cluster, "app")) as app:
        app.create_table(table, "id")
        root.create_table("salaries", "id", stream="NEW_IMAGE")
        for name in (table, "salaries"):
            root.wait_active(name)
        root.put_item("salaries", {"id": "kept"})
        stream = root.describe_table("salaries")["LatestStreamArn"]
        for attempt in (
            lambda: app.get_item("salaries", {"id": "kept"}),
            lambda: app.put_item("salaries", {"id": "new"}),
            lambda: app.batch_write("salaries", delete=[{"id": "kept"}]),
            lambda: app.scan("salaries").all(),
            lambda: app.transact_write([put(table, {"id": "new"}), put("salaries", {"id": "new"})]),
            lambda: list(app.changes(stream, follow=False)),
        ):
            with pytest.raises(errors.AccessDeniedException, match=r"user/app is not authorized .*table/salaries"):
                attempt()
        with pytest.raises(errors.TransactionCanceledException, match=r"\[AccessDenied\]"):
            app.execute_transaction(["INSERT INTO salaries VALUE {'id': 'new'}"])
        assert root.scan("salaries", consistent=True).all() == [{"id": "kept"}]
        assert app.scan(table, consistent=True).all() == []


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"secret_key": "wrong"}, errors.InvalidSignatureException),
        ({"access_key": "UNKNOWN"}, errors.UnrecognizedClientException),
    ],
)
def test_the_sdk_reports_refused_credentials(
    secure_cluster: LocalCluster, change: dict[str, str], error: type[Exception]
) -> None:
    with sdk(secure_cluster, replace(key_of(secure_cluster), **change)) as db, pytest.raises(error):
        db.put_item("salaries", {"id": "new"})


def test_sdk_applies_each_update_exactly_once_across_a_credential_refresh(
    secure_cluster: LocalCluster, table: str
) -> None:
    accounts, sessions = read_accounts(secure_cluster.settings), []

    def short_lived() -> trizone.Credentials:
        sessions.append(f"session-{len(sessions)}")
        key = role_credentials(accounts, "writer", sessions[-1], SystemClock.wall_ms() + 1500)
        return trizone.Credentials(key.access_key, key.secret, key.token)

    with sdk(secure_cluster, key_of(secure_cluster)) as root:
        root.create_table(table, "id")
        root.wait_active(table)
        updates, deadline_s = 0, time.monotonic() + 30
        with sdk(secure_cluster, short_lived) as db:
            while len(sessions) < 2:
                assert time.monotonic() < deadline_s, "the session outlived its credentials"
                db.update_item(table, {"id": "counter"}, "ADD updates :one", values={"one": 1})
                updates += 1
        assert root.get_item(table, {"id": "counter"}, consistent=True) == {"id": "counter", "updates": updates}


@pytest.mark.parametrize("via", ["http", "sdk"])
def test_load_tester_finds_the_access_key_and_the_ca_certificate(
    secure_cluster: LocalCluster, tmp_path: Path, via: str
) -> None:
    sizes = ("--records", "20", "--warmup", "0", "--seconds", "1", "--clients", "2", "--workers", "1")
    done = secure_cluster.command("load", "run", "ycsb-a", "--via", via, *sizes, "--report", str(tmp_path), "--json")
    assert done.returncode == 0, done.stdout + done.stderr
    assert json.loads(done.stdout)["totals"][-1]["errors"] == {}
