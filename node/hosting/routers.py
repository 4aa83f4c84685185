"""Sends catalog and leader updates to a node's routers, and tells each replica whether routers read from it.

Invariant: a router receives updates in order, because they all travel in the frames of its stream.
"""

from collections.abc import Iterable, Mapping

from node.base.interfaces import HostSettings
from node.hosting.known_catalog import KnownCatalog
from node.hosting.replica import Replica
from node.sessions.router import RouterSession, mark_outdated
from replication.raft.replica import RaftReplica
from topology.base.tunables import effective_value
from topology.placement.assignment import CATALOG_PARTITION


class Routers:
    def __init__(self, settings: HostSettings, groups: Mapping[int, RaftReplica], catalog: KnownCatalog) -> None:
        self._settings = settings
        self._groups = groups
        self._catalog = catalog
        # A dict used as an ordered set, because the iteration order of a set of objects differs between runs.
        self.sessions: dict[RouterSession, None] = {}

    def opened(self, session: RouterSession) -> None:
        """Register a new router stream, and send it the catalog and the leader of every group."""
        mark_outdated(self.sessions, session)
        self.sessions[session] = None
        self.update_replicas(self._groups.values())
        self.push_catalog(session)
        for group_id, group in self._groups.items():
            session.push_leader(group_id, group.leader_id, group.term)

    def closed(self, session: RouterSession) -> None:
        """Remove a router stream. Its operations continue, but their responses are discarded."""
        session.close()
        self.sessions.pop(session, None)
        self.update_replicas(self._groups.values())

    def push_catalog(self, session: RouterSession) -> None:
        """Send a router what it lacks of the catalog."""
        if self._catalog.version:
            session.push_catalog(self._catalog.records.update_for(session.sent_catalog_version()))

    def publish_catalog(self) -> None:
        """Send a new catalog to all routers, and apply its read settings to the replicas."""
        self.update_replicas(self._groups.values())
        for session in self.sessions:
            self.push_catalog(session)

    def publish_leader(self, group: RaftReplica) -> None:
        for session in self.sessions:
            session.push_leader(group.group_id, group.leader_id, group.term)

    def replica_deleted(self, replica: Replica) -> None:
        """Reject the deferred reads of a deleted replica, and notify routers that its leader is now unknown here."""
        for session in self.sessions:
            session.drop_held(replica.state)
            session.push_leader(replica.group.group_id, None, replica.group.term)

    def update_replicas(self, groups: Iterable[RaftReplica]) -> None:
        """Tell each replica on this node whether it serves reads, and set the configured artificial replica delay.

        Each router names the AZ that it normally reads from, so replicas serve reads while a router that named this AZ
        is connected. A replica that gets a read from any other router marks itself as serving reads.
        """
        settings = self._settings
        is_read = any(session.az == settings.az for session in self.sessions)
        delay_s = effective_value(self._catalog.newest(), "replica_delay_ms", settings.replica_delay_ms) / 1000
        for group in groups:
            # Every node acts on the catalog, so catalog replicas must apply each change at once.
            is_catalog = group.group_id == CATALOG_PARTITION
            group.follower.set_serves_reads(is_read or is_catalog)
            group.follower.delayed_commits.set_delay(0.0 if is_catalog else delay_s)
