"""A target that runs deploy/compose.yaml as a uniquely named Compose project.

The container engine itself pauses, kills and disconnects the processes. Exits are detected from the engine's events.
`close` removes every container, network and volume of the run.
"""

import secrets
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import psutil
import yaml

from chaos.targets.base import NotSupported, ProcessExit, TargetError
from chaos.targets.exits import ExitWatcher
from chaos.targets.roster import Member, Roster
from deploy.docker import EngineError, docker, reason_without_engine
from deploy.image import ensure_image
from deploy.project import EXTRA_SERVICES, SETTINGS_FILE, Ports, Project
from deploy.support import SupportImages
from local.base.errors import CommandError
from local.clients.node_admin import Operator
from local.clients.status_probe import PROBE_TIMEOUT_S, query_routers
from local.status.cluster_status import ClusterStatus
from runtime.fault_token import TOKEN_FILE
from runtime.files import write_atomically
from testbed.harness.settings import HOST, free_http_port, with_leaders_spread
from testbed.harness.waiting import NeverHappened, wait_until
from topology.placement import nodes as node_rules
from topology.settings.account import qualified
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings
from wire import catalog_pb2

START_TIMEOUT_S = 90.0
STOP_MARGIN_S = 15
SHARED_FOLDER = "/var/lib/trizone/data"

Say = Callable[[str], None]


def _ignore(_: str) -> None:
    """Discard a progress message."""


class ComposeTarget:
    """Three nodes in three AZs and two routers, each in its own container."""

    kind = "compose"

    def __init__(
        self,
        folder: Path,
        *,
        settings: Mapping[str, object] | None = None,
        image: str = "",
        support: SupportImages | None = None,
        say: Say = _ignore,
    ) -> None:
        """Prepare the project without starting it. `settings` overrides sections of cluster.yaml.

        `image` must already exist, and is built if omitted. `support` lists the supporting services to start, such as
        the load balancer. They are not members, so faults never affect them.
        """
        folder.mkdir(parents=True, exist_ok=True)
        self._folder = folder
        self._image = image
        self._say = say
        document = yaml.safe_load(SETTINGS_FILE.read_text(encoding="utf-8")) | dict(settings or {})
        text = yaml.safe_dump(with_leaders_spread(document), sort_keys=False)
        self.settings: ClusterSettings = load_settings(text, str(SETTINGS_FILE))
        self._config = folder / "cluster.yaml"
        self._config.write_text(text, encoding="utf-8")
        # The container that reads this file runs as a different user.
        self._config.chmod(0o644)
        self._token = secrets.token_hex(32)
        write_atomically(self._folder / TOKEN_FILE, f"{self._token}\n", mode=0o600)
        self._support = support or SupportImages({}, {})
        others = [*self._support.images, "grpc", *(f"{router.id}_console" for router in self.settings.routers)]
        first = free_http_port(folder, len(self.settings.routers) + len(self.settings.nodes) + len(others))
        routers = {router.id: first + number for number, router in enumerate(self.settings.routers)}
        nodes = {node.id: first + len(routers) + number for number, node in enumerate(self.settings.nodes)}
        last = first + len(routers) + len(nodes)
        self._ports = Ports(nodes, routers, {name: last + number for number, name in enumerate(others)})
        consoles = {name: last + others.index(f"{name}_console") for name in routers}
        self.name = f"trizone-{secrets.token_hex(4)}"
        self._project: Project | None = None
        self._exit_watcher: ExitWatcher | None = None
        self.cluster_id = ""
        # The settings with the addresses at which the host reaches the containers.
        self._outside = self.settings.model_copy(
            update={
                "nodes": tuple(
                    node.model_copy(update={"host": HOST, "port": nodes[node.id]}) for node in self.settings.nodes
                ),
                "routers": tuple(
                    one.model_copy(
                        update={"http_host": HOST, "http_port": routers[one.id], "metrics_port": consoles[one.id]}
                    )
                    for one in self.settings.routers
                ),
            }
        )
        self.roster = Roster(self._outside)
        # The container name of each added node that is still a member, such as `extra-a-1`.
        self._extras: dict[str, str] = {}
        # The reverse of `_extras`. It keeps former nodes, because the engine reports an exit with a delay.
        self._node_in: dict[str, str] = {}
        # The logs of the nodes whose containers have been deleted.
        self._last_logs: dict[str, str] = {}

    # --- lifecycle

    def start(self) -> None:
        """Build the image if needed, start the containers, and wait until the cluster serves requests."""
        reason = reason_without_engine()
        if reason:
            raise TargetError(f"{reason}. `make test-compose` starts its own container engine where possible")
        with _translated():
            image = self._image or ensure_image(self._say)
            self._project = Project(
                self.name,
                image=image,
                settings=self._config,
                ports=self._ports,
                fault_token=self._token,
                support=self._support.images,
            )
            self._project.up()
            self._exit_watcher = ExitWatcher(self.name)
            self._await("the cluster is ready", lambda: self._is_healthy(allow_lag=True), START_TIMEOUT_S)

    def wait_healthy(self, timeout_s: float) -> None:
        self._await("all processes are ready and all replicas have caught up", self._is_healthy, timeout_s)

    def _await(self, what: str, is_done: Callable[[], bool], timeout_s: float) -> None:
        try:
            wait_until(is_done, timeout_s=timeout_s, what=what)
        except NeverHappened as never:
            raise TargetError(f"{never}\n{self._exit_logs()}") from never

    def _exit_logs(self) -> str:
        """Return the last log lines of each stopped process, to explain a timeout."""
        lines = []
        for member in self.members:
            if not self.is_running(member.name):
                lines += [f"{member.name}: {line}" for line in self.log_text(member.name).splitlines()[-3:]]
        return "\n".join(lines)

    def _is_healthy(self, *, allow_lag: bool = False) -> bool:
        """Whether all processes are ready and connected and, unless `allow_lag` is set, no replica lags."""
        try:
            if not self.cluster_id:
                stored = self._running.read_file("n1", f"{SHARED_FOLDER}/cluster-id").strip()
                self.cluster_id = qualified(stored, self.settings.account_id)
        except EngineError:
            return False
        status = self.status()
        replicas = [replica for partition in status.partitions for replica in partition.replicas]
        return (
            status.is_led
            and all(node.up and len(node.peers) == len(status.nodes) - 1 for node in status.nodes)
            and all(node.routers == len(self.settings.routers) for node in status.nodes)
            and all(answer.ready for answer in query_routers(self._outside.routers))
            and (allow_lag or all(replica.lag == 0 for replica in replicas))
        )

    def close(self) -> None:
        """Remove every container, network and volume. The settings file is kept."""
        self.roster.close()
        project, self._project = self._project, None
        if self._exit_watcher is not None:
            self._exit_watcher.close()
        if project is not None:
            with _translated():
                project.remove()

    @property
    def _running(self) -> Project:
        if self._project is None:
            raise TargetError("the cluster was never started")
        return self._project

    # --- members and status

    @property
    def partitions(self) -> int:
        return self.settings.partitions.count

    @property
    def members(self) -> Sequence[Member]:
        return self.roster.members

    def http_address(self, router: str) -> tuple[str, int]:
        return HOST, self._ports.routers[router]

    def support_address(self, service: str) -> tuple[str, int]:
        """Return the address of a supporting service, or of an extra port such as `grpc` or `r1_console`."""
        return HOST, self._ports.support[service]

    def grpc_address(self, node: str) -> tuple[str, int]:
        return HOST, self.roster.node(node).port

    def status(self, timeout_s: float = PROBE_TIMEOUT_S) -> ClusterStatus:
        if not self.cluster_id:
            raise TargetError("the cluster was never started")
        return self.roster.status(self.cluster_id, timeout_s)

    def container(self, name: str) -> str:
        """Return the id of a member's container. Raises TargetError."""
        with _translated():
            return self._running.container(self._service(name))

    def _service(self, name: str) -> str:
        return self._extras.get(name, name)

    def is_running(self, name: str) -> bool:
        if name in self._last_logs:
            return False
        with _translated():
            return self._running.inspect(self._service(name), "{{.State.Running}}") == "true"

    def ended(self) -> Sequence[ProcessExit]:
        return [ProcessExit(self._node_in.get(name, name), status) for name, status in self._exits.take_unexpected()]

    @property
    def _exits(self) -> ExitWatcher:
        if self._exit_watcher is None:
            raise TargetError("the cluster was never started")
        return self._exit_watcher

    # --- process control

    def kill(self, names: Sequence[str]) -> None:
        self._end(names, "kill")

    def terminate(self, name: str) -> None:
        """Send SIGTERM and wait for the container to exit. The engine kills it if draining takes too long."""
        if name in self._extras:
            raise NotSupported(f"cannot stop {name}: an added container leaves the cluster when it is stopped")
        drain_s = self.settings.timeouts.drain_ms // 1000 + STOP_MARGIN_S
        self._end([name], "stop", "--time", str(drain_s))

    def _end(self, names: Sequence[str], *command: str) -> None:
        if not names:
            return
        with _translated(), self._exits.expecting(Counter(map(self._service, names))):
            containers = self._running.containers()
            docker(*command, *(containers[self._service(name)] for name in names))

    def start_process(self, name: str) -> None:
        self.start_processes([name])

    def start_processes(self, names: Sequence[str]) -> None:
        with _translated():
            containers = self._running.containers()
            docker("start", *(containers[self._service(name)] for name in names))
            self._refresh_ports()
        self._await(
            f"the restarted processes respond ({', '.join(names)})",
            lambda: all(map(self._responds, names)),
            START_TIMEOUT_S,
        )

    def _responds(self, name: str) -> bool:
        routers = [router for router in self._outside.routers if router.id == name]
        if routers:
            return query_routers(routers)[0].ready
        return any(node.id == name and node.up for node in self.status().nodes)

    def rebuild(self, node: str) -> None:
        """Raise NotSupported, because a container cannot be restarted with additional options."""
        raise NotSupported(f"cannot rebuild {node}: rebuilding is not supported for containers")

    def pause(self, name: str) -> None:
        with _translated():
            docker("pause", self.container(name))

    def resume(self, name: str) -> None:
        with _translated():
            docker("unpause", self.container(name))

    # --- membership changes

    def add_node(self, az: str) -> str:
        """Scale the AZ's service of extra nodes up by one, and wait until the new node has joined."""
        with _translated():
            self._running.scale({az: 1 + sum(self.roster.zones[node] == az for node in self._extras)})
            # Compose also starts the containers of this service that another fault has killed.
            self._refresh_ports()
            new = next((one for one in self._running.extra_nodes() if one.name not in self._extras.values()), None)
        if new is None:
            raise TargetError(f"the new container of {EXTRA_SERVICES[az]} exited right after it started")

        def joined_as() -> str:
            self.status()
            return next((node.id for node in self.roster.layout.nodes if node.address == new.address), "")

        self._await(f"{new.name} has joined the cluster", lambda: bool(joined_as()), START_TIMEOUT_S)
        node = joined_as()
        self._extras[node], self._node_in[new.name] = new.name, node
        self.roster.add(self._outside.nodes[0].model_copy(update={"id": node, "az": az, "port": new.port}))
        self._await(f"{node} responds", lambda: self._responds(node), START_TIMEOUT_S)
        return node

    def _refresh_ports(self) -> None:
        """Update the ports of added nodes, because the engine assigns a new port whenever a container starts."""
        ports = {one.name: one.port for one in self._running.extra_nodes()} if self._extras else {}
        for node, service in self._extras.items():
            if service in ports:
                self.roster.change_port(node, ports[service])

    def remove_node(self, node: str) -> None:
        """Ask the cluster to drain and remove a node.

        An added node gets the SIGTERM that Compose sends when it scales a service down. Scaling itself would block
        until the node has left, and could only remove the newest container.
        """
        if node not in self._extras or not self.is_running(node):
            with _translated(), Operator(self.roster.nodes) as operator:
                operator.change_node(node, catalog_pb2.REMOVE_NODE, f"cannot remove node {node}", hint="")
            return
        change = catalog_pb2.ChangeNode(node_id=node, change=catalog_pb2.REMOVE_NODE)
        try:
            # A signal cannot report a refusal, so first validate the removal against a copy of the layout.
            node_rules.apply(node_rules.layout_of(self.roster.layout), catalog_pb2.CatalogCommand(change_node=change))
        except node_rules.Refused as refused:
            raise TargetError(str(refused)) from refused
        with _translated():
            docker("kill", "--signal", "TERM", self.container(node))

    def discard_node(self, node: str) -> None:
        """Kill a node if it is running, and delete its container so that Compose cannot start it again."""
        if node in self._last_logs:
            return
        if self.is_running(node):
            self.kill([node])
        log = self.log_text(node)
        with _translated():
            if node in self._extras:
                self._running.delete_extra_data(self._extras[node], node)
            docker("rm", self.container(node))
        self._last_logs[node] = log
        self._extras.pop(node, None)
        self.roster.drop(node)

    # --- networks

    def cut_az(self, az: str) -> None:
        with _translated():
            self._running.cut(self._in_az(az))

    def join_az(self, az: str) -> None:
        with _translated():
            self._running.join(self._in_az(az))

    def _in_az(self, az: str) -> list[str]:
        names = [self._service(member.name) for member in self.members if member.az == az]
        if not names:
            raise TargetError(f"there are no nodes or routers in AZ {az!r}")
        return names

    # --- process ids and files

    def pid(self, name: str) -> int:
        """Return the process id on the host. Raises NotSupported if the engine's processes are not visible."""
        with _translated():
            first = int(self._running.inspect(self._service(name), "{{.State.Pid}}"))
        if first == 0:
            raise TargetError(f"{name} is not running")
        try:
            # The container's first process only reaps children and forwards signals (`init: true`).
            return psutil.Process(first).children()[0].pid
        except (psutil.Error, IndexError) as error:
            raise NotSupported("the container engine's processes are not visible from this process") from error

    @property
    def data(self) -> Path:
        return self._folder / "data"

    def data_folder(self, node: str) -> Path:
        """Return a node's data directory on the host. Raises NotSupported if the engine's volumes are inaccessible."""
        with _translated():
            folder = self._running.volume_folder(node) / node
        try:
            if folder.is_dir():
                return folder
        except OSError:
            pass
        raise NotSupported("cannot access the container volumes; run this as root on the container engine's host")

    def log_text(self, name: str) -> str:
        if name in self._last_logs:
            return self._last_logs[name]
        with _translated():
            return self._running.log_text(self._service(name))

    def data_directory(self) -> Path:
        return self._folder


@contextmanager
def _translated() -> Iterator[None]:
    try:
        yield
    except (EngineError, CommandError) as error:
        raise TargetError(str(error)) from error
