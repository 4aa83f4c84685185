"""The pods of deploy/kubernetes run as containers: their commands, their names in a cluster's DNS, their drain.

What a kubelet would do is done by hand, from the same files; scheduling is not tried.
"""

from __future__ import annotations

import secrets
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.docker import EngineError, docker
from deploy.image import ROOT, ensure_image
from deploy.project import PROJECT_LABEL
from local.harness.clients import client_of, make_table
from local.harness.settings import HOST, free_http_port
from local.harness.waiting import wait_until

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
