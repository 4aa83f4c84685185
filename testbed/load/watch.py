"""Polls the cluster during a load test, so that the report can describe it and mark its faults and elections.

Invariant: polling runs on threads of the coordinating process, which neither sends nor times the measured requests.
"""

from __future__ import annotations

import threading
from contextlib import closing, suppress
from dataclasses import replace

from local.base.errors import CommandError
from local.clients.request_faults import RequestFaults
from local.clients.status_probe import NodeProbe, query_routers
from local.data_dir.folder import ClusterFolder
from local.status.cluster_status import collect
from runtime.clock import SystemClock
from testbed.harness.observations import FaultLog, LeaderLog, Symptom, outage
from testbed.load.result import Cluster, LoadResult
from topology.settings.certificates import operator_certificates
from wire.channels import TIMED_OUT
from wire.router_health import OWN_REASONS

NODE_INTERVAL_S, ROUTER_INTERVAL_S, NODE_TIMEOUT_S = 0.25, 0.5, 0.5


class ClusterWatch:
    """Watches a cluster from its creation until `stopping` is set. Times count from the monotonic time `zero_s`."""

    def __init__(self, folder: ClusterFolder, zero_s: float, stopping: threading.Event) -> None:
        self._folder, self._zero_s, self._stopping = folder, zero_s, stopping
        self._settings, self._cluster_id = folder.settings(), folder.cluster_id()
        self._certificates = operator_certificates(self._settings)
        self._cluster: Cluster | None = None
        self._leaders, self._node_faults, self._router_faults = LeaderLog(), FaultLog(), FaultLog()
        # A router responds slowly while a leader is missing, which must not delay the polls of the nodes.
        self._threads = [threading.Thread(target=poll, daemon=True) for poll in (self._poll_nodes, self._poll_routers)]
        for thread in self._threads:
            thread.start()

    def annotate(self, result: LoadResult) -> LoadResult:
        """Wait for the last polls, and return `result` with the observations."""
        for thread in self._threads:
            thread.join()
        if self._cluster is None:
            return replace(result, unwatched_reason="no node responded to status requests from this machine")
        faults = sorted(self._node_faults.spans() + self._router_faults.spans(), key=lambda fault: fault.began_s)
        leaders = tuple(self._leaders.changes)
        return replace(result, cluster=self._cluster, unwatched_reason=None, faults=tuple(faults), leaders=leaders)

    def _poll_nodes(self) -> None:
        with NodeProbe(self._settings.nodes, self._cluster_id, self._certificates) as probe:
            while not self._stopping.wait(NODE_INTERVAL_S):
                at_s = round(SystemClock.monotonic() - self._zero_s, 3)
                responses = probe.query_members(NODE_TIMEOUT_S)
                status = collect(self._settings, self._cluster_id, responses, (), {})
                self._node_faults.note_nodes(status.nodes, at_s)
                if self._cluster is None and status.layout is not None:
                    self._cluster = Cluster(
                        nodes={node.id: node.az for node in status.nodes},
                        routers={router.id: router.az for router in status.routers},
                        partitions=len(status.ranges),
                        durability=self._settings.durability,
                        compiled={node.id: node.compiled for node in status.nodes if node.up},
                        versions=tuple(sorted({str(node.status.program_level) for node in responses if node.status})),
                    )
                if self._cluster is not None:
                    self._leaders.note_leaders(status.partitions, at_s)

    def _poll_routers(self) -> None:
        listed: list[Symptom] = []
        with closing(RequestFaults(self._folder)) as rules:
            while not self._stopping.wait(ROUTER_INTERVAL_S):
                at_s = round(SystemClock.monotonic() - self._zero_s, 3)
                routers = query_routers(self._settings.routers, self._cluster_id, certificates=self._certificates)
                lost = [router for router in routers if not router.ready and router.reason not in OWN_REASONS]
                # Listing would wait long for a paused router, and fails without fault injection or its token.
                if self._settings.fault_injection.enabled and all(router.reason != TIMED_OUT for router in lost):
                    with suppress(CommandError):
                        listed = [Symptom("request fault", rule["router"], rule["text"]) for rule in rules.describe()]
                self._router_faults.note(listed + [outage(router.router_id, router.reason) for router in lost], at_s)
