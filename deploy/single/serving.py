"""Starts the container's cluster, opens it to clients, and supervises it until the container is stopped.

Invariant: the routers' public ports are closed until the cluster is ready and its seed is loaded, because many
scripts only wait for the port or for any response. Until then, the routers listen on other ports.
"""

import os
import signal
import socket
from contextlib import AbstractContextManager, ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Final

import yaml

from deploy.single.flags import CONTROL_PORT, Launch
from deploy.single.health import ready_file
from deploy.single.settings import (
    default_control_port,
    like_dynamodb_local,
    opened,
    with_file_values,
    with_origins,
)
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import DATA_VARIABLE, TRIZONE
from local.base.processes import ProcessTable, send, wait_for_all
from local.control.access import control_address
from local.control.listening import control_process, listen, watch
from local.data_dir.folder import ClusterFolder
from local.security.root_key import copy_beside
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from local.settings.ports import PortClaims, free_ports, is_free
from local.settings.region_layout import REGIONS_MAX, ports_of
from local.settings.resolve import Resolved, with_ports
from local.start.one_cluster import in_region
from local.start.options import FREE_PORT
from local.start.plans import plan_for
from local.start.running import Running, running
from local.supervision.supervisor import Echo, Supervisor
from local.temporary.cluster import temporary_cluster
from runtime.files import write_atomically
from runtime.listening import has_ipv6
from runtime.root_key import COPY_VARIABLE
from runtime.root_key import VARIABLE as ROOT_KEY_VARIABLE
from topology.settings.cluster import ClusterSettings, RouterSettings

ROUTER_STOP_TIMEOUT_S: Final = 5.0
# Testcontainers for Rust and others wait for DynamoDB Local's first log line.
READY_LINE: Final = 'ready (for tools that wait for "Initializing DynamoDB Local with the following configuration:")'


def serve(launch: Launch, link: Path, say: Echo) -> None:
    """Run until a stop signal. `link` is made to point to the data directory. Raises CommandError and OSError."""
    if link.exists() and not link.is_symlink():
        hint = f"leave {DATA_VARIABLE} as the image sets it, and choose a directory with -dbPath"
        raise CommandError(f"{DATA_VARIABLE} must not name an existing path: {link}", hint=hint, exit_code=EXIT_USAGE)
    link.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    ready = Path(ready_file(str(link)))
    ready.unlink(missing_ok=True)
    settings = like_dynamodb_local(read_settings(launch.options.config or SHIPPED_CONFIG), shared_db=launch.shared_db)
    settings = with_origins(settings, launch.allowed_origins)
    first = settings.routers[0]
    first = first.model_copy(update={"http_port": launch.options.http_port or first.http_port})
    with ExitStack() as stack:
        with PortClaims() as public:
            # Nothing listens on these ports yet, so the cluster could otherwise choose them for itself.
            router_count = len(settings.routers) * len((launch.options.regions or "").split(","))
            for port in filter(None, (launch.control_port, *range(first.http_port, first.http_port + router_count))):
                public.claim(port)
            cluster = stack.enter_context(_start(launch, settings, link.with_name(f"{link.name}.yaml"), say))
        link.unlink(missing_ok=True)
        link.symlink_to(cluster.folder.path)
        # Open the control port first, so that it is ready for clients that wait only for the routers' ports.
        control = None if launch.db_path else stack.enter_context(_control_port(cluster.folder, launch, first))
        say("moving the routers to their public ports")
        clusters = _open(cluster, first, say)
        if control is not None:
            stack.enter_context(control_process(cluster.folder, control))
            say(f"the control API for tests is on port {control_address(cluster.folder).rpartition(':')[2]}")
        routers = [(one.scheme, router) for one in clusters.values() for router in one.routers]
        write_atomically(ready, "".join(f"{scheme} {one.http_host} {one.http_port}\n" for scheme, one in routers))
        _describe(clusters, launch, say)
        try:
            if not watch(cluster):
                raise CommandError("all processes of the cluster have exited", hint="restart the container")
        finally:
            ready.unlink(missing_ok=True)
        say("stopping")


def _control_port(folder: ClusterFolder, launch: Launch, first: RouterSettings) -> socket.socket:
    host = first.listen_host or ("::" if has_ipv6() else "0.0.0.0")
    count = sum(len(one.settings().routers) for one in folder.regions().values() or [folder])
    return listen(folder, launch.control_port or default_control_port(first, count, is_free(host, CONTROL_PORT)), host)


def _start(launch: Launch, settings: ClusterSettings, config: Path, say: Echo) -> AbstractContextManager[Running]:
    """Write the settings to `config`, and return a context manager that runs the cluster on private ports."""
    options = replace(with_file_values(launch.options, settings), config=config, http_port=FREE_PORT)
    if options.dax or settings.dax.nodes:
        # Write the HTTP port to the file, because overriding it would make the cache nodes' ports random too.
        router, router_count = settings.routers[0], REGIONS_MAX * len(settings.routers)
        with PortClaims() as claims:
            port = free_ports(config, router.bind_host, router_count, ports_of([settings]), claims.claim)
        settings, options = with_ports(settings, {f"{router.id}.http_port": port}), replace(options, http_port=port)
    write_atomically(config, yaml.safe_dump(settings.model_dump(mode="json"), sort_keys=False), mode=0o600)
    if launch.db_path is None:
        options = replace(options, partitions=options.partitions or 1, durability=options.durability or "os")
        return temporary_cluster(options, say)
    home = _home_in(launch.db_path, say)
    root = ClusterFolder(home / "data")
    if not os.environ.get(ROOT_KEY_VARIABLE):
        # The user's home directory is lost with the container.
        os.environ.update({ROOT_KEY_VARIABLE: str(home / "root.key"), COPY_VARIABLE: str(copy_beside(root))})
    existing = root.first_cluster()
    count = existing.founding_settings().partitions.count if existing.exists else 1
    options = replace(options, partitions=options.partitions or count)
    return running(root, plan_for(root, options), options, say)


def _home_in(db_path: Path, say: Echo) -> Path:
    """Return Trizone's directory inside -dbPath. Nothing else in -dbPath is read or changed."""
    db_path = db_path.resolve()
    if not db_path.is_dir():
        # Do not create the directory, because a typo would then put the data outside the volume.
        raise CommandError(f"-dbPath: {db_path} is not a directory", hint="mount a volume there", exit_code=EXIT_USAGE)
    home = db_path / "trizone"
    used = home if home.exists() else db_path
    if not os.access(used, os.W_OK | os.X_OK):
        raise CommandError(
            f"cannot keep the data in {used}: user {os.geteuid()} cannot write to it",
            hint="make it writable for that user, choose another directory with -dbPath, or use -inMemory",
        )
    if files := sorted(path.name for path in db_path.glob("*.db")):
        say(f"DynamoDB Local's files in {db_path} are not read or changed: {', '.join(files)}")
    home.mkdir(mode=0o700, exist_ok=True)
    return home


def _open(cluster: Running, first: RouterSettings, say: Echo) -> dict[str, ClusterSettings]:
    """Restart the routers on their public ports. Returns the new settings by region."""
    folders = {name: cluster.folder.region(name) for name in cluster.clusters}
    for name, supervisor in cluster.clusters.items():
        # Avoid Supervisor.stop_all, which would swallow a stop signal that arrives in the meantime.
        routers = ProcessTable(folders[name].run_path).live(supervisor.router_names)
        wait_for_all([router for router in routers if send(router, signal.SIGTERM)], ROUTER_STOP_TIMEOUT_S)
        supervisor.kill_some(supervisor.router_names)
    closed = {name: folder.founding_settings() for name, folder in folders.items()}
    clusters = opened(closed, first, "::" if has_ipv6() else "0.0.0.0", is_free)
    for name, settings in clusters.items():
        previous = folders[name].previous()
        assert previous is not None, "the cluster is running"
        own_faults = folders[name].own_settings().fault_injection
        folders[name].remember(Resolved(settings, dict(previous.ports)), own_faults=own_faults)
    for name, settings in clusters.items():
        say_in_region = in_region(name, say)
        supervisor = Supervisor(
            folders[name], settings, cluster.stops, say_in_region, die_with_parent=True, forks=cluster.forks
        )
        supervisor.start_some(supervisor.router_names)
    return clusters


def _describe(clusters: dict[str, ClusterSettings], launch: Launch, say: Echo) -> None:
    for name, settings in clusters.items():
        router = settings.routers[0]
        ports = f"port {router.http_port} (console: {router.metrics_port}, SDK: {router.grpc_port})"
        say(f"{name or 'the cluster'} serves {settings.scheme.upper()} on {ports}")
    settings = next(iter(clusters.values()))
    if settings.security.access_file:
        say(f"run `{TRIZONE} env` in the container for the credentials")
    if settings.shared_region:
        say(f"all regions see the same tables, which are in {settings.shared_region}")
    if launch.db_path is None:
        say("the data is deleted when the container stops; -dbPath keeps it")
    else:
        say(f"the data is kept in {launch.db_path.resolve() / 'trizone'}")
    say(READY_LINE)
    # Other tools wait for one of the lines that follow it in DynamoDB Local's log, usually the last.
    configuration = {
        "Port": settings.routers[0].http_port,
        "InMemory": "false" if launch.db_path else "true",
        "DbPath": launch.db_path or "null",
        "SharedDb": "true" if settings.shared_region else "false",
        "shouldDelayTransientStatuses": "false",
        "CorsParams": ",".join(("*.localhost", "localhost", *settings.security.origins)),
    }
    for name, value in configuration.items():
        say(f"{name}:\t{value}")
