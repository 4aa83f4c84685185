"""Finds and compares the partitions of a running cluster, for `trizone inspect compare`."""

from collections.abc import Iterator
from pathlib import Path

from cli.raft import members_of
from local.base.errors import CommandError
from local.clients.replica_comparison import CALL_TIMEOUT_S, PartitionComparison, compare_partition
from local.clients.status_probe import NodeProbe
from local.data_dir.folder import ClusterFolder
from local.data_dir.ownership import require_own_ports
from topology.settings.certificates import operator_certificates


def compare_running(data: Path, partition: int | None) -> Iterator[PartitionComparison]:
    """Compare one partition, or all if it is None, including those that splits add meanwhile. Raises CommandError."""
    folder, compared = ClusterFolder(data), set[int]()
    require_own_ports(folder)
    settings = folder.settings()
    with NodeProbe(settings.nodes, folder.cluster_id(), operator_certificates(settings), CALL_TIMEOUT_S) as probe:
        while partition not in compared:
            down = {node.node_id: node.reason for node in probe.query_members(CALL_TIMEOUT_S) if node.status is None}
            if not probe.layout.partitions:
                reasons = "".join(f"; {node}: {reason}" for node, reason in down.items())
                raise CommandError(f"no node reports the cluster's partitions{reasons}", hint=folder.commands.status)
            wanted = {placed.id for placed in probe.layout.partitions} if partition is None else {partition}
            if wanted <= compared:
                return
            compared.add(number := min(wanted - compared))
            yield compare_partition(probe, number, members_of(probe.layout, number), down)
