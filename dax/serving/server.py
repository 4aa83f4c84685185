"""The state that the client connections of a cache node share: limits, the responder, and the set of connections."""

import asyncio
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal

from dax.cache.lru import Caches
from dax.serving.limits import Timeouts
from dax.serving.permissions import Permissions
from dax.serving.responder import Responder
from router.routing.catalog_copy import CatalogCopy
from runtime.clock import Clock
from runtime.memory import MemoryBudget
from runtime.tasks import TaskOwner

if TYPE_CHECKING:
    from dax.serving.connection import DaxConnection

DropReason = Literal["connections_max", "malformed", "memory", "timeout"]


@dataclass(slots=True, kw_only=True, eq=False)
class DaxServer:
    """The state shared by all client connections. `permissions` is None on a cluster without an access file."""

    responder: Responder
    permissions: Permissions | None
    caches: Caches
    copy: CatalogCopy
    clock: Clock
    tasks: TaskOwner
    buffers: MemoryBudget
    connections_max: int
    # If not empty, it replaces the region of every client.
    shared_region: str = ""
    timeouts: Timeouts = field(default_factory=Timeouts)
    # A closed connection stays here until its last request has ended, so this also limits the requests in progress.
    connections: set[DaxConnection] = field(default_factory=set)
    refused: set[DaxConnection] = field(default_factory=set)
    # The number of connections that were closed or refused because of a limit or their input.
    dropped: dict[DropReason, int] = field(default_factory=dict)
    # Set whenever a connection ends.
    connection_ended: asyncio.Event = field(default_factory=asyncio.Event)
    # The connections that have not yet sent hello, or a valid signature where one is required. Oldest first.
    _unauthenticated: dict[DaxConnection, None] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if self.permissions is not None:
            self.permissions.gate.access.listeners.append(self._access_changed)

    @property
    def has_clients(self) -> bool:
        return len(self.connections) > len(self._unauthenticated)

    def admit(self, connection: DaxConnection) -> bool:
        """Add a connection, evicting the oldest unauthenticated one if full. Returns False if there is no space."""
        if len(self.connections) >= self.connections_max:
            self.count_drop("connections_max")
            if not self._unauthenticated:
                return False
            oldest = next(iter(self._unauthenticated))
            self.forget(oldest)
            oldest.abort()
        self.connections.add(connection)
        self._unauthenticated[connection] = None
        return True

    def trust(self, connection: DaxConnection) -> None:
        self._unauthenticated.pop(connection, None)

    def forget(self, connection: DaxConnection) -> None:
        self.connections.discard(connection)
        self.refused.discard(connection)
        self._unauthenticated.pop(connection, None)
        self.connection_ended.set()

    def count_drop(self, reason: DropReason) -> None:
        self.dropped[reason] = self.dropped.get(reason, 0) + 1

    def _access_changed(self) -> None:
        for connection in self.connections:
            connection.hits.forget()
