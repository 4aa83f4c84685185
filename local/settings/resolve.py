"""Resolves the user's cluster.yaml into the settings that processes read: free ports and no `auto`.

The result is pure, because the caller supplies the port check. Invariants: a data directory keeps its ports from one
`up` to the next. Settings that are incompatible with the stored data are rejected before anything starts.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import DEFAULT_COMMANDS, Commands
from local.settings.ports import holder_of
from topology.settings.cluster import ClusterSettings

# Takes a host and a port, and returns whether a process can bind them now.
IsFree = Callable[[str, int], bool]

HTTP_PORT = "http_port"
GRPC_PORT = "port"
NODE_PORTS = (GRPC_PORT, "metrics_port")
ROUTER_PORTS = (HTTP_PORT, "grpc_port", "metrics_port")
CACHE_NODE_PORTS = ("port", "peer_port", "metrics_port")
# A router's default gRPC port is its HTTP port plus this offset.
SDK_PORT_OFFSET = 100


@dataclass(frozen=True, slots=True)
class PortUse:
    """One port of one process. `asked` is the port in the settings file, and `given` the one that was assigned."""

    member: str
    key: str
    asked: int
    given: int

    @property
    def name(self) -> str:
        """The key that identifies this port, such as `n1.port`."""
        return f"{self.member}.{self.key}"


@dataclass(frozen=True, slots=True)
class PreviousRun:
    """The settings and ports that a data directory has stored from its last `up`."""

    settings: ClusterSettings
    ports: Mapping[str, PortUse]


@dataclass(frozen=True, slots=True)
class Resolved:
    settings: ClusterSettings
    ports: dict[str, PortUse]


@dataclass(slots=True)
class _PortChooser:
    """Chooses free ports, and never the same one twice."""

    is_free: IsFree
    spare_ports: Sequence[int]
    # A taken port counts as taken on all hosts, because different names can resolve to the same address.
    taken: set[int]

    def choose(self, host: str) -> int:
        for port in self.spare_ports:
            if port not in self.taken and self.is_free(host, port):
                self.taken.add(port)
                return port
        raise CommandError(
            f"no free port on {host} between {min(self.spare_ports)} and {max(self.spare_ports)}",
            hint="stop the processes that use these ports",
        )


def _leaders_of(folder: ClusterSettings) -> Literal["spread", "one_az"]:
    """Return the leader placement of an existing data directory, given its stored settings."""
    # A stored `auto` comes from a version that predates this setting, and so always spread its leaders.
    return "one_az" if folder.partitions.leaders == "one_az" else "spread"


def _choose_leaders(wanted: ClusterSettings, cores: int) -> Literal["spread", "one_az"]:
    """Choose the leader placement for a new data directory.

    With fewer cores than nodes, spreading the leaders adds messages without adding parallelism.
    """
    if wanted.partitions.leaders != "auto":
        return wanted.partitions.leaders
    is_one_machine = len({node.host for node in wanted.nodes}) == 1
    return "one_az" if is_one_machine and cores < len(wanted.nodes) else "spread"


def _with_stored_router_azs(wanted: ClusterSettings, previous: ClusterSettings) -> ClusterSettings:
    """A router whose `az` is omitted stays where it was."""
    stored = previous.routing_zones
    routers = tuple(
        router if "az" in router.model_fields_set else router.model_copy(update={"az": stored.get(router.id, "")})
        for router in wanted.routers
    )
    return wanted.model_copy(update={"routers": routers})


def differences(previous: ClusterSettings, wanted: ClusterSettings) -> list[str]:
    """Return one line for each setting in `wanted` that is incompatible with data written under `previous`."""
    found = []
    if previous.account_id != wanted.account_id:
        found.append(f"account_id: was {previous.account_id}, now {wanted.account_id}")
    if previous.partitions.count != wanted.partitions.count:
        found.append(f"partitions.count: was {previous.partitions.count}, now {wanted.partitions.count}")
    leaders = _leaders_of(previous)
    if wanted.partitions.leaders not in ("auto", leaders):
        found.append(f"partitions.leaders: was {leaders}, now {wanted.partitions.leaders}")
    before = {node.id: node for node in previous.nodes}
    after = {node.id: node for node in wanted.nodes}
    found += [f"node {name}: is missing" for name in before if name not in after]
    found += [f"node {name}: is new" for name in after if name not in before]
    for name in before.keys() & after.keys():
        for key in ("az", "host"):
            was, now = getattr(before[name], key), getattr(after[name], key)
            if was != now:
                found.append(f"node {name}: {key} was {was}, now {now}")
    return sorted(found)


def resolve(
    wanted: ClusterSettings,
    *,
    folder: Path,
    previous: PreviousRun | None,
    http_port: int | None,
    running: frozenset[str],
    is_free: IsFree,
    spare_ports: Sequence[int],
    cores: int,
    commands: Commands = DEFAULT_COMMANDS,
    keeps_ports: bool = False,
) -> Resolved:
    """Return the settings and ports with which to run `wanted` in `folder`, which is an absolute path.

    The first router gets `http_port`, and the other routers get the ports after it. Members in `running` keep their
    ports. A busy port is replaced by the first free one of `spare_ports`. With `keeps_ports`, a replacement from an
    earlier run stays even if the configured port is free again, because other regions rely on the replacement.

    `cores` is the number of CPU cores available on this machine. `commands` are the command lines to suggest in hints.
    Raises CommandError if the settings are incompatible with the data, or a port that cannot be replaced is in use.
    """
    if previous is not None:
        _check_compatible(previous.settings, wanted, folder)
        wanted = _with_stored_router_azs(wanted, previous.settings)
    asked = list(_requested_ports(wanted))
    remembered = {use.given for use in previous.ports.values()} if previous is not None else set()
    chooser = _PortChooser(is_free, spare_ports, {use.asked for use, _ in asked} | link_ports(wanted) | remembered)
    ports: dict[str, PortUse] = {}
    hosts = _hosts(wanted)
    # Keyed by the advertised host, because members in containers all listen on 0.0.0.0.
    given_before: set[tuple[str, int]] = set()
    is_second_cluster = _is_second_cluster(wanted, previous, http_port)
    # While any process is running, clients may be using the cluster's current ports.
    keeps = keeps_ports or is_second_cluster or bool(running)
    router_number = {router.id: number for number, router in enumerate(wanted.routers)}
    cache_nodes = {node.id for node in wanted.dax.nodes}
    for use, host in asked:
        known = previous.ports.get(use.name) if previous is not None else None
        if use.member in running and known is not None:
            given = _running_port(use, known, http_port, router_number, commands)
        elif use.key == HTTP_PORT:
            given = _http_port(use, known, http_port, router_number[use.member])
            _require_free(use, host, given, is_free, commands)
        elif use.member in cache_nodes and running and known is not None:
            given = known.given
            _require_free_for_cache(use, host, given, is_free, commands)
        elif use.member not in cache_nodes and use.key == GRPC_PORT and known is not None:
            given = _known_grpc_port(use, known, folder)
            _require_free(use, host, given, is_free, commands)
        else:
            # Replace the port if it is busy. That is safe for a node's gRPC port only before it has been stored.
            is_new = known is None if use.member in cache_nodes else previous is None
            candidates = () if is_second_cluster and is_new else _candidates(use, known, keeps=keeps)
            free = (
                port for port in candidates if (hosts[use.member], port) not in given_before and is_free(host, port)
            )
            given = next(free, 0) or chooser.choose(host)
        chooser.taken.add(given)
        given_before.add((hosts[use.member], given))
        ports[use.name] = PortUse(use.member, use.key, use.asked, given)
    _check_unique(wanted, ports)
    _check_links(wanted, previous, ports, running, is_free)
    leaders = _leaders_of(previous.settings) if previous is not None else _choose_leaders(wanted, cores)
    partitions = wanted.partitions.model_copy(update={"leaders": leaders})
    given_ports = {name: use.given for name, use in ports.items()}
    settings = with_ports(wanted, given_ports)
    return Resolved(settings.model_copy(update={"partitions": partitions}), ports)


def _is_second_cluster(wanted: ClusterSettings, previous: PreviousRun | None, http_port: int | None) -> bool:
    """Whether the first router's HTTP port differs from the one in the settings file.

    That suggests that this is a second cluster, and that another cluster already uses the ports in the file.
    """
    first = wanted.routers[0]
    if previous is None:
        return http_port is not None and http_port != first.http_port
    known = previous.ports.get(f"{first.id}.{HTTP_PORT}")
    return known is not None and known.given != known.asked


def _candidates(use: PortUse, known: PortUse | None, *, keeps: bool) -> tuple[int, ...]:
    """Return the ports to try before choosing a new one. `known` is the port's assignment in the previous run.

    With `keeps`, the previously assigned port is kept. Otherwise the requested port is tried first.
    """
    if known is None or known.asked != use.asked:
        return (use.asked,)
    return (known.given,) if keeps else (use.asked, known.given)


def _requested_ports(settings: ClusterSettings) -> Iterator[tuple[PortUse, str]]:
    """Yield each configured port with its host. HTTP ports come first, before any busy port gets a replacement."""
    for router in settings.routers:
        yield PortUse(router.id, HTTP_PORT, router.http_port, 0), router.bind_host
    for node in settings.nodes:
        yield PortUse(node.id, GRPC_PORT, node.port, 0), node.bind_host
        yield PortUse(node.id, "metrics_port", node.metrics_port, 0), node.bind_host
    for router in settings.routers:
        yield PortUse(router.id, "metrics_port", router.metrics_port, 0), router.bind_host
    for router in settings.routers:
        grpc_port = router.grpc_port or min(router.http_port + SDK_PORT_OFFSET, 65535)
        yield PortUse(router.id, "grpc_port", grpc_port, 0), router.bind_host
    for cache_node in settings.dax.nodes:
        for key in CACHE_NODE_PORTS:
            yield PortUse(cache_node.id, key, getattr(cache_node, key), 0), cache_node.bind_host


def _check_compatible(previous: ClusterSettings, wanted: ClusterSettings, folder: Path) -> None:
    found = differences(previous, wanted)
    if found:
        raise CommandError(
            f"the settings are incompatible with the data in {folder}:\n" + "\n".join(f"  {line}" for line in found),
            hint="undo these changes, or start a new cluster in another directory with --data DIR",
            exit_code=EXIT_USAGE,
        )


def _running_port(
    use: PortUse, known: PortUse, http_port: int | None, router_number: Mapping[str, int], commands: Commands
) -> int:
    if use.key == HTTP_PORT and http_port is not None and known.given != http_port + router_number[use.member]:
        raise CommandError(
            f"router {use.member} is already listening on port {known.given}",
            hint=f"stop the cluster with `{commands.down}` before you change its port",
            exit_code=EXIT_USAGE,
        )
    return known.given


def _http_port(use: PortUse, known: PortUse | None, http_port: int | None, number: int) -> int:
    if http_port is not None:
        port = http_port + number
        if port > 65535:
            raise CommandError(
                f"--http-port {http_port} leaves no port for router {use.member}",
                hint="choose a lower port",
                exit_code=EXIT_USAGE,
            )
        return port
    return known.given if known is not None and known.asked == use.asked else use.asked


def _known_grpc_port(use: PortUse, known: PortUse, folder: Path) -> int:
    # A node's gRPC port cannot change, because the replicated catalog holds the nodes' addresses.
    if use.asked not in (known.asked, known.given):
        raise CommandError(
            f"node {use.member}: port was {known.given} when {folder} was created, but is now {use.asked}",
            hint=f"set it back to {known.asked}, or start a new cluster in another directory with --data DIR",
            exit_code=EXIT_USAGE,
        )
    return known.given


def _require_free(use: PortUse, host: str, port: int, is_free: IsFree, commands: Commands) -> None:
    if is_free(host, port):
        return
    if use.key == HTTP_PORT:
        raise CommandError(
            f"port {port} for router {use.member} is in use by {holder_of(port)}",
            hint=f"stop that process, or choose another port: {commands.up} --http-port {min(port + 1000, 65000)}",
        )
    raise CommandError(
        f"port {port} of node {use.member} is in use by {holder_of(port)}",
        hint="stop that process; the port cannot change, because other nodes and routers use it to reach this node",
    )


def _require_free_for_cache(use: PortUse, host: str, port: int, is_free: IsFree, commands: Commands) -> None:
    """Raise CommandError if a cache node's port is busy. Running processes know this port, so no other will do."""
    if not is_free(host, port):
        raise CommandError(
            f"port {port} of cache node {use.member} is in use by {holder_of(port)}",
            hint=f"stop that process, or run `{commands.down}` so that the next start can choose another port",
        )


def _hosts(settings: ClusterSettings) -> dict[str, str]:
    hosts: dict[str, str] = {node.id: node.host for node in settings.nodes}
    hosts |= {node.id: node.host for node in settings.dax.nodes}
    return hosts | {router.id: router.http_host for router in settings.routers}


def _check_unique(wanted: ClusterSettings, ports: Mapping[str, PortUse]) -> None:
    """Raise CommandError if two ports on one host have the same number.

    This can happen because the ports have three sources: the previous run, the settings and automatic choice.
    """
    hosts = _hosts(wanted)
    seen: dict[tuple[str, int], str] = {}
    for name, use in ports.items():
        first = seen.setdefault((hosts[use.member], use.given), name)
        if first != name:
            raise CommandError(
                f"{name} and {first} would both use port {use.given}",
                hint="choose another --http-port, or change the port in the settings",
                exit_code=EXIT_USAGE,
            )


def link_ports(settings: ClusterSettings) -> set[int]:
    return {port for link in settings.private_links for port in (link.http_port, link.grpc_port) if port}


def _check_links(
    wanted: ClusterSettings,
    previous: PreviousRun | None,
    ports: Mapping[str, PortUse],
    running: frozenset[str],
    is_free: IsFree,
) -> None:
    """Raise CommandError if a private link's port is busy. It is never replaced, as another network depends on it."""
    hosts = _hosts(wanted)
    given = {(hosts[use.member], use.given): name for name, use in ports.items()}
    for router in wanted.routers:
        # A running router holds the ports of the links that it started with.
        held = link_ports(previous.settings) if previous is not None and router.id in running else set()
        for link in wanted.links_of(router.id):
            for port in {link.http_port, link.grpc_port} - {0} - held:
                other = given.get((link.host, port))
                if other or not is_free(link.host, port):
                    raise CommandError(
                        f"port {port} of private link {link.name} is in use by {other or holder_of(port)}",
                        hint="free the port, or change it in the settings file",
                    )


def with_ports(settings: ClusterSettings, ports: Mapping[str, int]) -> ClusterSettings:
    """Return `settings` with the given ports, which are keyed like `n1.port`. Other ports are unchanged."""

    def named(member: str, keys: Sequence[str]) -> dict[str, int]:
        return {key: ports[f"{member}.{key}"] for key in keys if f"{member}.{key}" in ports}

    nodes = tuple(one.model_copy(update=named(one.id, NODE_PORTS)) for one in settings.nodes)
    routers = tuple(one.model_copy(update=named(one.id, ROUTER_PORTS)) for one in settings.routers)
    cache_nodes = tuple(one.model_copy(update=named(one.id, CACHE_NODE_PORTS)) for one in settings.dax.nodes)
    dax = settings.dax.model_copy(update={"nodes": cache_nodes})
    return settings.model_copy(update={"nodes": nodes, "routers": routers, "dax": dax})
