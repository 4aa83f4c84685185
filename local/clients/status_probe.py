"""Queries the status of running processes: nodes over gRPC, and routers over HTTP.

Invariant: within the timeout, each process yields a response or the reason why there is none. A dead process never
delays the results of the others.
"""

import threading
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

import grpc
from google.protobuf.message import Message

from local.data_dir.folder import ClusterFolder
from runtime.listening import reachable_host
from topology.base.addresses import join_address
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings, NodeSettings, RouterSettings
from topology.status.health import full_disks
from topology.status.node_progress import newest_layout
from topology.status.raft_events import RaftHistory
from wire import data_pb2 as pb
from wire.catalog_pb2 import Catalog
from wire.channels import TIMED_OUT, Channels, node_reply
from wire.http2.client import TLS_ERROR
from wire.raft_reports import fetch_raft
from wire.router_health import OWN_REASONS, RouterHealth, fetch_health
from wire.services import ADMIN_STATUS
from wire.tls import CertificateProblem, Certificates

PROBE_TIMEOUT_S = 1.0
# A router checks with the partition leaders before it responds (router.routing.write_check).
ROUTER_TIMEOUT_S = 2.5


@dataclass(frozen=True, slots=True)
class NodeResponse:
    node_id: str
    status: pb.NodeStatus | None
    reason: str = ""


@dataclass(frozen=True, slots=True)
class RouterResponse:
    """A router's health. `ready` means that it serves eventual reads, and `reason` says why it cannot write."""

    router_id: str
    ready: bool
    reason: str = ""
    compiled: bool = False

    @property
    def takes_writes(self) -> bool:
        """Whether clients can write to every partition through this router."""
        return self.ready and not self.reason


def node_channels(
    nodes: Sequence[NodeSettings], certificates: Certificates | None = None, connect_s: float = 0.0
) -> Channels:
    return Channels(
        {node.id: join_address(reachable_host(node.host), node.port) for node in nodes},
        certificates,
        connect_s=connect_s,
    )


class NodeProbe:
    """Queries all nodes concurrently, over channels that stay open between calls."""

    def __init__(
        self,
        nodes: Sequence[NodeSettings],
        cluster_id: str,
        certificates: Certificates | None = None,
        connect_s: float = 0.0,
    ) -> None:
        self._cluster_id = cluster_id
        self._channels = node_channels(nodes, certificates, connect_s)
        # The statuses of nodes that have taken over another node's address, keyed by the id that was queried.
        self._successors: dict[str, pb.NodeStatus] = {}
        # The layout that the last `query_members` used. It may come from a node that is no longer a member.
        self.layout = Catalog()

    def __enter__(self) -> NodeProbe:
        return self

    def __exit__(self, *_: object) -> None:
        self._channels.close()

    def query(self, timeout_s: float = PROBE_TIMEOUT_S) -> list[NodeResponse]:
        """Return one response for each node that the probe knows, in the order of the settings."""
        return self._query(self._channels, timeout_s)

    def query_members(self, timeout_s: float = PROBE_TIMEOUT_S) -> list[NodeResponse]:
        """Return one response for each current node of the cluster, according to the newest layout reported.

        The probe adds the nodes that it discovers, at the cost of another round of calls, and drops removed ones.
        """
        responses = {response.node_id: response for response in self.query(timeout_s)}
        while layout := newest_layout(
            [*self._successors.values(), *(one.status for one in responses.values() if one.status)]
        ):
            self.layout = layout
            known = {node_id: channel.address for node_id, channel in self._channels.items()}
            current = {node_id: address for node_id, address in known.items() if node_id not in layout.former_nodes}
            # A founding node keeps its configured address, but a joined node may have restarted at another one.
            unqueried = {
                node.id: node.address
                for node in layout.nodes
                if node.id not in known
                or (node.disk_id and responses[node.id].status is None and node.address != known[node.id])
            }
            self._channels.set_addresses(current | unqueried)
            if not unqueried:
                break
            responses |= {response.node_id: response for response in self._query(unqueried, timeout_s)}
        return [responses[node_id] for node_id in self._channels]

    def query_raft(self, history: RaftHistory, timeout_s: float = PROBE_TIMEOUT_S) -> dict[str, pb.RaftReply | str]:
        """Add the new Raft events of the known nodes to `history`. Returns each reply, or why there is none."""
        replies = fetch_raft(self._channels, self._cluster_id, timeout_s, history.request_for)
        for reply in replies.values():
            history.add(reply)
        return replies

    def call(self, node_id: str, path: str, request: Message, reply_type: type[Message], timeout_s: float) -> Any:
        """Call one node. Returns its reply, or a string that says why there is none."""
        if node_id not in self._channels:
            return "not a node of the cluster"
        future = self._channels[node_id].start(path, request, reply_type, timeout_s)
        return node_reply(future, node_id, self._cluster_id)

    def _query(self, node_ids: Iterable[str], timeout_s: float) -> list[NodeResponse]:
        waiting = {
            node_id: self._channels[node_id].start(ADMIN_STATUS, pb.StatusRequest(), pb.NodeStatus, timeout_s)
            for node_id in node_ids
        }
        replies = {node_id: node_reply(call, node_id, self._cluster_id) for node_id, call in waiting.items()}
        for node_id, reply in replies.items():
            with suppress(grpc.RpcError, grpc.FutureCancelledError):
                if isinstance(reply, str) and (other := waiting[node_id].result()).cluster_id == self._cluster_id:
                    self._successors[node_id] = other
        return [
            NodeResponse(node_id, None, reply) if isinstance(reply, str) else NodeResponse(node_id, reply)
            for node_id, reply in replies.items()
        ]


def start_router_queries(
    routers: Sequence[RouterSettings],
    cluster_id: str = "",
    timeout_s: float = ROUTER_TIMEOUT_S,
    *,
    certificates: Certificates | None = None,
) -> Callable[[], list[RouterResponse]]:
    """Start querying all routers concurrently, and return a function that waits for their responses.

    If `cluster_id` is given, the routers must belong to that cluster.
    """
    responses: dict[str, RouterHealth] = {}
    arrived = threading.Condition()

    def query(router: RouterSettings) -> None:
        try:
            tls = certificates.client_context("http/1.1") if certificates else None
            health = fetch_health(router.id, cluster_id, router.http_host, router.http_port, timeout_s, tls)
        except CertificateProblem as problem:
            health = RouterHealth(False, f"{TLS_ERROR}{problem}")
        with arrived:
            responses[router.id] = health
            arrived.notify()

    for router in routers:
        # The threads are never joined, because a DNS lookup can take longer than any timeout.
        threading.Thread(target=query, args=(router,), daemon=True).start()

    def collect() -> list[RouterResponse]:
        late = RouterHealth(False, TIMED_OUT)
        with arrived:
            arrived.wait_for(lambda: len(responses) == len(routers), timeout_s)
            found = [(router.id, responses.get(router.id, late)) for router in routers]
        return [RouterResponse(name, health.serves, health.reason, health.compiled) for name, health in found]

    return collect


def query_routers(
    routers: Sequence[RouterSettings],
    cluster_id: str = "",
    timeout_s: float = ROUTER_TIMEOUT_S,
    *,
    certificates: Certificates | None = None,
) -> list[RouterResponse]:
    """Return the health of each router, in the order of `routers`."""
    return start_router_queries(routers, cluster_id, timeout_s, certificates=certificates)()


def no_router_text(responses: Sequence[RouterResponse]) -> str:
    """Return the error message for a cluster in which no router serves."""
    responds = any(one.reason in OWN_REASONS for one in responses)
    text = "no router is serving" if responds else "no router is responding"
    return f"{text} ({'; '.join(f'{one.router_id}: {one.reason}' for one in responses)})"


def settings_with_all_routers(folder: ClusterFolder) -> ClusterSettings:
    """Return `folder.settings()` with the routers that scaling has added in Kubernetes, as the nodes report them."""
    settings = folder.settings()
    if not any(router.has_replicas for router in settings.routers):
        return settings
    with NodeProbe(settings.nodes, folder.cluster_id(), operator_certificates(settings)) as probe:
        statuses = [response.status for response in probe.query_members() if response.status is not None]
    return settings.with_router_replicas(router.router_id for status in statuses for router in status.routers)


def query_cluster(settings: ClusterSettings, cluster_id: str) -> tuple[list[NodeResponse], list[RouterResponse]]:
    """The state of every router and every current node. Routers and nodes are queried at the same time."""
    certificates = operator_certificates(settings)
    routers = start_router_queries(settings.routers, cluster_id, certificates=certificates)
    with NodeProbe(settings.nodes, cluster_id, certificates) as probe:
        nodes = probe.query_members()
    full = full_disks(response.status for response in nodes if response.status is not None)
    return nodes, [replace(response, reason=response.reason or full) for response in routers()]
