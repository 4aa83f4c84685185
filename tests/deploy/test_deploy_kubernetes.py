"""The output of kustomize is valid, and agrees with the settings that the processes read."""

import shutil
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml
from third_party_programs import NoProgram, find_program

from cli.init import init
from deploy.image import ROOT
from deploy.pod import command_for
from deploy.project import FILE
from local.data_dir.folder import ClusterFolder
from topology.settings.cluster import NodeSettings, RouterSettings
from topology.settings.loader import load_settings

pytestmark = [pytest.mark.unit, pytest.mark.rotating("deploy")]

DIRECTORY = ROOT / "deploy" / "kubernetes"
SETTINGS = load_settings((DIRECTORY / "cluster.yaml").read_text(), "cluster.yaml")
# The oldest and the newest supported versions of Kubernetes.
VERSIONS = ("1.33", "1.37")
PROCESSES: tuple[NodeSettings | RouterSettings, ...] = (*SETTINGS.nodes, *SETTINGS.routers)


@cache
def objects(directory: Path = DIRECTORY) -> list[Any]:
    """Everything that `kubectl apply --kustomize` would send."""
    try:
        build = [find_program("kubectl"), "kustomize"]
    except NoProgram as reason:
        pytest.skip(str(reason))
    done = subprocess.run([*build, str(directory)], capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")
    return list(yaml.safe_load_all(done.stdout))


def of_kind(kind: str) -> dict[str, Any]:
    return {found["metadata"]["name"]: found for found in objects() if found["kind"] == kind}


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.slow
def test_all_objects_match_the_published_schemas(version: str) -> None:
    import kubernetes_validate

    for found in objects():
        kubernetes_validate.validate(found, version, strict=True)


def test_schema_validation_rejects_a_misspelled_field() -> None:
    import kubernetes_validate

    wrong = {**of_kind("PodDisruptionBudget")["node"], "specs": {}}
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate(wrong, VERSIONS[0], strict=True)


@pytest.mark.slow
def test_object_store_mount_is_writable_only_when_routers_share_a_volume(tmp_path: Path) -> None:
    import kubernetes_validate

    file = shutil.copytree(DIRECTORY, tmp_path / "shared") / "kustomization.yaml"
    file.write_text(file.read_text().replace("# components:", "components:"))
    for found in objects(file.parent):
        kubernetes_validate.validate(found, VERSIONS[0], strict=True)
    claim = {"name": "objects", "persistentVolumeClaim": {"claimName": "objects"}}
    for directory, is_shared in ((DIRECTORY, False), (file.parent, True)):
        by_name = {found["metadata"]["name"]: found for found in objects(directory)}
        for az in "abc":
            pod = by_name[f"router-{az}"]["spec"]["template"]["spec"]
            assert (claim in pod["volumes"]) == is_shared
            mounts = [mount for mount in pod["containers"][0]["volumeMounts"] if mount["name"] == "objects"]
            assert [mount["readOnly"] for mount in mounts] == [not is_shared] * 2


def test_every_pod_reads_the_root_key_from_an_optional_secret() -> None:
    for owner in of_kind("StatefulSet").values():
        pod = owner["spec"]["template"]["spec"]
        secret = {"secretName": "trizone-root-key", "optional": True, "defaultMode": 0o440}
        assert {"name": "keys", "secret": secret} in pod["volumes"]
        mount = {"name": "keys", "mountPath": "/var/lib/trizone-keys", "readOnly": True}
        assert mount in pod["containers"][0]["volumeMounts"]


def host_of(process: NodeSettings | RouterSettings) -> str:
    return process.host if isinstance(process, NodeSettings) else process.http_host


@pytest.mark.parametrize("process", PROCESSES, ids=lambda process: process.id)
def test_every_configured_process_has_a_pod_with_its_host_name(process: NodeSettings | RouterSettings) -> None:
    owner, _, number = process.id.rpartition("-")
    found = of_kind("StatefulSet")[owner]["spec"]
    assert int(number) < found.get("replicas", 1)
    assert host_of(process) == f"{process.id}.{found['serviceName']}"
    service = of_kind("Service")[found["serviceName"]]["spec"]
    assert service["clusterIP"] == "None"
    assert service["publishNotReadyAddresses"], "nodes must find each other before they are ready"
    labels = found["template"]["metadata"]["labels"]
    assert service["selector"].items() <= labels.items()
    assert found["selector"]["matchLabels"].items() <= labels.items()
    assert labels["trizone.org/az"] == process.az


@pytest.mark.parametrize("process", PROCESSES, ids=lambda process: process.id)
def test_pod_runs_its_process_unprivileged_and_with_time_to_drain(process: NodeSettings | RouterSettings) -> None:
    pod = of_kind("StatefulSet")[process.id.rpartition("-")[0]]["spec"]["template"]["spec"]
    assert pod["terminationGracePeriodSeconds"] * 1000 > SETTINGS.timeouts.drain_ms + 5000
    assert pod["securityContext"]["runAsNonRoot"]
    [container] = pod["containers"]
    if isinstance(process, NodeSettings):
        assert container["command"][:3] == ["python", "-m", "deploy.pod"]
        arguments = [word.replace("$(NAME)", process.id) for word in container["command"][3:]]
        started = command_for([word.replace("data/", f"{DIRECTORY}/") for word in arguments])
        assert started[1:] == ["-m", "node", "--config", str(DIRECTORY / "cluster.yaml"), "--id", process.id]
    else:
        assert container["command"] == ["python", "-m", "router", "--config", "data/cluster.yaml", "--id", "$(NAME)"]
    assert {"startupProbe", "readinessProbe", "livenessProbe", "resources"} <= container.keys()
    for context in (each["securityContext"] for each in (container, *pod["initContainers"])):
        assert context["readOnlyRootFilesystem"]
        assert context["capabilities"] == {"drop": ["ALL"]}
    ports = {port["containerPort"] for port in container["ports"]}
    own = {process.port} if isinstance(process, NodeSettings) else {process.http_port, process.grpc_port}
    assert ports == {*own, process.metrics_port}


def probes(file: str) -> dict[str, Any]:
    container = yaml.safe_load((DIRECTORY / "zone" / file).read_text())["spec"]["template"]["spec"]["containers"][0]
    return {name: container[f"{name}Probe"] for name in ("startup", "readiness", "liveness")}


def test_liveness_probes_do_not_depend_on_other_processes() -> None:
    health_check = yaml.safe_load(FILE.read_text())["services"]["n1"]["healthcheck"]["test"][1:]
    node = probes("node.yaml")
    for name in ("startup", "liveness"):
        assert [word.replace(r"\r\n", "\r\n") for word in node[name]["exec"]["command"]] == health_check
    # A node that hangs must not get the time that a pod has for moving its replicas.
    assert all(node[name]["terminationGracePeriodSeconds"] <= 60 for name in ("startup", "liveness"))
    router = probes("router.yaml")
    assert router["startup"]["tcpSocket"] == router["liveness"]["tcpSocket"] == {"port": "http"}
    assert router["readiness"]["httpGet"]["path"] == "/", "eventual reads continue without a majority"


def test_init_command_keeps_the_ports_that_the_manifests_use(tmp_path: Path) -> None:
    init(config=DIRECTORY / "cluster.yaml", data=tmp_path)
    initialized = ClusterFolder(tmp_path).settings()
    assert (initialized.nodes, initialized.routers) == (SETTINGS.nodes, SETTINGS.routers)


def test_each_stateful_set_is_pinned_to_its_availability_zone() -> None:
    zones = {}
    for name, found in of_kind("StatefulSet").items():
        pod = found["spec"]["template"]["spec"]
        [term] = pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"]
        zones[name] = term["matchExpressions"][0]["values"]
        if name.startswith("node"):
            [anti_affinity] = pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
            assert anti_affinity["mismatchLabelKeys"] == ["trizone.org/az"]
            assert "trizone.org/az" not in anti_affinity["labelSelector"]["matchLabels"]
        for constraint in pod["topologySpreadConstraints"]:
            assert "trizone.org/az" not in constraint["labelSelector"]["matchLabels"]
    assert sorted(zones) == [f"{kind}-{az}" for kind in ("node", "router") for az in "abc"]
    assert all(found == [f"zone-{name[-1]}"] for name, found in zones.items())


def test_one_node_at_a_time_may_be_evicted() -> None:
    budgets = of_kind("PodDisruptionBudget")
    assert budgets["node"]["spec"].keys() == {"selector"}, "the rollout controller sets the limit"
    assert budgets["router"]["spec"]["minAvailable"] == 2, "an extra router that cannot start must not block a drain"
    for name in ("node", "router"):
        wanted = budgets[name]["spec"]["selector"]["matchLabels"]
        covered = [
            owner
            for owner, found in of_kind("StatefulSet").items()
            if wanted.items() <= found["spec"]["template"]["metadata"]["labels"].items()
        ]
        assert covered == [f"{name}-{az}" for az in "abc"]


def test_node_pods_may_only_read_their_stateful_set_replica_counts() -> None:
    sets = {name: found["spec"] for name, found in of_kind("StatefulSet").items()}
    nodes = [name for name, spec in sets.items() if spec["template"]["spec"].get("serviceAccountName") == "node"]
    assert nodes == ["node-a", "node-b", "node-c"]
    binding = of_kind("RoleBinding")["node"]
    assert [(subject["kind"], subject["name"]) for subject in binding["subjects"]] == [("ServiceAccount", "node")]
    assert "node" in of_kind("ServiceAccount")
    assert of_kind("Role")[binding["roleRef"]["name"]]["rules"] == [
        {"apiGroups": ["apps"], "resources": ["statefulsets/scale"], "resourceNames": nodes, "verbs": ["get"]}
    ]
    for name, spec in sets.items():
        assert spec["template"]["spec"].get("automountServiceAccountToken", True) == (name in nodes)


def test_reapplying_the_manifests_does_not_scale_nodes_down() -> None:
    assert all("replicas" not in of_kind("StatefulSet")[f"node-{az}"]["spec"] for az in "abc")


def test_router_added_by_scaling_gets_its_az_and_endpoint_from_its_pod_name() -> None:
    settings = SETTINGS.with_router_replicas(["router-b-12", "router-b-0", "router-d-1", "router-b-x", "dax-a-0"])
    added = [(router.id, router.az, router.endpoint) for router in settings.routers[3:]]
    assert added == [("router-b-12", "az-b", "http://router-b-12.router:8000")]


def test_documented_certificate_command_covers_every_dns_name_of_the_service() -> None:
    guide = (ROOT / "docs" / "operations" / "kubernetes.md").read_text()
    options = " ".join(word for word in guide.split() if word.startswith("--router-host="))
    expanded = subprocess.check_output(["bash", "-c", f"echo {options}"], text=True, timeout=10)
    names = {"trizone", "trizone.trizone", "trizone.trizone.svc", "trizone.trizone.svc.cluster.local"}
    assert {*names, "router-b-1.router"} <= {word.partition("=")[2] for word in expanded.split()}
