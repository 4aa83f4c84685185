"""Settings of cluster.yaml that a command can override at run time.

Overrides are stored in the catalog, so they survive restarts and last until another command clears them.
"""

from typing import Final, Literal

from wire import catalog_pb2 as pb

# A replica delay just above the maximum that users can set. It means that followers are held back for an injected stale
# read (services.interception.holdback), so routers send all other reads to the leaders.
HELD_MS: Final = 600_001

Name = Literal["replica_delay_ms", "index_wait_ms", "stream_delay_ms", "stream_retention_ms"]
# The values are field names of the Catalog message.
FIELDS: Final[dict[int, Name]] = {
    pb.REPLICA_DELAY_MS: "replica_delay_ms",
    pb.INDEX_WAIT_MS: "index_wait_ms",
    pb.STREAM_DELAY_MS: "stream_delay_ms",
    pb.STREAM_RETENTION_MS: "stream_retention_ms",
}


def override_of(catalog: pb.Catalog, name: Name) -> int | None:
    """Return the value that a command has set, or None if there is no override."""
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
    """Return the catalog's override if there is one, and otherwise `setting`, the value from cluster.yaml."""
    value = override_of(catalog, name) if catalog is not None else None
    return setting if value is None else value


def delays_of(catalog: pb.Catalog) -> pb.Catalog:
    """Return only the catalog's version and the delays and pauses that commands have injected."""
    return pb.Catalog(
        version=catalog.version,
        index_delay_ms=catalog.index_delay_ms,
        replica_delay_ms=override_of(catalog, "replica_delay_ms"),
        stream_delay_ms=override_of(catalog, "stream_delay_ms"),
        region_links=catalog.region_links,
    )
