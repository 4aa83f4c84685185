"""Manages the containers, networks and volumes of one Compose project.

They are found by the labels that both versions of Compose set.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from deploy.docker import EngineError, compose_command, docker, run

FILE = Path(__file__).with_name("compose.yaml")
SETTINGS_FILE = Path(__file__).with_name("cluster.yaml")
PROJECT_LABEL = "com.docker.compose.project"
SERVICE_LABEL = "com.docker.compose.service"
NUMBER_LABEL = "com.docker.compose.container-number"
UP_TIMEOUT_S = 180.0
# Includes the time that leaving nodes need to move their replicas.
SCALE_TIMEOUT_S = 900.0
# The service that adds nodes to each AZ.
EXTRA_SERVICES = {"az-a": "extra-a", "az-b": "extra-b", "az-c": "extra-c"}
NODE_PORT = 7101
# The name prefix of the networks that carry traffic into an AZ. See compose.yaml.
INBOUND_PREFIX = "into-"
CALLS_MAX = 8
REMOVE_ROUNDS = 2


@dataclass(frozen=True, slots=True)
class Ports:
    """The ports on 127.0.0.1 at which the containers are published, by node or router name."""

    nodes: Mapping[str, int]
    routers: Mapping[str, int]
    # The ports of supporting services. `balancer` and `grpc` are the load balancer's, and `r1_console` is r1's console.
    support: Mapping[str, int] = field(default_factory=dict)

    def environment(self) -> dict[str, str]:
        ports = {**self.nodes, **self.routers, **self.support}
        return {f"TRIZONE_{name.upper()}_PORT": str(port) for name, port in ports.items()}


@dataclass(frozen=True, slots=True)
class Attachment:
    service: str
    network: str
    aliases: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ExtraNode:
    """A running container of one of EXTRA_SERVICES."""

    # The service and the container's number, such as `extra-a-1`. The methods of Project accept it as a service.
    name: str
    az: str
    # The node's address in the catalog, which resolves only inside the project's networks.
    address: str
    # The node's gRPC port on 127.0.0.1 of this machine. It changes when the container restarts.
    port: int


def container_name(labels: Mapping[str, str]) -> str:
    """The name of a container within its project: its service, followed by its number if it is an extra node."""
    service = labels[SERVICE_LABEL]
    return f"{service}-{labels[NUMBER_LABEL]}" if service in EXTRA_SERVICES.values() else service


_Command = Callable[[Attachment, str], list[str]]


class Project:
    def __init__(
        self,
        name: str,
        *,
        image: str,
        settings: Path,
        ports: Ports,
        fault_token: str = "",
        support: Mapping[str, str] | None = None,
    ) -> None:
        """Define the project without creating it. `settings` is its cluster.yaml. `support` maps services to images."""
        self.name = name
        support = support or {}
        self._services = [*ports.nodes, *ports.routers, *support]
        self._environment = {
            "TRIZONE_IMAGE": image,
            "TRIZONE_SETTINGS": str(settings.resolve()),
            "TRIZONE_FAULT_TOKEN": fault_token,
            **ports.environment(),
            **{f"TRIZONE_{service.upper()}_IMAGE": name for service, name in support.items()},
        }
        # The network connections that Compose created, so that `join` can restore them.
        self._attachments: list[Attachment] = []

    # --- lifecycle

    def up(self) -> None:
        """Create and start the project. Raises EngineError, after which `remove` must still be called."""
        self.compose("up", "--detach", "--no-build", *self._services)
        self._attachments = self._attached()

    def compose(self, *arguments: str, timeout_s: float = UP_TIMEOUT_S) -> str:
        """Run a Compose command for this project and return its output. Raises EngineError."""
        command = [*compose_command(), "--file", str(FILE), "--project-name", self.name, *arguments]
        return run(command, timeout_s=timeout_s, environment=self._environment)

    def scale(self, counts: Mapping[str, int]) -> None:
        """Set the number of extra nodes in some AZs. Raises EngineError.

        Returns when new containers have started, which is before their nodes have joined, and when surplus nodes have
        left the cluster. Compose removes the containers with the highest numbers.
        """
        services = {EXTRA_SERVICES[az]: count for az, count in counts.items()}
        options = [f"--scale={service}={count}" for service, count in services.items()]
        before = self.containers()
        up = ["up", "--detach", "--no-build", "--no-deps", "--no-recreate", *options, *services]
        self.compose(*up, timeout_s=SCALE_TIMEOUT_S)
        kept = before.keys() & self.containers().keys()
        # Keep the old records of surviving containers, because they include networks that are disconnected now.
        self._attachments = [one for one in self._attachments if one.service in kept]
        self._attachments += [one for one in self._attached() if one.service not in kept]

    def remove(self) -> None:
        """Remove every container, network and volume of the project. Raises EngineError if any is left."""
        for _ in range(REMOVE_ROUNDS):
            containers = self._listed("container", "ls", "--all")
            if containers:
                self._try_docker("rm", "--force", "--volumes", *containers)
            for kind in ("network", "volume"):
                if names := self._listed(kind, "ls"):
                    self._try_docker(kind, "rm", *names)
            left = self.left()
            if not left:
                return
        raise EngineError(f"left behind by {self.name}: {', '.join(left)}")

    def left(self) -> list[str]:
        return [
            f"{kind} {name}"
            for kind, options in (("container", ["--all"]), ("network", []), ("volume", []))
            for name in self._listed(kind, "ls", *options)
        ]

    @staticmethod
    def _try_docker(*arguments: str) -> None:
        # Ignore errors, because `remove` checks afterwards what is left.
        try:
            docker(*arguments)
        except EngineError:
            return

    def _listed(self, *command: str) -> list[str]:
        return docker(*command, "--quiet", "--filter", f"label={PROJECT_LABEL}={self.name}").split()

    # --- containers

    def containers(self) -> dict[str, str]:
        """The ids of running and stopped containers, by `container_name`."""
        labels = (SERVICE_LABEL, NUMBER_LABEL)
        shown = " ".join(["{{.ID}}", *(f'{{{{.Label "{label}"}}}}' for label in labels)])
        mine = f"label={PROJECT_LABEL}={self.name}"
        lines = docker("container", "ls", "--all", "--no-trunc", "--filter", mine, "--format", shown).splitlines()
        rows = (line.split() for line in lines)
        return {container_name(dict(zip(labels, values, strict=False))): container for container, *values in rows}

    def extra_nodes(self) -> list[ExtraNode]:
        """The extra nodes whose containers are running."""
        zones = {service: az for az, service in EXTRA_SERVICES.items()}
        found = []
        for name, document in sorted(self._documents().items()):
            az = zones.get(document["Config"]["Labels"][SERVICE_LABEL])
            published = (document["NetworkSettings"]["Ports"] or {}).get(f"{NODE_PORT}/tcp")
            if az is not None and published:
                address = f"{document['Config']['Hostname']}:{NODE_PORT}"
                found.append(ExtraNode(name, az, address, int(published[0]["HostPort"])))
        return found

    def delete_extra_data(self, name: str, node_id: str) -> None:
        """Delete the directory of a stopped extra node, so that a later container does not bring the node back."""
        script = 'for record in $(grep -lF "$0" nodes/*/node.json); do rm -r "${record%/*}"; done'
        options = ("--rm", "--network=none", f"--volumes-from={self.container(name)}")
        docker("run", *options, self._environment["TRIZONE_IMAGE"], "sh", "-c", script, f'"id": "{node_id}"')

    def _documents(self) -> dict[str, Any]:
        containers = self.containers()
        documents = json.loads(docker("container", "inspect", *containers.values())) if containers else []
        return dict(zip(containers, documents, strict=True))

    def container(self, service: str) -> str:
        """Return the id of a service's container. Raises EngineError if there is none."""
        found = self.containers().get(service)
        if found is None:
            raise EngineError(f"{service} has no container in project {self.name}")
        return found

    def inspect(self, service: str, template: str) -> str:
        return docker("container", "inspect", "--format", template, self.container(service)).strip()

    def read_file(self, service: str, path: str) -> str:
        return docker("exec", self.container(service), "cat", path)

    def log_text(self, service: str) -> str:
        """Return all output of a service since its container was created."""
        return docker("logs", self.container(service), merged=True)

    def volume_folder(self, volume: str) -> Path:
        """Return a volume's directory on the engine's host."""
        return Path(docker("volume", "inspect", "--format", "{{.Mountpoint}}", f"{self.name}_{volume}").strip())

    # --- networks

    def _attached(self) -> list[Attachment]:
        found = []
        for service, document in self._documents().items():
            for network, place in document["NetworkSettings"]["Networks"].items():
                # Skip the container's short id, which the engine adds as an alias automatically.
                aliases = [name for name in place["Aliases"] or () if not document["Id"].startswith(name)]
                found.append(Attachment(service, network, tuple(aliases)))
        return found

    def cut(self, services: Sequence[str]) -> None:
        """Disconnect the services from all `into-*` networks, so that only their own AZ can reach them."""
        self._run_in_parallel(
            [one for one in self._inbound_attachments(services) if one.network in self._networks_of(one.service)],
            lambda one, container: ["network", "disconnect", one.network, container],
        )

    def join(self, services: Sequence[str]) -> None:
        """Reconnect the services to their `into-*` networks, with their original aliases."""
        self._run_in_parallel(
            [one for one in self._inbound_attachments(services) if one.network not in self._networks_of(one.service)],
            lambda one, container: [
                "network",
                "connect",
                *(word for alias in one.aliases for word in ("--alias", alias)),
                one.network,
                container,
            ],
        )

    def _inbound_attachments(self, services: Sequence[str]) -> list[Attachment]:
        prefix = f"{self.name}_{INBOUND_PREFIX}"
        return [one for one in self._attachments if one.service in services and one.network.startswith(prefix)]

    def _networks_of(self, service: str) -> frozenset[str]:
        return frozenset(json.loads(self.inspect(service, "{{json .NetworkSettings.Networks}}")))

    def _run_in_parallel(self, attachments: Sequence[Attachment], command: _Command) -> None:
        """Run the docker commands concurrently, so that all links are cut at once. Each takes half a second."""
        containers = self.containers()
        with ThreadPoolExecutor(CALLS_MAX) as pool:
            calls = [pool.submit(docker, *command(one, containers[one.service])) for one in attachments]
        for call in calls:
            call.result()
