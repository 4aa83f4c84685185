"""Turns the command line and cluster.yaml into the settings of a node's parts.

Invalid arguments or settings end the process with status 2, before the store is opened.
"""

import argparse
import asyncio
import contextlib
import dataclasses
import os
from dataclasses import dataclass
from pathlib import Path

from node.base.interfaces import HostSettings
from node.base.memory_budget import MemoryPlan, plan
from node.membership.enrollment import DEFAULT_METRICS_PORT, DEFAULT_PORT, Enrollment, enroll, fetched_settings
from node.membership.joining import JoinFailed
from replication.group import ReplicationSettings
from replication.transport.grpc import QUEUED_BYTES_MAX
from runtime import logs
from runtime.fault_token import MissingFaultToken, read_token
from runtime.files import read_limited
from runtime.system.machine import boot_id
from runtime.system.memory import process_memory_bytes
from topology.base.addresses import join_address, split_address
from topology.base.arguments import address_argument
from topology.placement.nodes import NAME
from topology.settings.account import qualified
from topology.settings.certificates import certificates_of, remembered_directory
from topology.settings.cluster import MIB, ClusterSettings, NodeSettings
from topology.settings.loader import SettingsError, load_settings
from wire.tls import Certificates
from wire.tls_roles import NODE

log = logs.get_logger()

EXIT_UNSAFE = 1
EXIT_USAGE = 2
DAMAGE_OPTION = "--damage"
_CLUSTER_ID = "cluster-id"
# Replaces the boot id of the machine, to rehearse a power cut.
BOOT_ID_VARIABLE = "TRIZONE_BOOT_ID"


@dataclass(frozen=True, slots=True)
class StartOptions:
    """The command line of a node, and the files that it refers to."""

    settings: ClusterSettings
    node: NodeSettings
    cluster_id: str
    folder: Path
    # Empty if fault injection is disabled.
    fault_token: str
    # The node has lost its data. It starts with an empty directory and is rebuilt from its peers.
    rebuild: bool = False
    # A description of the damage, if the store was found damaged during this start.
    damage: str = ""
    boot_id: str = ""
    # Whether the node leaves the cluster when it is stopped.
    leaves: bool = False
    # None for a founding node.
    enrollment: Enrollment | None = None
    # None if the cluster does not use TLS.
    certificates: Certificates | None = None
    # The file next to --config that holds the cluster's id.
    id_file: Path | None = None


def _name(text: str) -> str:
    if not NAME.fullmatch(text):
        raise argparse.ArgumentTypeError(f"{text!r} must be 1 to 32 characters of a-z, 0-9 and -")
    return text


def _host(text: str) -> str:
    try:
        split_address(join_address(text, 1))
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r} is not a host name or an address") from error
    return text


def _port(text: str) -> int:
    if not (text.isdecimal() and 0 < int(text) < 1 << 16):
        raise argparse.ArgumentTypeError(f"{text!r} is not a port from 1 to 65535")
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m node", description="Run a Trizone storage node.")
    parser.add_argument("--config", type=Path, help="path of the resolved cluster.yaml")
    parser.add_argument("--id", help="id of this node in cluster.yaml, or of a new node (default: the next number)")
    parser.add_argument(
        "--rebuild", action="store_true", help="rebuild lost data from the peers (needs an empty data directory)"
    )
    joining = parser.add_argument_group("options of a node that is not in cluster.yaml, remembered in its directory")
    joining.add_argument("--data", type=Path, metavar="DIR", help="data directory of this node")
    joining.add_argument(
        "--join",
        type=address_argument,
        action="append",
        default=[],
        metavar="HOST:PORT",
        help="any running node (repeatable)",
    )
    joining.add_argument("--az", type=_name, help="availability zone of this node")
    joining.add_argument("--host", type=_host, help="host that others connect to (default: this machine's address)")
    joining.add_argument("--listen-host", type=_host, help="address to listen on (default: the same as --host)")
    joining.add_argument("--port", type=_port, help=f"gRPC port (default: {DEFAULT_PORT})")
    joining.add_argument("--metrics-port", type=_port, help=f"port for metrics (default: {DEFAULT_METRICS_PORT})")
    joining.add_argument(
        "--certificates",
        metavar="DIR",
        help="certificates directory, if the cluster uses TLS (default: that of --config); '' turns TLS off",
    )
    parser.add_argument(
        "--leave-on-stop", action="store_true", help="on SIGTERM, move all replicas away and leave the cluster"
    )
    # Internal: passed by a node that restarts itself (node.process.startup).
    parser.add_argument(DAMAGE_OPTION, default="", help=argparse.SUPPRESS)
    return parser


def read_options(arguments: list[str]) -> StartOptions:
    """Parse the command line, load the settings and, if asked, join a cluster. Exits with status 2 on a failure."""
    parser = _parser()
    options = parser.parse_args(arguments)
    if options.data is None:
        ports = options.port, options.metrics_port
        if any((options.join, options.az, options.host, options.listen_host, *ports, options.certificates)):
            parser.error("a node that is not in cluster.yaml needs --data DIR")
        if options.config is None or options.id is None:
            parser.error("specify either --config and --id, or --data")
    elif options.id is not None and not NAME.fullmatch(options.id):
        parser.error(f"argument --id: {options.id!r} must be 1 to 32 characters of a-z, 0-9 and -")
    try:
        start = _start_options(options)
        if (certificates := certificates_of(start.settings, NODE, start.node.id)) is not None:
            certificates.check(start.node.host)
    except (OSError, SettingsError, MissingFaultToken, JoinFailed) as error:
        parser.exit(EXIT_USAGE, f"{error}\n")
    except KeyError as error:
        parser.exit(EXIT_USAGE, f"{options.config}: {error.args[0]}\n")
    start = dataclasses.replace(start, boot_id=os.environ.get(BOOT_ID_VARIABLE) or boot_id())
    start = dataclasses.replace(start, id_file=options.config and options.config.parent / _CLUSTER_ID)
    return dataclasses.replace(
        start, rebuild=options.rebuild, damage=options.damage, leaves=options.leave_on_stop, certificates=certificates
    )


def _start_options(options: argparse.Namespace) -> StartOptions:
    settings, cluster_id, fault_token = None, "", ""
    if options.config is not None:
        settings = load_settings(read_limited(options.config), str(options.config))
        founder = settings.node(options.id) if options.data is None else None
        cluster_id = qualified((options.config.parent / _CLUSTER_ID).read_text().strip(), settings.account_id)
        fault_token = read_token(options.config.parent) if settings.fault_injection.enabled else ""
        if founder is not None:
            return StartOptions(settings, founder, cluster_id, options.config.parent / founder.data_folder, fault_token)
    certificates_path = _certificates_path(options, settings)
    enrollment = asyncio.run(enroll(options, cluster_id, certificates_path))
    home, record = enrollment.home, enrollment.record
    if settings is None:
        settings = fetched_settings(home)
        # The token is never sent over the network. Without it, this node accepts no faults.
        with contextlib.suppress(MissingFaultToken):
            fault_token = read_token(home.path) if settings.fault_injection.enabled else ""
    if certificates_path or options.certificates == "":
        security = settings.security.model_copy(update={"certificates": certificates_path})
        settings = settings.model_copy(update={"security": security})
    node = NodeSettings(**{name: getattr(record, name) for name in NodeSettings.model_fields if name != "data"})
    return StartOptions(settings, node, record.cluster_id, home.store, fault_token, enrollment=enrollment)


def _certificates_path(options: argparse.Namespace, settings: ClusterSettings | None) -> str:
    """The certificates directory of a node that is not in cluster.yaml; empty without TLS."""
    if options.certificates:
        return str(Path(options.certificates).absolute())
    if settings is not None and settings.security.certificates:
        if options.certificates == "":
            raise JoinFailed(f"--certificates cannot be empty, because {options.config} sets security.certificates")
        return settings.security.certificates
    return remembered_directory(options.data) if settings is None and options.certificates is None else ""


def memory_plan(start: StartOptions) -> MemoryPlan:
    settings = start.settings
    processes = settings.processes_on(start.node.host) + (start.enrollment is not None)
    memory_bytes = settings.limits.node_memory_bytes or process_memory_bytes(processes)
    # All groups may be catching up one follower at once, so their append windows must fit in one link's queue.
    window_bytes = max(MIB // 4, min(8 * MIB, QUEUED_BYTES_MAX // (2 * (settings.partitions.count + 1))))
    planned = plan(memory_bytes, settings, window_bytes)
    log.info("memory_planned", memory_bytes=memory_bytes, **dataclasses.asdict(planned))
    return planned


def host_settings(start: StartOptions, memory: MemoryPlan, partitions: dict[int, tuple[str, ...]]) -> HostSettings:
    """The settings of node.hosting.host. `partitions` holds the initial replicas of each partition."""
    settings = start.settings
    return HostSettings(
        node_id=start.node.id,
        az=start.node.az,
        address=start.node.address,
        cluster_id=start.cluster_id,
        founders={node.id: node.address for node in settings.nodes},
        partitions=partitions,
        replication=_replication_settings(settings, memory),
        proposals_in_flight_max=settings.limits.proposals_in_flight_max,
        durable=settings.durability == "sync",
        replica_delay_ms=settings.replication.replica_delay_ms,
        index_wait_ms=settings.timeouts.index_wait_ms,
        streams=settings.streams,
        membership=settings.membership,
        capacity=settings.capacity,
        splits=settings.splits,
        vectors=settings.vectors,
        partitions_max=settings.partitions.count_limit,
        leaders_az=settings.leaders_az,
        requests_bytes=memory.requests_bytes,
        pages_max=memory.pages_max,
        vector_cache_bytes=memory.vector_cache_bytes,
        logs_bytes=memory.logs_bytes,
        windows_bytes=min(memory.windows_bytes, QUEUED_BYTES_MAX // 2),
    )


def _replication_settings(settings: ClusterSettings, memory: MemoryPlan) -> ReplicationSettings:
    replication = settings.replication
    return ReplicationSettings(
        election_timeout_min_s=replication.election_timeout_min_ms / 1000,
        election_timeout_max_s=replication.election_timeout_max_ms / 1000,
        heartbeat_s=replication.heartbeat_ms / 1000,
        append_bytes_max=replication.append_bytes_max,
        append_window_entries=replication.append_window_entries,
        append_window_bytes=memory.append_window_bytes,
        log_entries_kept=replication.log_entries_kept,
        log_bytes_kept=memory.log_bytes_kept,
        snapshot_chunk_bytes=replication.snapshot_chunk_bytes,
        learner_bytes_per_s=settings.membership.copy_bytes_per_s,
        repair_bytes_per_s=max(settings.membership.rebuild_bytes_per_s, settings.membership.copy_bytes_per_s),
        read_lease=replication.read_lease is True,
        short_lease=replication.read_lease == "auto" and settings.has_one_clock,
        shares_cores=settings.partitions.shares_cores,
    )
