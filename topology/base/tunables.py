"""Settings of cluster.yaml that a command may replace while the cluster runs: what holds now. Pure.

Asked by nodes and routers with each new catalog, where the commands' values are. Invariant: what a command said holds,
after restarts too, until another one gives the word back to the file.
"""

from __future__ import annotations

from typing import Final, Literal

from wire import catalog_pb2 as pb

# A replica delay just above what users can set. Followers are held back for a stale read that a rule has asked for
# (services.interception.holdback), so routers send all other reads to the leaders.
HELD_MS: Final = 600_001

Name = Literal["replica_delay_ms", "index_wait_ms", "stream_delay_ms", "stream_retention_ms"]
# The names are those in the catalog.
FIELDS: Final[dict[int, Name]] = {
    pb.REPLICA_DELAY_MS: "replica_delay_ms",
    pb.INDEX_WAIT_MS: "index_wait_ms",
    pb.STREAM_DELAY_MS: "stream_delay_ms",
    pb.STREAM_RETENTION_MS: "stream_retention_ms",
}


def override_of(catalog: pb.Catalog, name: Name) -> int | None:
    """What a command said; None: nothing."""
    value: int | None = getattr(catalog, name) if catalog.HasField(name) else None
    return value


def tune(catalog: pb.Catalog, name: Name, command: pb.Tuning) -> bool:
    """Apply a command to the field `name`. Returns whether that changed the catalog."""
    before = override_of(catalog, name)
    catalog.ClearField(name)
    if command.HasField("value"):
        setattr(catalog, name, command.value)
    return override_of(catalog, name) != before


def effective_value(catalog: pb.Catalog | None, name: Name, setting: int) -> int:
    """The value that holds, given what cluster.yaml says."""
    value = override_of(catalog, name) if catalog is not None else None
    return setting if value is None else value
