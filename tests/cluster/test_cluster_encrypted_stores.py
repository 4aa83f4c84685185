"""Real nodes with encrypted stores: a missing or wrong root key, altered ciphertext, and a node that was down."""

import base64
import shutil
import subprocess

import pytest
from in_process_cli import run_on
from table_builder import create_table

from local.base.processes import module_command
from node.encryption.rows import HIDDEN_KEY
from node.storage.rocks import RocksStore
from replication.ports import Family
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

ITEMS = {f"secret-key-{number}": f"secret-value-{number}" for number in range(50)}


@pytest.fixture(scope="module")
def root_key(tmp_path_factory):
    return tmp_path_factory.mktemp("key") / "root.key"


@pytest.fixture(scope="module")
def cluster(make_cluster, root_key):
    """Encryption starts, and the table is created and filled, while n3 is down."""
    cluster = make_cluster(overrides={"security": {"root_key_file": str(root_key)}, "partitions": {"count": 2}})
    client = cluster.dynamodb(retries=True)
    create_table(client, "plain")
    cluster.kill("n3")
    create_table(client, "things", "secret-name", SSESpecification={"Enabled": True})
    for key, value in ITEMS.items():
        client.put_item(TableName="things", Item={"secret-name": {"S": key}, "v": {"S": value}})
    cluster.start_process("n3")
    cluster.wait_whole()
    return cluster


def files_of(cluster, name):
    directory = cluster.data / cluster.settings.node(name).data_folder
    return {path: path.read_bytes() for path in directory.parent.glob(f"{directory.name}*/**/*") if path.is_file()}


def files_with_plaintext(cluster, name):
    """The node is stopped for the search, because a running one deletes files."""
    cluster.kill(name)
    found = [path for path, content in files_of(cluster, name).items() if b"secret" in content]
    cluster.start_process(name)
    return found


def stored_items(cluster):
    items = cluster.dynamodb(retries=True).scan(TableName="things", ConsistentRead=True)["Items"]
    return {item["secret-name"]["S"]: item["v"]["S"] for item in items}


@pytest.mark.fast
def test_a_node_that_was_down_catches_up_without_writing_plaintext(cluster):
    assert files_with_plaintext(cluster, "n3") == []


@pytest.mark.parametrize(
    ("content", "reason"), [(None, "does not exist"), (base64.b64encode(bytes(32)), "is not the one")]
)
def test_a_node_without_its_root_key_stops_and_changes_nothing(cluster, root_key, content, reason):
    cluster.kill("n1")
    before, correct_key = files_of(cluster, "n1"), root_key.read_bytes()
    root_key.write_bytes(content) if content else root_key.unlink()
    command = module_command("node", "--config", str(cluster.data / "cluster.yaml"), "--id", "n1")
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (root_key.read_bytes() if root_key.exists() else None) == content
    root_key.write_bytes(correct_key)
    assert ended.returncode == 2
    assert f"the root key {root_key} {reason}" in ended.stderr
    assert files_of(cluster, "n1") == before
    cluster.start_process("n1")


def test_altered_ciphertext_is_detected_and_the_node_is_rebuilt(cluster):
    cluster.wait_whole()
    cluster.terminate("n1")
    # Through RocksDB, so that its own checksums stay valid.
    store = RocksStore(cluster.data / cluster.settings.node("n1").data_folder)
    for key, value in list(store.scan(Family.DATA, b"", b"\xff")):
        if value and value[0] == HIDDEN_KEY:
            store.put(Family.DATA, key, value[:-1] + bytes([value[-1] ^ 1]))
    store.write_batch()
    store.close()
    cluster.start_process("n1")
    client = cluster.dynamodb(retries=True)

    def is_detected():
        item = client.get_item(TableName="things", Key={"secret-name": {"S": "secret-key-1"}})["Item"]
        assert item["v"]["S"] == "secret-value-1"
        return [event for event in cluster.log_events("n1") if event["event"] == "store_damaged"] or None

    assert "an encrypted row was altered" in wait_until(is_detected, timeout_s=30, what="n1 reads a row")[0]["reason"]
    wait_until(lambda: "n1" not in cluster.supervisor.running() or None, timeout_s=30, what="n1 has stopped")
    cluster.start_process("n1")
    cluster.wait_whole(timeout_s=60)
    (damaged,) = cluster.data.glob("nodes/n1.damaged-*")
    assert damaged.name in "".join(run_on(cluster, "status").out.split())
    cluster.kill("n2")
    assert stored_items(cluster) == ITEMS
    cluster.start_process("n2")
    assert files_with_plaintext(cluster, "n1") == []


def test_enabling_encryption_waits_until_leftover_plaintext_stores_are_deleted(cluster):
    cluster.wait_whole()
    cluster.kill("n1")
    cluster.rebuild("n1")
    cluster.wait_whole(timeout_s=60)
    spare = cluster.add_node("az-a")
    cluster.drain_node(spare)
    cluster.wait_settled()
    client = cluster.dynamodb(retries=True)
    client.update_table(TableName="plain", SSESpecification={"Enabled": True})

    def status():
        return client.describe_table(TableName="plain")["Table"]["SSEDescription"]["Status"]

    def has_purged(name):
        return any(event["event"] == "store_rewritten" and 1 in event["tables"] for event in cluster.log_events(name))

    wait_until(lambda: all(map(has_purged, ("n1", "n2", "n3", spare))) or None, timeout_s=60, what="all have purged")
    (lost,) = cluster.data.glob("nodes/n1.lost-*")
    assert lost.name in "".join(run_on(cluster, "status").out.split())
    assert status() == "UPDATING"
    for directory in (lost, *cluster.data.glob("nodes/n1.damaged-*")):
        shutil.rmtree(directory)
    wait_until(lambda: status() == "ENABLED" or None, timeout_s=60, what="the table is encrypted")
