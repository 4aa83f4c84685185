"""Decides when the cluster level may rise, which requires every node and router to support the new level. Pure.

Invariant: the level is never lowered. A node that is not reporting therefore blocks a rise above the floor, unless
the node is marked as lost or the operator excludes it.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from wire import catalog_pb2, data_pb2
from wire.levels import FLOOR, LEVEL

# The level rises automatically after this long. Until then, the operator can still roll back to the old release.
FINISH_AFTER_S = 24 * 3600.0


def processes_behind(
    catalog: catalog_pb2.Catalog, reports: Iterable[data_pb2.NodeReport], level: int, without: Collection[str] = ()
) -> Iterator[str]:
    """Yield a description of each process that keeps the cluster below `level`. `reports` are from the live nodes."""
    reported = {report.node_id: report for report in reports}
    for node in catalog.nodes:
        if node.id not in reported:
            if node.id not in without and not node.lost:
                yield f"node {node.id} is not reporting"
        elif reported[node.id].level < level:
            yield f"node {node.id} runs an older version"
    routers = {router.router_id for report in reported.values() for router in report.routers if router.level < level}
    for router_id in sorted(routers):
        yield f"router {router_id} runs an older version"


@dataclass(slots=True)
class UpgradeWatch:
    """Tracks for how long this catalog leader has seen that every process supports a higher cluster level."""

    complete_since: float | None = None

    def due_level(self, catalog: catalog_pb2.Catalog, reports: Iterable[data_pb2.NodeReport], now: float) -> int:
        """Return the level to raise the cluster to now, or 0."""
        if catalog.level < FLOOR:
            # The catalog is an older release's, but no process below the floor can be connected.
            return FLOOR
        if catalog.level >= LEVEL or next(processes_behind(catalog, reports, LEVEL), ""):
            self.complete_since = None
            return 0
        if self.complete_since is None:
            self.complete_since = now
        return LEVEL if now - self.complete_since >= FINISH_AFTER_S else 0
