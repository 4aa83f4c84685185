"""Discovers a cluster's current members from its nodes, and keeps the data directory's record up to date.

This also works in a read-only directory, because the discovered members are kept in memory too.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from local.base.errors import CommandError
from local.base.invocation import TRIZONE
from local.clients.node_admin import Operator, busy_hint
from local.clients.status_probe import PROBE_TIMEOUT_S, NodeProbe, NodeResponse, settings_with_all_routers
from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import Members, RemoteNode
from topology.placement.assignment import CATALOG_PARTITION
from topology.settings.certificates import command_certificates, remembered_directory
from topology.settings.cluster import ClusterSettings, NodeSettings
from topology.status.node_progress import retired_nodes
from wire import catalog_pb2, data_pb2
from wire.channels import TIMED_OUT
from wire.http2.client import TLS_ERROR
from wire.levels import rolling_refusal

# The timeout of the second attempt, for a command that cannot continue without a response.
BUSY_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class Survey:
    """The newest layout that a node has reported, and the latest response of each member."""

    # Empty until a node that has a catalog responds.
    layout: catalog_pb2.Catalog
    nodes: tuple[NodeSettings, ...]
    responses: tuple[NodeResponse, ...]

    @property
    def statuses(self) -> dict[str, data_pb2.NodeStatus]:
        """The statuses of the nodes that responded, by node id."""
        return {response.node_id: response.status for response in self.responses if response.status is not None}

    @property
    def leaders(self) -> dict[int, data_pb2.ReplicaStatus]:
        """The status of each partition's leader. Partitions without a leader are left out."""
        replicas = [one for status in self.statuses.values() for one in status.replicas if one.role == "leader"]
        return {one.partition: one for one in sorted(replicas, key=lambda one: one.term)}

    @property
    def has_catalog_leader(self) -> bool:
        return CATALOG_PARTITION in self.leaders

    @property
    def has_timeouts(self) -> bool:
        return any(response.reason == TIMED_OUT for response in self.responses)

    @property
    def written_off(self) -> set[str]:
        """The unresponsive nodes that the cluster does not wait for, because they are lost or have been drained."""
        lost = {node.id for node in self.layout.nodes if node.lost}
        return (lost | retired_nodes(self.layout)) - self.statuses.keys()


class Surveyor:
    """Tracks the members of one cluster, given the data directory of the cluster or of a joined node."""

    def __init__(self, folder: ClusterFolder) -> None:
        self.folder = folder
        self._layout = catalog_pb2.Catalog()
        self._own = folder.joined_node()
        # A node's own directory has the cluster's settings too, unless the node is started with --config.
        settings = None if self._own and not folder.exists else folder.founding_settings()
        self._founders = settings.nodes if settings else ()
        directory = settings.security.certificates if settings and not self._own else remembered_directory(folder.path)
        # The certificate that commands present to the nodes. None without TLS.
        self.certificates = command_certificates(directory)
        self._cluster_id = self._own.cluster_id if self._own else folder.cluster_id()
        self._members = Members()
        if own := self._own:
            self._members = Members(remote_nodes=(RemoteNode(id=own.id, az=own.az, host=own.host, port=own.port),))

    def poll(self, timeout_s: float = 0.0) -> Survey:
        """Query all known nodes, and then any others that they report. `timeout_s` overrides the default timeouts."""
        if self._own is None:
            self._members = self.folder.members().with_layout(self._layout, self._founders)
        with NodeProbe(self._members.nodes(self._founders), self._cluster_id, self.certificates, timeout_s) as probe:
            responses = {response.node_id: response for response in probe.query_members(timeout_s or PROBE_TIMEOUT_S)}
        self._layout = max(self._layout, probe.layout, key=lambda layout: layout.version)
        self._members = self._members.with_layout(self._layout, self._founders)
        if self._own is None:
            self.folder.record_layout(self._layout)
        nodes = self._members.nodes(self._founders)
        return Survey(self._layout, nodes, tuple(responses[node.id] for node in nodes))

    def poll_running(self, timeout_s: float = BUSY_TIMEOUT_S) -> Survey:
        """Like `poll`, but waits longer for a busy catalog leader. Raises CommandError if no node responds."""
        survey = self.poll()
        if survey.has_timeouts and not survey.has_catalog_leader:
            survey = self.poll(timeout_s)
        if not survey.statuses:
            hint = "start the node first" if self._own else f"start the cluster: {self.folder.commands.up}"
            if tls_errors := [one for one in survey.responses if one.reason.startswith(TLS_ERROR)]:
                cause = f"cannot connect to node {tls_errors[0].node_id}: {tls_errors[0].reason}"
                raise CommandError(
                    cause, hint=f"check the certificates with `{TRIZONE} certs show{self.folder.option}`"
                )
            if survey.has_timeouts:
                reasons = "; ".join(f"{one.node_id}: {one.reason}" for one in survey.responses)
                cause = f"no node responded within {timeout_s:g} s ({reasons})"
                raise CommandError(cause, hint=busy_hint(self.folder.commands))
            raise CommandError("no node is responding", hint=hint)
        require_recent_version(self.folder, survey.responses)
        return survey

    def operator(self) -> Operator:
        """Return an Operator for the current nodes, except unresponsive ones that are lost or drained."""
        survey = self.poll()
        gone = survey.written_off
        nodes = [node for node in survey.nodes if node.id not in gone]
        return Operator(nodes, self.folder.commands, certificates=self.certificates)


def current_settings(folder: ClusterFolder) -> ClusterSettings:
    """Return `folder.settings()` with the cluster's current nodes, if any node responds to report them."""
    return settings_with_all_routers(folder).model_copy(update={"nodes": Surveyor(folder).poll().nodes})


def operator_for(folder: ClusterFolder) -> Operator:
    return Surveyor(folder).operator()


def require_recent_version(folder: ClusterFolder, responses: Iterable[NodeResponse]) -> None:
    """Raise CommandError if this version cannot work with the nodes that responded."""
    if too_old := rolling_refusal(one.status for one in responses if one.status is not None):
        raise CommandError(too_old, hint=f"run `{folder.commands.down}`, and then `{folder.commands.up}`")
