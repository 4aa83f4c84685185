"""The state and the counters of the cache nodes, as `trizone dax` and the console show them. Pure."""

from collections.abc import Iterator, Sequence
from typing import Final

from dax.control.nodes import Replies
from runtime.json_type import Json
from topology.settings.cluster import ClusterSettings
from topology.settings.dax import CacheNodeSettings
from topology.status.problems import Problem
from wire.channels import TIMED_OUT
from wire.dax_admin import why_not_caching
from wire.dax_pb2 import DaxCacheStatus, DaxStatus

CACHING: Final = "caching"
NOT_CACHING: Final = "not caching"
DOWN: Final = "down"
_SUMMED: Final = ("hits", "misses", "entries", "bytes", "bytes_max", "evictions")


def dax_report(settings: ClusterSettings, replies: Replies) -> Json:
    """Build the report from `replies`, which must cover every cache node. A figure that no node reported is None."""
    running = [reply for reply in replies.values() if isinstance(reply, DaxStatus)]
    # A leader that is cut off may not know yet that it has been replaced.
    leading = [one for one in running if one.leader_id == one.node_id]
    leader = max(leading, key=lambda one: one.epoch).node_id if leading else None
    nodes = [_node(settings, node, replies[node.id], leader) for node in settings.dax.nodes]
    endpoints = [node["endpoint"] for node in sorted(nodes, key=lambda node: node["state"] == DOWN)]
    return {
        "name": settings.dax.name,
        "endpoint": next(iter(endpoints), None),
        "leader": leader,
        "nodes": nodes,
        "total": _figures(running),
    }


def _node(settings: ClusterSettings, node: CacheNodeSettings, reply: DaxStatus | str, leader: str | None) -> Json:
    known = {"id": node.id, "az": node.az, "endpoint": settings.dax_endpoint_of(node)}
    if isinstance(reply, str):
        return known | {"role": None, "state": DOWN, "reason": reply} | _figures([])
    state = {"state": CACHING if reply.is_caching else NOT_CACHING, "reason": why_not_caching(reply)}
    return known | {"role": "leader" if node.id == leader else "replica"} | state | _figures([reply])


def _figures(running: Sequence[DaxStatus]) -> Json:
    return {
        "connections": sum(one.connections for one in running) if running else None,
        "item_cache": _cache([one.items for one in running]),
        "query_cache": _cache([one.queries for one in running]),
    }


def _cache(caches: Sequence[DaxCacheStatus]) -> Json | None:
    if not caches:
        return None
    sums = {name: sum(getattr(cache, name) for cache in caches) for name in _SUMMED}
    reads, ttls = sums["hits"] + sums["misses"], {cache.ttl_ms for cache in caches}
    return sums | {
        "hit_rate": sums["hits"] / reads if reads else None,
        "ttl_ms": ttls.pop() if len(ttls) == 1 else None,
    }


def dax_problems(report: Json) -> Iterator[Problem]:
    """Yield a problem for each node that is not caching."""
    for node in report["nodes"]:
        if node["state"] != CACHING:
            state = "not responding" if node["reason"] == TIMED_OUT else node["state"]
            yield Problem(f"cache node {node['state']}", f"cache node {node['id']} is {state}", node["reason"])
