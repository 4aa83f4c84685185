"""The chart's preset for one machine, together with security and DAX."""

import socket
from base64 import b64decode

import pytest
from dax_clients import connect
from kubernetes_namespace import TABLE, TIMEOUT_S, stored_keys
from refusals import refusal

from access.signing import Credentials
from testbed.harness.clients import client_of, make_table
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(2 * TIMEOUT_S)]

VALUES = ("singleMachine=true", r"nodeSelector.kubernetes\.io/hostname=a2", "security.enabled=true", "dax.enabled=true")


@pytest.fixture(scope="module")
def credentials(namespace):
    namespace.install(*VALUES)
    namespace.shell = "deployment/admin"
    variables = namespace.trizone("env")
    return Credentials(variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])


@pytest.fixture(scope="module")
def ca_file(namespace, credentials, tmp_path_factory):
    path = tmp_path_factory.mktemp("kubernetes") / "ca.pem"
    path.write_bytes(b64decode(namespace.kubectl("get", "secret/trizone-router", r"--output=jsonpath={.data.ca\.crt}")))
    return path


@pytest.fixture(scope="module")
def dynamodb(namespace, credentials, ca_file):
    client = client_of(f"https://{namespace.host}:8000", credentials=credentials, ca_file=ca_file)
    make_table(client, TABLE)
    return client


def test_an_unknown_access_key_is_rejected(namespace, ca_file):
    client = client_of(f"https://{namespace.host}:8000", ca_file=ca_file)
    assert refusal(client.list_tables).code == "UnrecognizedClientException"


def test_no_write_fails_during_scaling_and_restarts_with_tls_and_dax(
    namespace, dynamodb, credentials, ca_file, monkeypatch, measured
):
    monkeypatch.setenv("SSL_CERT_FILE", str(ca_file))
    keys = {"aws_access_key_id": credentials.access_key, "aws_secret_access_key": credentials.secret}
    # A DAX client learns about a restart from a closed connection, so it needs its retries.
    dax = connect([f"daxs://trizone-dax.{namespace.name}.svc.cluster.local:8111"], retries=True, **keys)

    def put(key):
        dax.put_item(TableName=TABLE, Item={"pk": {"S": key}})

    def serving():
        status = namespace.trizone("status")
        kinds = {"nodes": "up", "routers": "ready", "cache_nodes": "caching"}
        return [sum(process[state] for process in status[kind]) for kind, state in kinds.items()]

    with dax, namespace.writing(dynamodb, measured, put):
        namespace.upgrade("node.replicas.a=2", "router.replicas.b=2")
        assert serving() == [4, 4, 3]
        namespace.upgrade("node.replicas.a=1", "router.replicas.b=1")
        assert serving() == [3, 3, 3]
        before = namespace.pod_ids()
        namespace.kubectl(
            "rollout", "restart", "statefulset", *(f"{kind}-{az}" for kind in ("router", "dax") for az in "abc")
        )
        namespace.wait_for_rollout()
    assert len(before - namespace.pod_ids()) == 6


def test_data_and_credentials_survive_helm_uninstall_and_reinstall(namespace, dynamodb):
    dynamodb.put_item(TableName=TABLE, Item={"pk": {"S": "kept"}})
    before = stored_keys(dynamodb)
    namespace.helm("uninstall", "trizone")
    wait_until(lambda: not namespace.pods(), timeout_s=120, what="the pods have stopped")
    namespace.install(*VALUES)
    address = namespace.kubectl("get", "service/trizone", "--output=jsonpath={.spec.clusterIP}")
    wait_until(lambda: socket.gethostbyname(namespace.host) == address, timeout_s=180, what="the Service's new address")
    assert stored_keys(dynamodb) == before
