"""The Kustomize files, operated with kubectl alone."""

import shutil

import pytest
from kubernetes_namespace import TABLE, TIMEOUT_S

from scripts.generate_kustomize import FOLDER
from testbed.harness.clients import client_of, make_table
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(2 * TIMEOUT_S)]


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


@pytest.fixture(scope="module")
def files(namespace, tmp_path_factory):
    copy = shutil.copytree(FOLDER, tmp_path_factory.mktemp("kustomize") / "files")
    edit(copy / "kustomization.yaml", "namespace: trizone", f"namespace: {namespace.name}")
    return copy


@pytest.fixture(scope="module")
def dynamodb(namespace, files):
    namespace.kubectl("apply", "--kustomize", str(files))
    namespace.wait_for_rollout()
    client = client_of(f"http://{namespace.host}:8000")
    make_table(client, TABLE)
    return client


def test_nodes_of_different_azs_cannot_share_a_kubernetes_zone(namespace, files, tmp_path):
    wrong = shutil.copytree(files, tmp_path / "wrong")
    # This zone has two machines, so only the anti-affinity rule keeps the second node out.
    edit(wrong / "az-c" / "kustomization.yaml", "value: zone-c", "value: zone-a")
    edit(wrong / "kustomization.yaml", "newName: trizone", "newName: localhost/missing")
    namespace.kubectl("apply", "--kustomize", str(wrong))

    def outcomes():
        nodes = [pod for name, pod in namespace.pods().items() if name.startswith("node")]
        conditions = [condition for pod in nodes for condition in pod["status"].get("conditions", ())]
        found = [condition for condition in conditions if condition["type"] == "PodScheduled"]
        return len(found) == 3 and found

    try:
        scheduling = wait_until(outcomes, timeout_s=60, what="scheduling")
        [unscheduled] = [condition for condition in scheduling if condition["status"] == "False"]
        assert "anti-affinity" in unscheduled["message"]
    finally:
        namespace.kubectl("delete", "statefulsets,pvc", "--all")


def test_routers_scale_out_and_rollout_restart_replaces_pods_during_writes(namespace, dynamodb, measured):
    with namespace.writing(dynamodb, measured):
        namespace.kubectl("scale", "statefulset/router-b", "--replicas=2")
        namespace.wait_for_rollout()
        second = client_of(f"http://{namespace.pods()['router-b-1']['status']['podIP']}:8000")
        assert second.list_tables()["TableNames"] == [TABLE]
        before = namespace.pod_ids()
        namespace.kubectl("rollout", "restart", "statefulset/node-a", "statefulset/router-b")
        namespace.wait_for_rollout()
    assert len(before - namespace.pod_ids()) == 3


def test_rollout_of_a_broken_image_affects_only_one_pod_and_can_be_undone(namespace, dynamodb, measured):
    def first_image():
        pod = namespace.pods().get("router-a-0")
        return pod and pod["spec"]["containers"][0]["image"]

    routers, before = [f"statefulset/router-{az}" for az in "abc"], namespace.pod_ids()
    with namespace.writing(dynamodb, measured):
        namespace.kubectl("set", "image", *routers, "router=localhost/missing")
        wait_until(lambda: first_image() == "localhost/missing", timeout_s=120, what="the first pod is replaced")
        namespace.wait_for_writes()
        namespace.kubectl("rollout", "undo", *routers)
        namespace.wait_for_rollout()
    assert len(before - namespace.pod_ids()) == 1


def test_disruption_budget_blocks_node_evictions_while_a_zone_has_no_pod(namespace, dynamodb):
    def wait_for_budget(field, value):
        namespace.kubectl("wait", f"--for=jsonpath={{.status.{field}}}={value}", "pdb/node")

    wait_for_budget("disruptionsAllowed", 1)
    namespace.kubectl("scale", "statefulset/node-a", "--replicas=0")
    wait_for_budget("expectedPods", 2)
    wait_for_budget("disruptionsAllowed", 0)
