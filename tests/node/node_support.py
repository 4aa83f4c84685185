"""Steps that many tests of a node share."""

from node.machine.state import PartitionState
from replication.ports import Store
from simulation.base.table import TABLE_ID, to_item
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2, log_pb2


def slow_down_syncs(cluster: QuietCluster, for_s: float = 1.0) -> None:
    """Make the syncs of all nodes slow, so that nothing commits for at least ten milliseconds from now."""
    for machine in cluster.machines.values():
        machine.slow_syncs_until = cluster.world.now + for_s


def make_leader(cluster: QuietCluster, node_id: str, *group_ids: int) -> None:
    for group_id in group_ids:
        if (leader := cluster.settle(group_id)).node_id != node_id:
            leader.host.start_transfer(group_id, node_id)
            cluster.run(1.0)
        assert cluster.settle(group_id).node_id == node_id


def propose(cluster: QuietCluster, group_id: int, entry: log_pb2.LogEntry) -> None:
    """Let the group's leader propose the entry in its next turn."""
    host = cluster.leader(group_id).host
    host.replicas[group_id].propose_own(entry)
    host.wake(group_id)


def put_in_group(group_id: int, value: str) -> data_pb2.Operation:
    """Return a PUT of the group's item `g<id>r0`. Different values get different request ids."""
    key, request_id = f"g{group_id}r0", f"{group_id}{value}".encode().ljust(16)
    fields = {"key": key.encode(), "item": to_item(key, value), "request_id": request_id}
    return data_pb2.Operation(kind=data_pb2.PUT, partition=group_id, table_id=TABLE_ID, **fields)


def end_turn(state: PartitionState, store: Store) -> None:
    """End a turn, as node.hosting.turn_scheduler does."""
    state.flush()
    store.write_batch()
    state.batch_written()


def stage_snapshot(source: PartitionState, target: PartitionState):
    """Copy a snapshot of `source` to `target`, and return the installer, which has not committed yet."""
    installer = target.begin_install()
    for key, value in source.snapshot():
        installer.put(key, value)
    return installer
