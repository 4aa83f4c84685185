"""When the cluster's level may rise: as soon as every node and router reads the next one, and somebody says so. Pure.

Called by node.background.tables on the catalog's leader. Invariant: a level once written is never taken back, so a
process that nobody has heard of counts as one that cannot read it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from wire import catalog_pb2, data_pb2
from wire.levels import LEVEL

# Until then the programs from before may be started again, if the new ones disappoint.
FINISH_AFTER_S = 24 * 3600.0


def processes_behind(
    catalog: catalog_pb2.Catalog, reports: Iterable[data_pb2.NodeReport], level: int, without: Collection[str] = ()
) -> Iterator[str]:
    """Who keeps the cluster from `level`, and why, in words. `reports`: of the nodes that are alive."""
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
    """Since when this catalog leader has seen every process read a higher level."""

    complete_since: float | None = None

    def is_due(self, catalog: catalog_pb2.Catalog, reports: Iterable[data_pb2.NodeReport], now: float) -> bool:
        """Whether the level is to rise by itself."""
        if catalog.level >= LEVEL or next(processes_behind(catalog, reports, LEVEL), ""):
            self.complete_since = None
            return False
        if self.complete_since is None:
            self.complete_since = now
        return now - self.complete_since >= FINISH_AFTER_S
