"""The peers that have three nodes: etcd, and Trizone itself.

Invariants: etcd syncs before it acknowledges a write, which is its default, and uses the same disk as Trizone. Requests
go to its leader, so that it need not forward them.
"""

from contextlib import ExitStack
from pathlib import Path

from benchmarks.harness.cluster import HOST, Target, free_ports, temporary_cluster
from benchmarks.load.h2load import GrpcGenerator
from benchmarks.peers.install import Cache, etcd_version
from benchmarks.peers.peer import DynamoDbPeer, EtcdPeer, Processes
from benchmarks.peers.results import WITH_TRANSACTIONS
from local.base.errors import CommandError
from local.base.signals import StopRequests
from local.supervision.supervisor import Echo

NODES = 3


class Etcd(EtcdPeer):
    """An etcd cluster of three nodes."""

    name = "etcd"
    title = "etcd, three nodes"
    durability = "three copies, synced"
    operations = WITH_TRANSACTIONS
    flags: tuple[str, ...] = ()

    def __init__(self, stops: StopRequests, echo: Echo) -> None:
        super().__init__(stops, echo)
        self._processes = Processes(stops)
        self._ports: list[int] = []

    def install(self, cache: Cache) -> None:
        """Install etcd and its load generator, h2load."""
        self.generator = GrpcGenerator(cache.load_generator("h2load"))
        self._program = cache.etcd()
        self.version = ".".join(map(str, etcd_version(self._program, self.stops)))

    def start(self, folder: Path) -> None:
        ports = free_ports(folder, 2 * NODES)
        self._ports, peer_ports = ports[:NODES], ports[NODES:]
        names = [f"etcd{number}" for number in range(1, NODES + 1)]
        cluster = ",".join(f"{name}=http://{HOST}:{port}" for name, port in zip(names, peer_ports, strict=True))
        for name, port, peer_port in zip(names, self._ports, peer_ports, strict=True):
            command: list[str | Path] = [self._program, "--name", name, "--data-dir", folder / name]
            for kind, url_port in (("client", port), ("peer", peer_port)):
                advertise = "--advertise-client-urls" if kind == "client" else "--initial-advertise-peer-urls"
                command += [
                    f"--listen-{kind}-urls",
                    f"http://{HOST}:{url_port}",
                    advertise,
                    f"http://{HOST}:{url_port}",
                ]
            command += ["--initial-cluster", cluster, "--initial-cluster-state", "new"]
            command += ["--initial-cluster-token", folder.name, "--logger", "zap", "--log-level", "warn"]
            self._processes.start(name, [*command, *self.flags], folder)
        self._processes.wait(self._serves)

    def _serves(self) -> bool:
        try:
            return self._leader_port() is not None
        except CommandError:
            return False

    def _leader_port(self) -> int | None:
        """The leader's port, or None until all nodes agree on a leader."""
        statuses = [self.call(port, "/v3/maintenance/status", {}) for port in self._ports]
        leaders = {status.get("leader", "0") for status in statuses}
        members = [status["header"]["member_id"] for status in statuses]
        if len(leaders) != 1 or leaders == {"0"}:
            return None
        return dict(zip(members, self._ports, strict=True)).get(leaders.pop())

    def target(self) -> Target:
        """The current leader. Raises CommandError if there is none."""
        watched = self._processes.watched()
        port = self._leader_port()
        if port is None:
            raise CommandError("etcd has no leader")
        return Target(HOST, port, watched, {})

    def stop(self) -> None:
        self._processes.stop()


class Trizone(DynamoDbPeer):
    """Three nodes and a router, as `make up` starts them."""

    name = "trizone"
    title = "Trizone, three nodes"
    durability = "three copies, synced"
    operations = WITH_TRANSACTIONS

    def __init__(self, stops: StopRequests, echo: Echo) -> None:
        super().__init__(stops, echo)
        self._running = ExitStack()
        self._target: Target | None = None

    def install(self, cache: Cache) -> None:
        """There is nothing to install."""

    def start(self, folder: Path) -> None:
        cluster = temporary_cluster(folder, "sync", self.stops, lambda _: None)
        self._target = self._running.enter_context(cluster)

    def target(self) -> Target:
        """The router."""
        assert self._target is not None, "started"
        return self._target

    def stop(self) -> None:
        self._target = None
        self._running.close()
