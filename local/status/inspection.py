"""Queries every process of a cluster, for the commands that report or heal its faults."""

from dataclasses import dataclass, replace

from local.base.processes import ProcessTable, wait_for_end
from local.clients.cache_nodes import query_cache_nodes
from local.clients.status_probe import NodeResponse, RouterResponse, query_cluster, settings_with_all_routers
from local.data_dir.folder import ClusterFolder
from local.status.cluster_status import ClusterStatus, collect
from local.status.faults import FaultReport, fault_report
from local.status.member_discovery import require_recent_version
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from topology.status.faults import FAILS_WRITES
from wire.data_pb2 import NodeStatus

# Longer than a leadership transfer usually takes.
HAND_OVER_S = 0.2


@dataclass(frozen=True, slots=True)
class Inspection:
    settings: ClusterSettings
    nodes: list[NodeResponse]
    routers: list[RouterResponse]
    status: ClusterStatus
    report: FaultReport

    @property
    def statuses(self) -> list[NodeStatus]:
        return [response.status for response in self.nodes if response.status is not None]


def inspect_cluster(folder: ClusterFolder, *, rechecks: bool = False) -> Inspection:
    """Query the cluster, and record its current nodes in the data directory. Raises CommandError.

    With `rechecks`, a cluster that may just be transferring a leadership is queried again.
    """
    settings, cluster_id = settings_with_all_routers(folder), folder.cluster_id()
    nodes, routers = query_cluster(settings, cluster_id)
    require_recent_version(folder, nodes)
    pids = {record.name: record.pid for record in ProcessTable(folder.run_path).live(settings.zones)}
    cache_nodes = query_cache_nodes(settings.dax.nodes, cluster_id, operator_certificates(settings))
    found = collect(settings, cluster_id, nodes, routers, pids, cache_nodes)
    if rechecks and found.may_be_handing_over:
        wait_for_end([], HAND_OVER_S)
        return inspect_cluster(folder)
    if found.layout is not None:
        folder.record_layout(found.layout)
    report = fault_report(folder, settings, found, [one.status for one in nodes if one.status is not None])
    rows = tuple(
        replace(row, takes_writes=False, reason=FAILS_WRITES) if row.id in report.failing_routers else row
        for row in found.routers
    )
    # The nodes derive the leaders' AZ from the first router in cluster.yaml, even if that router was removed.
    found = replace(found, routers=rows, leaders_az=folder.founding_settings().leaders_az)
    return Inspection(settings, nodes, routers, found, report)
