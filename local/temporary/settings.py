"""The settings of a temporary cluster. Pure."""

from pathlib import Path
from typing import Final

from topology.settings.cluster import ClusterSettings

# Saving the capacity history is a write, which forces the pytest fixture to load its seed again.
LONE_ROUTER_SAVE_INTERVAL_MS: Final = 60_000


def for_tests(
    settings: ClusterSettings, directory: Path, *, is_users_file: bool, adds_dax: bool = False
) -> ClusterSettings:
    """Apply the defaults of a temporary cluster in `directory`, except where the user's settings file has a value.

    The default is one partition, so that a stream has one shard, like that of a small table on AWS. The leaders are in
    the AZ that the router reads from, so that reads are stale only when a test asks for it, whatever the number of
    cores. The nodes' data is always in `directory`, because the paths in a settings file may belong to a cluster whose
    data matters.
    """
    has_count = is_users_file and "count" in settings.partitions.model_fields_set
    has_durability = is_users_file and "durability" in settings.model_fields_set
    count, leaders = settings.partitions.count if has_count else 1, settings.partitions.leaders
    partitions = {"count": count, "leaders": "one_az" if leaders == "auto" else leaders}
    root_key_file = settings.security.root_key_file or str(directory / "keys" / "root.key")
    capacity = settings.capacity
    # Auto scaling waits one save interval after each period, so keep the interval if the user set either value.
    has_timing = is_users_file and bool({"save_interval_ms", "scaling_period_s"} & capacity.model_fields_set)
    # A single router can save rarely, because its reports include its own unsaved counts.
    if len(settings.routers) == 1 and not (has_timing or adds_dax or settings.dax.nodes):
        capacity = capacity.model_copy(update={"save_interval_ms": LONE_ROUTER_SAVE_INTERVAL_MS})
    # An added vector index becomes active as soon as it is built.
    waits = {"creating_ms", "backfilling_ms"} - (settings.vectors.model_fields_set if is_users_file else set())
    return settings.model_copy(
        update={
            "nodes": tuple(node.model_copy(update={"data": ""}) for node in settings.nodes),
            "partitions": settings.partitions.model_copy(update=partitions),
            "durability": settings.durability if has_durability else "os",
            "security": settings.security.model_copy(update={"root_key_file": root_key_file}),
            "capacity": capacity,
            "vectors": settings.vectors.model_copy(update=dict.fromkeys(waits, 0)),
            "fault_injection": settings.fault_injection.model_copy(update={"enabled": True}),
        }
    )
