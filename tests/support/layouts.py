"""Small cluster layouts, and surveys of them, for tests of the commands that change nodes."""

from collections.abc import Collection

from local.clients.status_probe import NodeResponse
from local.data_dir.member_record import Members
from local.status.member_discovery import Survey
from wire import catalog_pb2 as pb
from wire import data_pb2


def layout_of(nodes: int = 3, version: int = 1) -> pb.Catalog:
    """Active nodes n1, n2, ... in az-a, az-b and az-c in turn. The first three hold partitions 0 to 4."""
    layout = pb.Catalog(version=version)
    for index in range(nodes):
        layout.nodes.add(id=f"n{index + 1}", az=f"az-{'abc'[index % 3]}", address=f"127.0.0.1:{7101 + index}")
    for partition in range(5):
        layout.partitions.add(id=partition, replicas=["n1", "n2", "n3"])
    return layout


def survey_of(layout: pb.Catalog, *, silent: Collection[str] = (), leaderless: Collection[int] = ()) -> Survey:
    """n2 leads all partitions that have a leader."""
    responses = []
    for node in layout.nodes:
        status = data_pb2.NodeStatus(node_id=node.id)
        for partition in layout.partitions:
            if node.id in partition.replicas:
                is_leader = node.id == "n2" and partition.id not in leaderless
                status.replicas.add(partition=partition.id, role="leader" if is_leader else "follower", term=1)
        responses.append(NodeResponse(node.id, None if node.id in silent else status))
    return Survey(layout, Members().with_layout(layout, ()).nodes(()), tuple(responses))
