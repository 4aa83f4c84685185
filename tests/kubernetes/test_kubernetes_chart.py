"""The chart in three zones. boto3 (without retries) and the SDK keep writing during each operational task."""

import pytest
import trizone
from kubernetes_namespace import TABLE, TIMEOUT_S, stored_keys

from scripts.kubernetes.cluster import ClusterError
from testbed.harness.clients import client_of, make_table
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(2 * TIMEOUT_S)]


@pytest.fixture(scope="module")
def dynamodb(namespace):
    # A machine with two cores cannot schedule a second node with the default CPU request.
    namespace.install("archive.volume.enabled=true", "node.resources.requests.cpu=300m")
    client = client_of(f"http://{namespace.host}:8000")
    make_table(client, TABLE)
    return client


@pytest.fixture
def writing(namespace, dynamodb, measured):
    with trizone.Client(f"{namespace.host}:8100") as sdk:
        yield namespace.writing(dynamodb, measured, lambda key: sdk.put_item(TABLE, {"pk": key}))


def test_no_write_fails_while_each_machine_is_drained(namespace, writing):
    before = namespace.pod_ids()
    with writing:
        # Only the disruption budget keeps a drain from starting before the previous node has recovered.
        for machine in namespace.cluster.machines:
            try:
                namespace.kubectl("drain", machine, "--delete-emptydir-data")
            finally:
                namespace.kubectl("uncordon", machine)
        namespace.wait_for_rollout()
    assert not before & namespace.pod_ids()


def test_an_upgrade_rolls_a_new_image_and_setting_through_all_zones(namespace, writing):
    with writing:
        namespace.upgrade("image.tag=next", "settings.limits.tables_max=77")
    pods = namespace.pods()
    assert [pod["spec"]["containers"][0]["image"] for pod in pods.values()] == 6 * ["trizone:next"]
    assert all("tables_max: 77" in namespace.kubectl("exec", pod, "--", "cat", "data/cluster.yaml") for pod in pods)


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("settings.durabilty=os", "durabilty"),
        ("settings.partitions.count=7", "partitions.count: was 6, now 7"),
        ("security.enabled=true", "cannot change security.enabled"),
    ],
)
def test_an_invalid_upgrade_replaces_no_pod(namespace, dynamodb, value, reason):
    before = namespace.pod_ids()
    with pytest.raises(ClusterError, match="pre-upgrade hooks failed"):
        namespace.upgrade(value)
    assert reason in namespace.kubectl("logs", "job/prepare")
    namespace.wait_for_rollout()
    assert namespace.pod_ids() == before


def test_nodes_and_routers_scale_in_both_directions(namespace, writing):
    def size():
        status = namespace.trizone("status")
        holders = {replica["node"] for partition in status["partitions"] for replica in partition["replicas"]}
        return len(status["nodes"]), len(holders), sum(router["ready"] for router in status["routers"])

    before = namespace.pod_ids()
    with writing:
        # In the second round, the nodes start on the volumes of removed nodes.
        for _ in range(2):
            namespace.upgrade("node.replicas.a=2", "node.replicas.b=2", "router.replicas.a=2")
            wait_until(lambda: size() == (5, 5, 4), timeout_s=300, what="the new nodes hold replicas")
            namespace.upgrade("node.replicas.a=1", "node.replicas.b=1", "router.replicas.a=1")
            assert size() == (3, 3, 3)
    assert namespace.pod_ids() == before


def test_no_write_fails_when_a_zone_loses_power(namespace, writing):
    with writing:
        namespace.cluster.crash("b1")
        try:
            namespace.kubectl("wait", "--for=condition=Ready=False", "--timeout=300s", "pod/node-b-0")
            namespace.wait_for_writes()
            with pytest.raises(ClusterError, match="disruption budget"):
                namespace.kubectl("drain", "c1", "--delete-emptydir-data", "--dry-run=server", "--timeout=2s")
        finally:
            namespace.cluster.boot("b1")
        namespace.kubectl("wait", "--for=condition=Ready", "--timeout=400s", "pod/node-b-0", "pod/router-b-0")


def test_a_node_that_lost_its_volume_is_rebuilt(namespace, writing):
    with writing:
        namespace.kubectl("delete", "pvc/data-node-c-0", "--wait=false")
        namespace.upgrade("node.rebuild=node-c-0")
    assert namespace.kubectl("logs", "node-c-0").count('"event":"replica_rebuilt"') == 7


def test_backup_can_be_created_and_restored_through_routers_sharing_one_volume(namespace, dynamodb):
    dynamodb.put_item(TableName=TABLE, Item={"pk": {"S": "saved"}})
    arn = dynamodb.create_backup(TableName=TABLE, BackupName="shared")["BackupDetails"]["BackupArn"]

    def state():
        return dynamodb.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"]

    wait_until(lambda: state() == "AVAILABLE", timeout_s=180, what="the backup")
    assert namespace.trizone("status")["warnings"] == []
    dynamodb.restore_table_from_backup(TargetTableName="restored", BackupArn=arn)
    dynamodb.get_waiter("table_exists").wait(TableName="restored", WaiterConfig={"Delay": 2, "MaxAttempts": 150})
    assert stored_keys(dynamodb, "restored") == stored_keys(dynamodb)
