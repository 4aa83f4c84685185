"""Starts a node that is not in cluster.yaml: joins the cluster at the first start, and verifies membership later.

Called before the store is opened. Invariant: all local checks run before the node asks to join, so that a failed start
leaves no node in the catalog.
"""

import argparse
import asyncio
import dataclasses
import json
import socket
import uuid
from dataclasses import dataclass
from functools import partial
from typing import Final

from node.membership.home import NodeDataDirectory, NodeRecord, Stage
from node.membership.joining import RETRY_S, JoinFailed, OpenChannel, describe, join
from runtime.files import write_atomically
from runtime.listening import bind_hosts, has_ipv6
from topology.base.addresses import join_address, split_address
from topology.settings.certificates import certificates_in
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings
from wire import catalog_pb2, data_pb2
from wire.http2.unary import UnaryChannel
from wire.levels import rolling_refusal
from wire.tls_roles import NODE

JOIN_TIMEOUT_S: Final = 20.0
DEFAULT_PORT: Final = 7101
DEFAULT_METRICS_PORT: Final = 7201
# The settings sections sent to a joining node. The others are for routers, and some contain secrets.
_SHARED_SECTIONS: Final = {
    *("cluster", "nodes", "routers", "partitions", "replication", "durability", "storage", "timeouts", "limits"),
    *("background", "membership", "streams", "security", "fault_injection", "logging", "capacity", "splits", "vectors"),
}


@dataclass(frozen=True, slots=True)
class Enrollment:
    """A joined node's directory, record and cluster layout. `layout` is empty if no node responded at a restart."""

    home: NodeDataDirectory
    record: NodeRecord
    layout: catalog_pb2.Catalog

    def reach(self, stage: Stage) -> None:
        self.home.write(dataclasses.replace(self.record, stage=stage))


def shared_settings(settings: ClusterSettings) -> bytes:
    return settings.model_dump_json(include=_SHARED_SECTIONS, indent=1).encode()


def fetched_settings(home: NodeDataDirectory) -> ClusterSettings:
    return load_settings(home.settings.read_bytes(), str(home.settings), is_resolved=True)


async def enroll(options: argparse.Namespace, cluster_id: str, certificates_path: str = "") -> Enrollment:
    """Join the cluster, or check an existing membership. Raises JoinFailed or OSError.

    `cluster_id` is the cluster that --config refers to, if any.
    """
    home = NodeDataDirectory(options.data)
    record = home.read()
    certificates = certificates_in(certificates_path, NODE, options.id or (record.id if record else ""))
    if certificates is not None:
        certificates.check()
    open_channel = partial(UnaryChannel, certificates=certificates)
    status = await describe(options.join, open_channel) if record is not None and record.stage == "member" else None
    if record is not None and (record.stage == "removed" or _has_removed(status, record)):
        if options.id == record.id or not options.join:
            raise JoinFailed(f"node {record.id} was removed from the cluster; to join as a new node, omit --id")
        # Write `removed` first, so that a crash cannot leave a `member` record with an empty store.
        home.write(dataclasses.replace(record, stage="removed"))
        home.clear_store()
        record = None
    is_member = record is not None and record.stage == "member"
    if not is_member:
        if not (options.join and (options.az or record)):
            raise JoinFailed(f"{home.path} belongs to no node yet; specify --join HOST:PORT and --az AZ")
        status = await _wait_for_cluster(options.join, open_channel, has_tls=certificates is not None)
    record = _updated(record, options, cluster_id or (status.cluster_id if status is not None else ""))
    if status is not None and status.cluster_id != record.cluster_id:
        raise JoinFailed(
            f"node {status.node_id} at the --join address is in cluster {status.cluster_id}, "
            f"but this node belongs to cluster {record.cluster_id}"
        )
    if certificates is not None:
        certificates.check(record.host)
    layout = status.layout if status is not None else catalog_pb2.Catalog()
    if not is_member:
        _check_ports(record)
        home.write(record)
        layout = await _join(record, options, open_channel)
        # An earlier attempt may have succeeded with other options.
        admitted = next(one for one in layout.nodes if one.disk_id == record.disk_id)
        record = dataclasses.replace(record, id=admitted.id, az=admitted.az)
    if status is not None and options.config is None:
        write_atomically(home.settings, _with_own_certificates(status.settings_json.decode(), certificates_path))
    home.remember_certificates(certificates_path)
    return Enrollment(home, record, layout)


def _with_own_certificates(settings_json: str, directory: str) -> str:
    """Replace the certificates path in fetched settings, which refers to another machine, with `directory`."""
    if not directory:
        return settings_json
    settings = json.loads(settings_json)
    settings["security"]["certificates"] = directory
    return json.dumps(settings, indent=1)


def _has_removed(status: data_pb2.NodeStatus | None, record: NodeRecord) -> bool:
    """Whether the node's own cluster has removed it while it was down."""
    return status is not None and status.cluster_id == record.cluster_id and record.id in status.layout.former_nodes


async def _wait_for_cluster(seeds: list[str], open_channel: OpenChannel, *, has_tls: bool) -> data_pb2.NodeStatus:
    tls_errors: dict[str, str] = {}
    try:
        async with asyncio.timeout(JOIN_TIMEOUT_S):
            while (status := await describe(seeds, open_channel, tls_errors)) is None:
                if tls_errors.keys() >= set(seeds):
                    raise JoinFailed("; ".join(f"cannot join {seed}: {why}" for seed, why in tls_errors.items()))
                tls_errors.clear()
                await asyncio.sleep(RETRY_S)
    except TimeoutError:
        raise JoinFailed(
            f"no node responded at {', '.join(seeds)} within {JOIN_TIMEOUT_S:g} s; "
            "--join needs the gRPC address of a running node"
            + ("" if has_tls else ", and --certificates if it uses TLS")
        ) from None
    if too_old := rolling_refusal([status]):
        raise JoinFailed(too_old)
    return status


async def _join(record: NodeRecord, options: argparse.Namespace, open_channel: OpenChannel) -> catalog_pb2.Catalog:
    address = join_address(record.host, record.port)
    node = catalog_pb2.Node(id=record.id, az=record.az, address=address, disk_id=record.disk_id)
    try:
        async with asyncio.timeout(JOIN_TIMEOUT_S):
            return await join(node, record.cluster_id, options.join, open_channel)
    except TimeoutError:
        raise JoinFailed(
            f"the catalog's leader did not respond within {JOIN_TIMEOUT_S:g} s; check that the addresses in "
            "`trizone node list` are reachable from this machine, then run the same command again"
        ) from None


def _updated(record: NodeRecord | None, options: argparse.Namespace, cluster_id: str) -> NodeRecord:
    """Apply the command line options to the record. Raises JoinFailed if a member's identity would change."""
    if record is None:
        record = NodeRecord(
            cluster_id=cluster_id,
            disk_id=str(uuid.uuid4()),
            id="",
            az="",
            host="",
            port=DEFAULT_PORT,
            metrics_port=DEFAULT_METRICS_PORT,
            listen_host="",
        )
    elif record.stage == "member":
        if options.id not in (None, record.id) or options.az not in (None, record.az):
            raise JoinFailed(f"{options.data} belongs to node {record.id} in {record.az}; use another directory")
        if options.config is not None and cluster_id != record.cluster_id:
            raise JoinFailed(f"{options.data} belongs to cluster {record.cluster_id}, not to {cluster_id}")
    else:
        # The node has no data yet, so it may still join any cluster. Clear the id, which may have been rejected.
        record = dataclasses.replace(record, cluster_id=cluster_id, id="")
    names = ("id", "az", "host", "port", "metrics_port", "listen_host")
    record = dataclasses.replace(record, **{name: value for name in names if (value := getattr(options, name))})
    if not options.host and not (record.host and _is_local(record.host)):
        record = dataclasses.replace(record, host=_host_towards(options.join) or record.host)
    return record


def _is_local(host: str) -> bool:
    """Return False if `host` is an IP address that this machine no longer has, such as after a container restart."""
    try:
        family, kind, _, _, address = socket.getaddrinfo(host, 0, flags=socket.AI_NUMERICHOST)[0]
    except OSError:
        return True
    try:
        with socket.socket(family, kind) as probe:
            probe.bind(address)
    except OSError:
        return False
    return True


def _host_towards(seeds: list[str]) -> str:
    """This machine's address on the network that leads to the first seed that resolves. Sends no packets."""
    for seed in seeds:
        try:
            family, kind, _, _, address = socket.getaddrinfo(*split_address(seed), type=socket.SOCK_DGRAM)[0]
            with socket.socket(family, kind) as probe:
                probe.connect(address)
                return str(probe.getsockname()[0])
        except OSError:
            continue
    return ""


def _check_ports(record: NodeRecord) -> None:
    if record.port == record.metrics_port:
        raise JoinFailed(f"--port and --metrics-port are both {record.port}")
    host = bind_hosts(record.listen_host or record.host, ipv6=has_ipv6())[0]
    for option, port in (("--port", record.port), ("--metrics-port", record.metrics_port)):
        try:
            socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET).close()
        except OSError as error:
            raise JoinFailed(
                f"cannot listen on {join_address(host, port)}: {error.strerror}; check --host and {option}"
            ) from error
