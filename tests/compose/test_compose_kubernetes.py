"""The pods of deploy/kubernetes run as containers: their commands, their names in a cluster's DNS, their drain.

What a kubelet would do is done by hand, from the same files; scheduling is not tried.
"""

from __future__ import annotations

import json
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.docker import EngineError, docker
from deploy.image import ROOT, ensure_image
from deploy.project import PROJECT_LABEL
from testbed.harness.clients import client_of, make_table
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.compose, pytest.mark.timeout(300)]

FOLDER = ROOT / "deploy" / "kubernetes"
NAMESPACE = "trizone"
# As a kubelet writes /etc/resolv.conf: every name with fewer dots than five is looked for in these first.
SEARCH = (f"{NAMESPACE}.svc.cluster.local", "svc.cluster.local", "cluster.local")


@dataclass(frozen=True)
class Pod:
    """One pod of a StatefulSet, as containers of a network."""

    name: str
    owner: Any
    network: str
    settings: Path
    port: int

    @property
    def container(self) -> str:
        """The name of its container."""
        return f"{self.network}-{self.name}"

    def start(self, image: str, **environment: str) -> None:
        """What comes first, then the process itself; all as the file says, but for `environment`."""
        spec = self.owner["template"]["spec"]
        for first in spec["initContainers"]:
            changed = [word for name, value in environment.items() for word in ("--env", f"{name}={value}")]
            words = [*self._options(first), *changed, image, *first["command"], *first["args"]]
            docker("run", "--rm", "--network", "none", *words)
        [main] = spec["containers"]
        service = self.owner["serviceName"]
        docker(
            *("run", "--detach", "--name", self.container, "--network", self.network),
            *("--network-alias", f"{self.name}.{service}.{NAMESPACE}.svc.cluster.local"),
            *(word for domain in SEARCH for word in ("--dns-search", domain)),
            *("--dns-option", "ndots:5"),
            *(("--publish", f"{HOST}:{self.port}:8000") if self.port else ()),
            *self._options(main),
            image,
            *(word.replace("$(NAME)", self.name) for word in main["command"]),
        )

    def _options(self, container: Any) -> list[str]:
        person = self.owner["template"]["spec"]["securityContext"]
        assert container["securityContext"]["readOnlyRootFilesystem"]
        known = {"metadata.name": self.name, "metadata.namespace": NAMESPACE}
        options = ["--label", f"{PROJECT_LABEL}={self.network}", "--read-only", "--cap-drop", "ALL"]
        options += ["--user", f"{person['runAsUser']}:{person['runAsGroup']}"]
        for variable in container["env"]:
            value = variable.get("value", known.get(variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")))
            options += ["--env", f"{variable['name']}={value}"]
        mounts = {"data": f"{self.container}-data", "settings": str(self.settings)}
        for mount in container["volumeMounts"]:
            source = mounts.get(mount["name"])
            options += ["--volume", f"{source}:{mount['mountPath']}"] if source else ["--tmpfs", mount["mountPath"]]
        return options

    def probe(self) -> bool:
        """Its start-up probe."""
        [main] = self.owner["template"]["spec"]["containers"]
        probe = main["startupProbe"]
        if "tcpSocket" in probe:
            [port] = [one["containerPort"] for one in main["ports"] if one["name"] == probe["tcpSocket"]["port"]]
            command = ["bash", "-c", f"exec 3<>/dev/tcp/127.0.0.1/{port}"]
        else:
            command = probe["exec"]["command"]
        try:
            docker("exec", self.container, *command)
        except EngineError:
            return False
        return True


@pytest.fixture(scope="module")
def pods(tmp_path_factory: pytest.TempPathFactory, measured: Any) -> Iterator[dict[str, Pod]]:
    """Every pod, started."""
    if shutil.which("kubectl") is None:
        pytest.skip("needs kubectl, for its kustomize")
    text = subprocess.run(["kubectl", "kustomize", str(FOLDER)], capture_output=True, text=True, check=True).stdout
    owners = {one["metadata"]["name"]: one["spec"] for one in yaml.safe_load_all(text) if one["kind"] == "StatefulSet"}
    folder = tmp_path_factory.mktemp("kubernetes")
    # The container that reads it has another user.
    for parent in (folder, *folder.parents[:2]):
        parent.chmod(0o755)
    shutil.copyfile(FOLDER / "cluster.yaml", folder / "cluster.yaml")
    network = f"trizone-{secrets.token_hex(4)}"
    port = free_http_port(folder, 1)
    made = {
        f"{name}-0": Pod(f"{name}-0", owner, network, folder, port if name == "router-a" else 0)
        for name, owner in sorted(owners.items())
    }
    image = ensure_image(measured)
    try:
        docker("network", "create", "--label", f"{PROJECT_LABEL}={network}", network)
        for pod in made.values():
            pod.start(image)
        yield made
    finally:
        for container in docker("ps", "--all", "--quiet", "--filter", f"label={PROJECT_LABEL}={network}").split():
            docker("rm", "--force", container)
        for pod in made.values():
            if docker("volume", "ls", "--quiet", "--filter", f"name={pod.container}-data"):
                docker("volume", "rm", f"{pod.container}-data")
        docker("network", "rm", network)


def test_pods_find_each_other_serve_and_hand_over(pods: dict[str, Pod]) -> None:
    for pod in pods.values():
        wait_until(pod.probe, timeout_s=90, what=f"{pod.name} passes its probe")
    router = pods["router-a-0"]
    client = client_of(f"http://{HOST}:{router.port}", retries=True)
    make_table(client, "things")
    client.put_item(TableName="things", Item={"pk": {"S": "a"}})
    # Asks every node and every router by its name.
    status = docker("exec", router.container, "trizone", "status")
    assert all(name in status for name in pods)
    assert "down" not in status
    node = pods["node-a-0"]
    grace_s = node.owner["template"]["spec"]["terminationGracePeriodSeconds"]
    docker("stop", "--time", str(grace_s), node.container, timeout_s=grace_s + 30)
    assert '"event":"node_drained"' in docker("logs", node.container, merged=True)
    assert docker("inspect", "--format", "{{.State.ExitCode}}", node.container).strip() == "0"
    assert client.get_item(TableName="things", Key={"pk": {"S": "a"}}, ConsistentRead=True)["Item"]
    # Its volume is lost: as docs/guides/containers.md says, it is rebuilt and does not take itself for new.
    docker("rm", node.container)
    docker("volume", "rm", f"{node.container}-data")
    node.start(ensure_image(print), REBUILD=node.name)
    wait_until(
        lambda: docker("logs", node.container, merged=True).count('"event":"replica_rebuilt"') == 7,
        timeout_s=60,
        what="every replica of it is rebuilt",
    )


# Serves a Scale object inside the pod, and runs the preStop hook's program against it.
STOP_HOOK = """
set -eu
mkdir -p /tmp/api/apis/apps/v1/namespaces/trizone/statefulsets/node-b
cd /tmp/api
echo trizone > namespace
echo test-token > token
echo "$SCALE" > apis/apps/v1/namespaces/trizone/statefulsets/node-b/scale
python -m http.server --bind 127.0.0.1 8080 > /dev/null 2>&1 &
trap "kill $!" EXIT
cd /var/lib/trizone
until (exec 3<>/dev/tcp/127.0.0.1/8080) 2> /dev/null; do sleep 0.1; done
python -m deploy.pod stop "$NAME" --config data/cluster.yaml --api http://127.0.0.1:8080 --account /tmp/api
"""


def delete(pod: Pod, replicas: int) -> str:
    """Delete a pod while its StatefulSet wants `replicas` pods, and return its log. Its volume stays."""
    scale = json.dumps({"spec": {"replicas": replicas}})
    try:
        docker("exec", "--env", f"SCALE={scale}", pod.container, "bash", "-c", STOP_HOOK, timeout_s=180)
    except EngineError as error:
        # A removed node exits, which kills a hook that is still running.
        if "status 137" not in str(error):
            raise
    docker("stop", "--time", "30", pod.container)
    log = docker("logs", pod.container, merged=True)
    docker("rm", pod.container)
    return log


def test_a_pod_joins_survives_a_restart_leaves_when_scaled_away_and_joins_again(pods: dict[str, Pod]) -> None:
    pod = pods["node-b-1"] = replace(pods["node-b-0"], name="node-b-1")

    def start() -> Any:
        pod.start(ensure_image(print))
        wait_until(pod.probe, timeout_s=90, what=f"{pod.name} passes its probe")
        return json.loads(docker("exec", pod.container, "cat", "nodes/joined/node.json"))["id"]

    wait_until(pods["node-b-0"].probe, timeout_s=90, what="the cluster has started")
    assert start() == "n4"
    assert '"event":"node_removed"' not in delete(pod, replicas=2)
    assert start() == "n4"
    assert '"event":"node_removed"' in delete(pod, replicas=1)
    assert start() == "n5"
