"""Polls the cluster during a load test, so that the report can describe it and mark its faults and elections.

Invariant: polling runs on threads of the coordinating process, which neither sends nor times the measured requests.
"""

import threading
from dataclasses import replace

from load.result import Cluster, LoadResult
from local.clients.status_probe import NodeProbe
from local.data_dir.folder import ClusterFolder
from local.status.cluster_status import collect
from runtime.clock import SystemClock
from testbed.harness.observations import FaultLog, LeaderLog
from testbed.harness.router_watch import RouterWatch
from topology.settings.certificates import operator_certificates

# A poll costs the nodes CPU time, so polls are frequent only while there is a fault to time.
HEALTHY_INTERVAL_S, FAULT_INTERVAL_S, NODE_TIMEOUT_S = 1.0, 0.25, 0.5


class ClusterWatch:
    """Watches a cluster from its creation until `stopping` is set. Times count from the monotonic time `zero_s`."""

    def __init__(self, folder: ClusterFolder, zero_s: float, stopping: threading.Event) -> None:
        self._zero_s, self._stopping = zero_s, stopping
        self._settings, self._cluster_id = folder.settings(), folder.cluster_id()
        self._certificates = operator_certificates(self._settings)
        self._cluster: Cluster | None = None
        self._leaders, self._faults = LeaderLog(), FaultLog()
        self._routers = RouterWatch(folder, zero_s, stopping)
        self._thread = threading.Thread(target=self._poll_nodes, name="nodes", daemon=True)
        self._thread.start()

    def annotate(self, result: LoadResult) -> LoadResult:
        """Wait for the last polls, and return `result` with the observations."""
        self._thread.join()
        if self._cluster is None:
            return replace(result, unwatched_reason="no node responded to status requests from this machine")
        faults = sorted(self._faults.spans() + self._routers.spans(), key=lambda fault: fault.began_s)
        leaders = tuple(self._leaders.changes)
        return replace(result, cluster=self._cluster, unwatched_reason=None, faults=tuple(faults), leaders=leaders)

    def _poll_nodes(self) -> None:
        with NodeProbe(self._settings.nodes, self._cluster_id, self._certificates) as probe:
            is_last, interval_s = False, 0.0
            while not is_last:
                is_last = self._stopping.wait(interval_s)
                at_s = round(SystemClock.monotonic() - self._zero_s, 3)
                responses = probe.query_members(NODE_TIMEOUT_S)
                status = collect(self._settings, self._cluster_id, responses, (), {})
                self._faults.note_nodes(status.nodes, at_s)
                interval_s = FAULT_INTERVAL_S if self._faults.active else HEALTHY_INTERVAL_S
                if self._cluster is None and status.layout is not None:
                    self._cluster = Cluster(
                        nodes={node.id: node.az for node in status.nodes},
                        routers={router.id: router.az for router in status.routers},
                        partitions=len(status.ranges),
                        durability=self._settings.durability,
                        compiled={node.id: node.compiled for node in status.nodes if node.up},
                        levels=tuple(sorted({node.status.program_level for node in responses if node.status})),
                    )
                if self._cluster is not None:
                    self._leaders.note_leaders(status.partitions, at_s)
