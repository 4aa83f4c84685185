"""Checks the constraints between the values of cluster.yaml, after each value has been validated on its own.

A rule never raises. It yields the path of the key to change and a reason that the user can act on.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from topology.base.request_ids import OPERATIONS_PER_REQUEST_MEMORY_MIN, REQUEST_MEMORY_MS
from topology.settings.archive import S3_SCHEME
from topology.settings.yaml_lines import Path, render_path

if TYPE_CHECKING:
    from topology.settings.cluster import ClusterSettings

# A follower must miss this many heartbeats in a row before it campaigns, because one late message is normal.
HEARTBEATS_PER_ELECTION_TIMEOUT_MIN = 3
REPLICAS = 3
# The interpreter and libraries alone use half of this.
PROCESS_MEMORY_BYTES_MIN = 160 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class SettingsViolation:
    path: Path
    reason: str


def check(settings: ClusterSettings) -> list[SettingsViolation]:
    rules = (
        _unique_ids,
        _unique_ports,
        _data_folders,
        _zones,
        _replication,
        _timeouts,
        _memory,
        _unique_names,
        _s3,
        _credentials,
        _regions,
        _private_links,
    )
    return [violation for rule in rules for violation in rule(settings)]


def _unique_ids(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    seen: dict[str, str] = {}
    members: list[tuple[Path, str]] = [(("nodes", number), node.id) for number, node in enumerate(settings.nodes)]
    members += [(("routers", number), router.id) for number, router in enumerate(settings.routers)]
    members += [(("dax", "nodes", number), node.id) for number, node in enumerate(settings.dax.nodes)]
    for path, name in members:
        if name in seen:
            # Logs, pid files and `trizone stop NAME` use one namespace for all kinds of process.
            yield SettingsViolation((*path, "id"), f"{name!r} is already the id of {seen[name]}")
        else:
            seen[name] = render_path(path)


def _unique_names(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    for section in ("functions", "failure_destinations", "private_links"):
        names = [one.name for one in getattr(settings, section)]
        for number, name in enumerate(names):
            if (first := names.index(name)) < number:
                yield SettingsViolation(
                    (section, number, "name"), f"{name!r} is already the name of {section}[{first}]"
                )


def _s3(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    if settings.archive.url.startswith(S3_SCHEME) and not settings.s3.endpoint:
        yield SettingsViolation(("archive", "url"), "an S3 bucket requires s3.endpoint, the URL of the S3 server")
    if settings.s3.buckets_folder and settings.s3.endpoint:
        yield SettingsViolation(
            ("s3", "buckets_folder"), "cannot be combined with s3.endpoint, whose server holds the buckets"
        )


def _credentials(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    for name in ("s3", "kms"):
        section = getattr(settings, name)
        if section.credential_chain and (section.access_key_id, section.secret_access_key) != ("local", "local"):
            yield SettingsViolation(
                (name, "credential_chain"), "cannot be combined with access_key_id or secret_access_key"
            )


def _regions(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    regions = settings.regions
    if regions.others and not regions.own:
        yield SettingsViolation(("regions", "others"), "requires regions.own, the region name of this cluster")
    if regions.others and not regions.token:
        yield SettingsViolation(("regions", "others"), "requires regions.token, a secret shared by all regions")
    names = {regions.own: "this cluster (regions.own)"}
    for number, other in enumerate(regions.others):
        path: Path = ("regions", "others", number)
        if other.name in names:
            yield SettingsViolation((*path, "name"), f"{other.name!r} is already the name of {names[other.name]}")
        names.setdefault(other.name, render_path(path))


def _private_links(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    """Check that each private link names a known router, and has both or neither of `cert_file` and `key_file`.

    A link also needs TLS and an access file. That is checked later, once `--secure` is applied.
    """
    routers = [router.id for router in settings.routers]
    for number, link in enumerate(settings.private_links):
        if link.router and link.router not in routers:
            yield SettingsViolation(
                ("private_links", number, "router"), f"{link.router!r} is not one of: {', '.join(routers)}"
            )
        if bool(link.cert_file) != bool(link.key_file):
            given, missing = ("cert_file", "key_file") if link.cert_file else ("key_file", "cert_file")
            yield SettingsViolation(("private_links", number, given), f"requires {missing}")


def _unique_ports(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    uses: list[tuple[Path, str, int]] = []
    for number, node in enumerate(settings.nodes):
        uses.append((("nodes", number, "port"), node.host, node.port))
        uses.append((("nodes", number, "metrics_port"), node.host, node.metrics_port))
    for number, router in enumerate(settings.routers):
        uses.append((("routers", number, "http_port"), router.http_host, router.http_port))
        uses.append((("routers", number, "metrics_port"), router.http_host, router.metrics_port))
        if router.grpc_port:
            uses.append((("routers", number, "grpc_port"), router.http_host, router.grpc_port))
    for number, link in enumerate(settings.private_links):
        uses.append((("private_links", number, "http_port"), link.host, link.http_port))
        if link.grpc_port:
            uses.append((("private_links", number, "grpc_port"), link.host, link.grpc_port))
    for number, cache_node in enumerate(settings.dax.nodes):
        for key in ("port", "peer_port", "metrics_port"):
            uses.append((("dax", "nodes", number, key), cache_node.host, getattr(cache_node, key)))
    seen: dict[tuple[str, int], Path] = {}
    for path, host, port in uses:
        first = seen.setdefault((host, port), path)
        if first != path:
            yield SettingsViolation(path, f"port {port} on {host} is already used by {render_path(first)}")


def _data_folders(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    seen: dict[str, str] = {}
    for number, node in enumerate(settings.nodes):
        folder = node.data_folder.rstrip("/")
        # `..` would let one cluster write into another cluster's directory.
        if ".." in folder.split("/"):
            yield SettingsViolation(("nodes", number, "data"), f"{node.data!r} must not contain '..'")
        # Two nodes with the same id also share a directory, but `_unique_ids` already reports that.
        if seen.get(folder, node.id) != node.id:
            yield SettingsViolation(
                ("nodes", number, "data"), f"{folder!r} is already the data directory of {seen[folder]}"
            )
        seen.setdefault(folder, node.id)


def _zones(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    replicas = settings.partitions.replicas
    if replicas != REPLICAS:
        yield SettingsViolation(
            ("partitions", "replicas"),
            f"must be {REPLICAS}, not {replicas}: with one replica in each of three AZs, data survives the loss of"
            " any AZ; a single replica would lose data, and more replicas would slow every write",
        )
    counts: dict[str, int] = {}
    for node in settings.nodes:
        counts[node.az] = counts.get(node.az, 0) + 1
    if len(counts) < REPLICAS:
        fullest = max(counts, key=lambda az: counts[az])
        yield SettingsViolation(
            ("nodes",),
            f"two replicas of a partition would share AZ {fullest}: {REPLICAS} replicas need nodes in {REPLICAS} AZs,"
            f" but the nodes span only {len(counts)} ({', '.join(sorted(counts))})",
        )


def _replication(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    timing = settings.replication
    shortest_ms = timing.heartbeat_ms * HEARTBEATS_PER_ELECTION_TIMEOUT_MIN
    if timing.election_timeout_min_ms <= shortest_ms:
        yield SettingsViolation(
            ("replication", "election_timeout_min_ms"),
            f"{timing.election_timeout_min_ms} ms is too short for heartbeat_ms {timing.heartbeat_ms}: it must be"
            f" more than {shortest_ms} ms ({HEARTBEATS_PER_ELECTION_TIMEOUT_MIN} heartbeats), or one late heartbeat"
            " starts an election",
        )
    if timing.election_timeout_max_ms <= timing.election_timeout_min_ms:
        yield SettingsViolation(
            ("replication", "election_timeout_max_ms"),
            f"{timing.election_timeout_max_ms} ms must be greater than election_timeout_min_ms"
            f" ({timing.election_timeout_min_ms} ms): a random timeout in this range prevents simultaneous elections",
        )
    if timing.log_entries_kept < timing.append_window_entries:
        yield SettingsViolation(
            ("replication", "log_entries_kept"),
            f"{timing.log_entries_kept} must be at least append_window_entries ({timing.append_window_entries}): a"
            " follower that is only one window behind would need a whole snapshot",
        )


def _timeouts(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    operation_ms = settings.timeouts.operation_ms
    election_ms = settings.replication.election_timeout_max_ms
    if operation_ms <= election_ms:
        yield SettingsViolation(
            ("timeouts", "operation_ms"),
            f"{operation_ms} ms must be greater than replication.election_timeout_max_ms ({election_ms} ms): every"
            " operation during an election would fail instead of waiting for the new leader",
        )
    longest_ms = REQUEST_MEMORY_MS // OPERATIONS_PER_REQUEST_MEMORY_MIN
    if operation_ms > longest_ms:
        yield SettingsViolation(
            ("timeouts", "operation_ms"),
            f"{operation_ms} ms must not be greater than {longest_ms} ms: a write whose response was lost is"
            f" retried until this timeout, and partitions detect duplicates for only {REQUEST_MEMORY_MS} ms",
        )
    if settings.timeouts.index_wait_ms >= operation_ms:
        yield SettingsViolation(
            ("timeouts", "index_wait_ms"),
            f"{settings.timeouts.index_wait_ms} ms must be less than operation_ms ({operation_ms} ms): the"
            " write would time out while waiting for its indexes",
        )
    if settings.timeouts.connect_ms > operation_ms:
        yield SettingsViolation(
            ("timeouts", "connect_ms"),
            f"{settings.timeouts.connect_ms} ms must not be greater than operation_ms ({operation_ms} ms): the"
            " request would time out before the connection attempt does",
        )


def _memory(settings: ClusterSettings) -> Iterator[SettingsViolation]:
    for name in ("node_memory_bytes", "router_memory_bytes"):
        given = getattr(settings.limits, name)
        if 0 < given < PROCESS_MEMORY_BYTES_MIN:
            yield SettingsViolation(
                ("limits", name),
                f"{given} bytes is too little: a process needs at least {PROCESS_MEMORY_BYTES_MIN}; set 0 to use"
                " the machine's limit",
            )
