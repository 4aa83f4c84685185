"""Turns the command line and cluster.yaml into the settings of a node's parts.

Called once, when the node starts. Invalid arguments or settings exit with status 2 before the store is opened.
"""

from __future__ import annotations

import argparse
import dataclasses
from dataclasses import dataclass
from pathlib import Path

from node.memory import MemoryPlan, plan
from node.ports import HostSettings
from replication.group import ReplicationSettings
from replication.transport.grpc import QUEUED_BYTES_MAX
from runtime import logs
from runtime.fault_token import NoToken, read_token
from runtime.memory import process_memory_bytes
from topology.settings import MIB, ClusterSettings, NodeSettings, SettingsError, load_settings

log = logs.get_logger()

EXIT_UNSAFE = 1
EXIT_USAGE = 2
DAMAGE_OPTION = "--damage"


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


def read_options(arguments: list[str]) -> StartOptions:
    """Parse the command line and load the settings. Exits with a message and status 2 if they are invalid."""
    parser = argparse.ArgumentParser(prog="python -m node", description="Run a Trizone storage node.")
    parser.add_argument("--config", required=True, type=Path, help="path of the resolved cluster.yaml")
    parser.add_argument("--id", required=True, help="id of this node in cluster.yaml")
    parser.add_argument(
        "--rebuild", action="store_true", help="rebuild lost data from the peers (needs an empty data directory)"
    )
    # Internal: passed by a node that restarts itself (node.startup).
    parser.add_argument(DAMAGE_OPTION, default="", help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    try:
        settings = load_settings(options.config.read_bytes(), str(options.config))
        node = settings.node(options.id)
        cluster_id = (options.config.parent / "cluster-id").read_text().strip()
        fault_token = read_token(options.config.parent) if settings.fault_injection.enabled else ""
    except (OSError, SettingsError, NoToken) as error:
        parser.exit(EXIT_USAGE, f"{error}\n")
    except KeyError as error:
        parser.exit(EXIT_USAGE, f"{options.config}: {error.args[0]}\n")
    folder = options.config.parent / node.data_folder
    return StartOptions(settings, node, cluster_id, folder, fault_token, options.rebuild, options.damage)


def memory_plan(start: StartOptions) -> MemoryPlan:
    """Divide the memory available to this process among its parts."""
    settings = start.settings
    memory_bytes = settings.limits.node_memory_bytes or process_memory_bytes(settings.processes_on(start.node.host))
    # All groups may be catching up the same follower at once, so their windows must fit into one link's queue.
    window_bytes = max(MIB // 4, min(8 * MIB, QUEUED_BYTES_MAX // (2 * (settings.partitions.count + 1))))
    planned = plan(memory_bytes, settings, window_bytes)
    log.info("memory_planned", memory_bytes=memory_bytes, **dataclasses.asdict(planned))
    return planned


def host_settings(start: StartOptions, memory: MemoryPlan, partitions: dict[int, tuple[str, ...]]) -> HostSettings:
    """The settings of node.host. `partitions` holds the initial replicas of each partition."""
    settings = start.settings
    return HostSettings(
        node_id=start.node.id,
        az=start.node.az,
        partitions=partitions,
        replication=_replication_settings(settings, memory),
        proposals_in_flight_max=settings.limits.proposals_in_flight_max,
        durable=settings.durability == "sync",
        replica_delay_ms=settings.replication.replica_delay_ms,
        index_wait_ms=settings.timeouts.index_wait_ms,
        streams=settings.streams,
        requests_bytes=memory.requests_bytes,
        pages_max=memory.pages_max,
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
        read_lease=replication.read_lease is True,
        short_lease=replication.read_lease == "auto" and settings.has_one_clock,
        shares_cores=settings.partitions.shares_cores,
    )
