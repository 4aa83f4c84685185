"""The nodes and routers of a cluster under test, which change when a scenario adds, removes or loses a node.

Only the main thread changes the nodes, but any thread may read them. A node that has left is never queried again, but
its AZ and address are kept for logs and reports.
"""

import threading
from collections.abc import Sequence
from dataclasses import dataclass, replace

from chaos.targets.access import access_of
from local.clients.status_probe import NodeProbe
from local.status.cluster_status import ClusterStatus, collect
from topology.settings.cluster import ClusterSettings, NodeSettings, RouterSettings
from wire import catalog_pb2 as pb


@dataclass(frozen=True, slots=True)
class Member:
    name: str
    az: str
    is_router: bool


def members_of(nodes: Sequence[NodeSettings], routers: Sequence[RouterSettings]) -> list[Member]:
    members = [Member(node.id, node.az, False) for node in nodes]
    return members + [Member(router.id, router.az, True) for router in routers]


class Roster:
    """The current and former members, and the newest layout that a node has reported."""

    def __init__(self, settings: ClusterSettings) -> None:
        """`settings` has the founding nodes and the routers, with the addresses at which this process reaches them."""
        # The nodes in these settings include those that have left.
        self.settings = settings
        self.access = access_of(settings)
        self.nodes: tuple[NodeSettings, ...] = tuple(settings.nodes)
        # The AZ of every current and former member. Updated in place.
        self.zones = {member.name: member.az for member in self.members}
        # The ids of the nodes that joined during the run, in order.
        self.added: list[str] = []
        # Updated by `status`.
        self.layout = pb.Catalog()
        self._lock = threading.Lock()
        # Each thread has its own probe, for the nodes that were members at the time of its last query.
        self._probes: dict[int, tuple[tuple[NodeSettings, ...], NodeProbe]] = {}

    @property
    def members(self) -> list[Member]:
        """The current nodes in join order, followed by the routers."""
        return members_of(self.nodes, self.settings.routers)

    @property
    def former(self) -> list[Member]:
        """The nodes that were removed or lost."""
        return [Member(node.id, node.az, False) for node in self.settings.nodes if node not in self.nodes]

    def node(self, name: str) -> NodeSettings:
        """A current or former node."""
        return self.settings.node(name)

    def add(self, node: NodeSettings) -> None:
        self.settings = self.settings.model_copy(update={"nodes": (*self.settings.nodes, node)})
        self.zones[node.id] = node.az
        self.added.append(node.id)
        self.nodes = (*self.nodes, node)

    def change_port(self, name: str, port: int) -> None:
        """Record the port at which a node is reached after a restart."""
        moved = self.node(name).model_copy(update={"port": port})
        known = tuple(moved if node.id == name else node for node in self.settings.nodes)
        self.settings = self.settings.model_copy(update={"nodes": known})
        self.nodes = tuple(moved if node.id == name else node for node in self.nodes)

    def drop(self, name: str) -> None:
        self.nodes = tuple(node for node in self.nodes if node.id != name)

    def status(self, cluster_id: str, timeout_s: float) -> ClusterStatus:
        """Query the current nodes. A replica on a lost node still appears in its partition, marked as down."""
        nodes = self.nodes
        answers = self._probe(nodes, cluster_id).query(timeout_s)
        layouts = [answer.status.layout for answer in answers if answer.status is not None]
        with self._lock:
            self.layout = max([self.layout, *layouts], key=lambda layout: layout.version)
        status = collect(self.settings, cluster_id, answers, (), {})
        names = {node.id for node in nodes}
        return replace(status, nodes=tuple(row for row in status.nodes if row.id in names))

    def _probe(self, nodes: tuple[NodeSettings, ...], cluster_id: str) -> NodeProbe:
        asked, probe = self._probes.get(threading.get_ident(), ((), None))
        if probe is None or asked != nodes:
            if probe is not None:
                probe.__exit__()
            probe = NodeProbe(nodes, cluster_id, self.access.certificates)
            self._probes[threading.get_ident()] = nodes, probe
        return probe

    def close(self) -> None:
        while self._probes:
            _, (_, probe) = self._probes.popitem()
            probe.__exit__()
