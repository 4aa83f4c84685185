"""The routers connected to a node: what they are told of catalog and leaders, and what replicas know of them.

Owned by node.host. Invariant: a router hears of every change behind the one before: all leave in the frames of its
stream.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from node.known_catalog import KnownCatalog
from node.ports import HostSettings
from node.replica import Replica
from node.sessions import RouterSession, mark_outdated
from replication.raft.replica import RaftReplica
from topology.base.tunables import in_force
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2


class Routers:
    def __init__(self, settings: HostSettings, groups: Mapping[int, RaftReplica], catalog: KnownCatalog) -> None:
        self._settings = settings
        self._groups = groups
        self._catalog = catalog
        # In the order in which they came: that of a set of objects differs from run to run.
        self.sessions: dict[RouterSession, None] = {}

    def opened(self, session: RouterSession) -> None:
        """A router connected: it gets the catalog and all leaders."""
        mark_outdated(self.sessions, session)
        self.sessions[session] = None
        self.update_replicas(self._groups.values())
        catalog = self._catalog.newest()
        if catalog is not None:
            session.push_catalog(catalog)
        for group_id, group in self._groups.items():
            session.push_leader(group_id, group.leader_id, group.term)

    def closed(self, session: RouterSession) -> None:
        """A router went away; what it waits for goes on and is answered to nobody."""
        session.close()
        self.sessions.pop(session, None)
        self.update_replicas(self._groups.values())

    def publish_catalog(self, catalog: catalog_pb2.Catalog) -> None:
        """There is a newer one: for routers, and for what replicas go by."""
        self.update_replicas(self._groups.values())
        for session in self.sessions:
            session.push_catalog(catalog)

    def publish_leader(self, group: RaftReplica) -> None:
        """The leader of a group, or its term, is another one."""
        for session in self.sessions:
            session.push_leader(group.group_id, group.leader_id, group.term)

    def replica_deleted(self, replica: Replica) -> None:
        """Nothing is read from it any more, nor is its word on who leads worth anything."""
        for session in self.sessions:
            session.drop_held(replica.state)
            session.push_leader(replica.group.group_id, None, replica.group.term)

    def update_replicas(self, groups: Iterable[RaftReplica]) -> None:
        """Whether they have readers, and how old these want to see things.

        Routers read from the replicas in their own AZ; from others only when they must, which those replicas notice.
        """
        settings = self._settings
        is_read = any(session.az == settings.az for session in self.sessions)
        delay_s = in_force(self._catalog.newest(), "replica_delay_ms", settings.replica_delay_ms) / 1000
        for group in groups:
            # Every node acts on the catalog, so it needs each change at once.
            is_catalog = group.group_id == CATALOG_PARTITION
            group.is_read = is_read or is_catalog
            group.late_commits.delay_s = 0.0 if is_catalog else delay_s
