"""How the current members of a cluster differ from those in its cluster.yaml. Pure.

local.data_dir.folder stores this record as members.json. Invariants: a process is recorded before it is started for the
first time, and an older layout never replaces a newer one.
"""

from collections import Counter
from collections.abc import Sequence

from pydantic import BaseModel, ConfigDict

from topology.base.addresses import split_address
from topology.placement import balance
from topology.placement.nodes import is_serving
from topology.settings.cluster import ClusterSettings, NodeSettings, RouterSettings
from wire import catalog_pb2 as pb


class RemoteNode(BaseModel):
    """A node that joined from another machine or directory. Only the catalog describes it."""

    model_config = ConfigDict(frozen=True)

    id: str
    az: str
    host: str
    port: int

    @property
    def settings(self) -> NodeSettings:
        """The node as NodeSettings. Its metrics port is unknown, so that field is 0."""
        return NodeSettings.model_construct(id=self.id, az=self.az, host=self.host, port=self.port, metrics_port=0)


class Members(BaseModel):
    model_config = ConfigDict(frozen=True)

    layout_version: int = 0
    added_nodes: tuple[NodeSettings, ...] = ()
    remote_nodes: tuple[RemoteNode, ...] = ()
    removed_nodes: tuple[str, ...] = ()
    added_routers: tuple[RouterSettings, ...] = ()
    removed_routers: tuple[str, ...] = ()
    # The partitions that were created by splits, for shell completion.
    added_partitions: tuple[int, ...] = ()

    def nodes(self, founders: Sequence[NodeSettings]) -> tuple[NodeSettings, ...]:
        later = (*self.added_nodes, *(node.settings for node in self.remote_nodes))
        skipped = {*self.removed_nodes, *(node.id for node in later)}
        return (*(node for node in founders if node.id not in skipped), *later)

    def routers(self, configured: Sequence[RouterSettings]) -> tuple[RouterSettings, ...]:
        """Return the current routers. A configured router takes precedence over an added router with the same id."""
        named = {router.id for router in configured}
        known = (*configured, *(router for router in self.added_routers if router.id not in named))
        # The settings may have been edited to list only removed routers.
        return tuple(router for router in known if router.id not in self.removed_routers) or known

    def applied_to(self, settings: ClusterSettings) -> ClusterSettings:
        return settings.model_copy(
            update={"nodes": self.nodes(settings.nodes), "routers": self.routers(settings.routers)}
        )

    def added_node(self, node_id: str) -> NodeSettings | None:
        return next((node for node in self.added_nodes if node.id == node_id), None)

    def with_node(self, node: NodeSettings) -> Members:
        return self.model_copy(update={"added_nodes": (*self.added_nodes, node)})

    def without_node(self, node_id: str, *, has_joined: bool = True) -> Members:
        """Return the record without a node. If the node never joined, its id can be reused."""
        added = tuple(node for node in self.added_nodes if node.id != node_id)
        removed = dict.fromkeys((*self.removed_nodes, node_id) if has_joined else self.removed_nodes)
        return self.model_copy(update={"added_nodes": added, "removed_nodes": tuple(removed)})

    def with_router(self, router: RouterSettings) -> Members:
        return self.model_copy(update={"added_routers": (*self.added_routers, router)})

    def without_router(self, router_id: str, *, has_served: bool = True) -> Members:
        """Return the record without a router. If the router never served, its id can be reused."""
        added = tuple(router for router in self.added_routers if router.id != router_id)
        removed = dict.fromkeys((*self.removed_routers, router_id) if has_served else self.removed_routers)
        return self.model_copy(update={"added_routers": added, "removed_routers": tuple(removed)})

    def with_layout(self, layout: pb.Catalog, founders: Sequence[NodeSettings]) -> Members:
        """Return the record updated from a reported `layout`, or unchanged if the layout is older or adds nothing."""
        if not layout.nodes or layout.version < self.layout_version:
            return self
        removed = tuple(dict.fromkeys((*self.removed_nodes, *layout.former_nodes)))
        addresses = {node.id: node.address for node in layout.nodes}
        # Keep an added node that has not joined yet, unless another node has taken its id.
        added = tuple(
            node
            for node in self.added_nodes
            if node.id not in removed and addresses.get(node.id, node.address) == node.address
        )
        known = {*removed, *(node.id for node in (*founders, *added))}
        remote = tuple(_remote(node) for node in layout.nodes if node.id not in known)
        children = tuple(partition.id for partition in layout.partitions if partition.parent)
        changed = self.model_copy(
            update={
                "added_nodes": added,
                "remote_nodes": remote,
                "removed_nodes": removed,
                "added_partitions": children,
            }
        )
        return self if changed == self else changed.model_copy(update={"layout_version": layout.version})


def _remote(node: pb.Node) -> RemoteNode:
    host, port = split_address(node.address)
    return RemoteNode(id=node.id, az=node.az, host=host, port=port)


def local_nodes(settings: ClusterSettings) -> list[NodeSettings]:
    """Return the nodes that run from this data directory. Remote nodes have no metrics port and no pid file here."""
    return [node for node in settings.nodes if node.metrics_port]


def zone_for_node(layout: pb.Catalog) -> str:
    """Choose the AZ for a new node: an AZ that needs a node, or else the AZ with the fewest serving nodes."""
    if in_need := balance.zones_in_need(layout):
        return in_need[0]
    counts = Counter(node.az for node in layout.nodes if is_serving(node))
    return min({node.az for node in layout.nodes}, key=lambda az: (counts[az], az))


def zone_for_router(settings: ClusterSettings) -> str:
    """Choose the AZ for a new router: among the AZs with nodes, the AZ from which the fewest routers read."""
    counts = Counter(settings.read_az_of(router.id) for router in settings.routers)
    return min({node.az for node in settings.nodes}, key=lambda az: (counts[az], az))
