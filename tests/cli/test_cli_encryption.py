"""The commands on a real cluster with encrypted tables, both while it runs and after it has stopped."""

import base64
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import run_on
from table_builder import GlobalIndex, create_table

from cli.inspection.stores import newest_catalog
from testbed.harness.clients import client_of
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180), pytest.mark.rotating("cli")]

ITEM = {"pk": {"S": "first"}, "colour": {"S": "green"}}


def report(cluster: LocalCluster) -> Any:
    return json.loads(run_on(cluster, "encryption", "status", "--json").out)


def doctor(cluster: LocalCluster) -> list[tuple[str, str]]:
    findings = json.loads(run_on(cluster, "doctor", "--json").out)["findings"]
    return [(row["level"], row["text"]) for row in findings if row["about"] in ("root key", "encryption", "plaintext")]


def key_file(cluster: LocalCluster) -> Path:
    return Path(cluster.settings.security.root_key_file)


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster], tmp_path_factory: pytest.TempPathFactory) -> LocalCluster:
    """`Secret` was created with a customer key, and `Converted` was encrypted later. Both have a global index."""
    security = {"root_key_file": str(tmp_path_factory.mktemp("key") / "root.key")}
    cluster = make_cluster(overrides={"partitions": {"count": 1}, "security": security})
    client = cluster.dynamodb(retries=True)

    def create(name: str, **more: Any) -> None:
        create_table(client, name, "pk", GlobalIndex("by_colour", "colour"), **more)
        client.put_item(TableName=name, Item=ITEM)

    create("Converted")
    create_table(client, "Plain")
    assert "encryption" not in json.loads(run_on(cluster, "status", "--json").out)
    assert "nothing is encrypted" in " ".join(run_on(cluster, "encryption", "rotate").err.split())
    client.update_table(TableName="Converted", SSESpecification={"Enabled": True})
    key = client_of(cluster.endpoint(), service="kms").create_key()["KeyMetadata"]["Arn"]
    create("Secret", SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key})
    wait_until(
        lambda: [table["state"] for table in report(cluster)["tables"]] == ["encrypted"] * 2,
        timeout_s=60,
        what="both tables to be encrypted",
    )
    return cluster


@pytest.fixture
def running(cluster: LocalCluster) -> LocalCluster:
    cluster.start()
    cluster.wait_whole()
    return cluster


@pytest.fixture
def stopped(cluster: LocalCluster) -> LocalCluster:
    cluster.stop()
    return cluster


def test_status_shows_the_kms_key_of_a_table_and_warns_when_the_key_is_disabled(running: LocalCluster) -> None:
    kms = client_of(running.endpoint(), service="kms")
    arn = running.dynamodb().describe_table(TableName="Secret")["Table"]["SSEDescription"]["KMSMasterKeyArn"]
    assert f"encrypted under {arn}: Secret\n" in run_on(running, "status").out
    assert f"Secret in us-east-1: ACTIVE, encrypted under {arn}\n" in run_on(running, "encryption", "status").out
    kms.disable_key(KeyId=arn)
    wait_until(lambda: report(running)["problems"], timeout_s=30, what="the table to become inaccessible")
    subject = "table Secret in us-east-1 is inaccessible: DisabledException"
    status = json.loads(run_on(running, "status", "--json").out)
    assert [line[: len(subject)] for line in status["warnings"]] == [subject]
    assert [table["name"] for table in status["encryption"]["tables"]] == ["Converted", "Secret"]
    assert [text[: len(subject)] for level, text in doctor(running) if level != "ok"] == [subject]
    assert run_on(running, "encryption", "status").code == 1
    kms.enable_key(KeyId=arn)
    wait_until(lambda: not report(running)["problems"], timeout_s=30, what="the table to become accessible")


def test_status_reports_a_router_that_lacks_the_rotated_root_key(running: LocalCluster) -> None:
    path, before = key_file(running), report(running)["root_key_id"]
    old_text = path.read_text()
    assert f"already uses version {before}" in run_on(running, "encryption", "rotate", "--no-generate").out
    assert run_on(running, "encryption", "rotate", "--wait").code == 0
    after, new_text = report(running), path.read_text()
    assert after["root_key_id"] != before
    assert {(node["root_key_id"], node["is_rewriting"]) for node in after["nodes"]} == {(after["root_key_id"], False)}
    path.write_text(old_text)
    try:
        assert f"router r1 has an encryption problem: the root key {path} lacks" in run_on(running, "status").out
        assert run_on(running, "upgrade").code == 1
        assert len(running.supervisor.running()) == 4
    finally:
        path.write_text(new_text)


def test_inspect_decrypts_the_data_and_shows_no_secret(stopped: LocalCluster) -> None:
    for table in ("Secret", "Secret/by_colour", "Converted", "Converted/by_colour"):
        assert json.loads(run_on(stopped, "inspect", "items", "n1", 1, "--table", table).out) == ITEM
    assert [run_on(stopped, "inspect", "compare", partition).code for partition in (0, 1)] == [0, 0]
    commands = [("catalog", "n1"), ("items", "n1", 1), ("log", "n1", 0), ("log", "n1", 1), ("nodes",)]
    results = [run_on(stopped, "inspect", *arguments, *form) for arguments in commands for form in ((), ("--json",))]
    assert {result.code for result in results} == {0}
    shown, catalog = "".join(result.out for result in results), newest_catalog(stopped.data)
    [table] = [table for table in catalog.tables if table.name == "Secret"]
    assert table.key.arn in shown
    for secret in (catalog.encryption.secret, table.hash_key, table.key.data_key, table.indexes[0].hash_key):
        assert base64.b64encode(secret).decode() not in shown
        assert secret.hex() not in shown
    findings = doctor(stopped)
    assert {level for level, _ in findings} == {"ok"}
    assert ("ok", f"encrypted under {table.key.arn}: Secret") in findings


def test_commands_fail_and_change_nothing_without_the_root_key(stopped: LocalCluster) -> None:
    def files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in (stopped.data / "nodes").rglob("*") if path.is_file()}

    path, before = key_file(stopped), files()
    moved = path.rename(path.with_name("moved"))
    try:
        for arguments in (("up", "--detach", "--config", stopped.data / "cluster.yaml"), ("inspect", "log", "n1", 1)):
            result = run_on(stopped, *arguments)
            assert result.code == 1
            assert f"therootkey{path}doesnotexist" in "".join(result.err.split())
        assert run_on(stopped, "inspect", "nodes").code == 0
        assert [text for level, text in doctor(stopped) if level == "problem"] == [
            f"cannot decrypt the data of n1, n2, n3: the root key {path} does not exist"
        ]
        assert not path.exists()
        assert files() == before
    finally:
        moved.rename(path)


@pytest.mark.parametrize(("content", "cause"), [(None, "is missing"), ("{}", "was altered")])
def test_doctor_reports_a_node_whose_encryption_key_file_is_missing_or_altered(
    stopped: LocalCluster, content: str | None, cause: str
) -> None:
    path = stopped.data / stopped.settings.node("n2").data_folder / "keys"
    moved = path.rename(path.with_name("moved"))
    try:
        if content is not None:
            path.write_text(content)
        [text] = [text for level, text in doctor(stopped) if level == "problem"]
        assert text.startswith("cannot decrypt the data of n2")
        assert cause in text
    finally:
        moved.replace(path)
