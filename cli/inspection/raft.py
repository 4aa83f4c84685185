"""Collects a partition's Raft state for `trizone inspect raft`: from running nodes, and from the stores of the rest."""

from pathlib import Path
from typing import Any

from cli.console import note
from cli.inspection.reading import SalvageReader
from cli.inspection.replicas import partitions_in, read_replica, retired_in
from cli.inspection.stores import newest_catalog, node_folders, open_node_store
from cli.raft import members_of
from local.base.errors import CommandError
from local.clients.status_probe import NodeProbe
from local.data_dir.folder import ClusterFolder
from node.storage.linked_folder import lock_holder
from topology.settings.certificates import operator_certificates
from topology.status.raft_events import RaftHistory
from topology.status.raft_logs import partition_view
from wire import data_pb2 as pb


def read_partition(data: Path, partition: int) -> dict[str, Any]:
    """Return the `partition_view`. Raises CommandError."""
    folder, history = ClusterFolder(data), RaftHistory((partition,))
    settings = folder.settings()
    with NodeProbe(settings.nodes, folder.cluster_id(), operator_certificates(settings)) as probe:
        probe.query_members()
        replies = probe.query_raft(history)
    members = members_of(probe.layout if probe.layout.partitions else newest_catalog(data), partition)
    for node in [node for node, reply in replies.items() if isinstance(reply, str)]:
        try:
            if (path := node_folders(data).get(node)) and lock_holder(path) is None:
                with open_node_store(data, node) as store:
                    replies[node] = _stored(store, partition)
        except CommandError as error:
            note(f"cannot read the log of {node}: {error}")
    return partition_view(partition, members, replies, history.lines())


def _stored(store: SalvageReader, partition: int) -> pb.RaftReply | str:
    if partition not in partitions_in(store) or partition in retired_in(store):
        return pb.RaftReply()
    found = read_replica(store, partition)
    state = pb.RaftState(
        partition=partition,
        role="stopped",
        term=found.term,
        voted_for=found.vote,
        # The commit index is not stored, but everything that was applied was committed.
        commit_index=found.applied.applied_index,
        last_index=found.last_index,
        term_starts=found.term_starts,
    )
    return f"damaged: {found.damage[0]}" if found.damage else pb.RaftReply(replicas=[state])
