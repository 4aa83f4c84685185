"""Handles the calls from the other regions of a global table.

`ship` merges their writes. `settle` also reports whether this region has sent all its own writes up to a given time.

Invariant: the sender's membership and the epoch that the merge carries come from the same catalog version. Partitions
can therefore reject late writes from a removed region by their epoch, however stale a router's catalog is.
"""

from typing import TYPE_CHECKING, Final

from dynamo.errors import service_unavailable, validation
from dynamo.keys import PARTITION_HASH_BYTES
from services.global_tables.cursors import Cursors, last_written
from services.global_tables.groups import record_peer_message
from services.global_tables.membership import has_hand_over
from services.global_tables.merging import merge, outbox_id_of
from topology.catalog.global_tables import REPLICATION, epoch_of, job_id_of, peers_of
from topology.catalog.tables import TableInfo
from wire import catalog_pb2, data_pb2
from wire.versions import VERSION_BYTES, newest_time

if TYPE_CHECKING:
    from router.regions.link import RegionCall
    from services.jobs.cluster import Cluster, RegionHandler

SHIP: Final = "ship"
SETTLE: Final = "settle"


async def _merge_shipment(cluster: Cluster, call: RegionCall) -> tuple[TableInfo, catalog_pb2.GlobalTable, int]:
    """Validate and merge a Shipment. Returns the local table, its group and the shipment's clock."""
    shipment = data_pb2.Shipment.FromString(call.body)
    table, rows = cluster.copy.tables.find(call.target, shipment.table_name), shipment.rows
    group = None if table is None else table.global_table
    if table is None or group is None or group.own_id != shipment.receiver_id:
        raise service_unavailable(f"{call.target} does not have this replica")
    if shipment.sender_id not in (group.own_id, *(peer.id for peer in peers_of(group))):
        raise service_unavailable(f"{call.target} does not know the replica in {call.source}")
    if has_hand_over(group):
        await record_peer_message(cluster, table, shipment.sender_id)
    if not _are_well_formed(rows):
        raise validation("Every replicated write needs a key, an item and a version")
    ahead_ms = (max(shipment.clock, newest_time(rows)) >> 16) - cluster.clock.wall_ms()
    if ahead_ms > cluster.settings.regions.clock_ahead_max_ms:
        # These writes would push this region's versions into the future, so real time would not order writes.
        raise service_unavailable(
            f"Writes of {call.source} are held back: they are {ahead_ms // 1000} s ahead of {call.target}, "
            "more than regions.clock_ahead_max_ms"
        )
    await merge(cluster, table, rows, shipment.clock)
    return table, group, shipment.clock


def _are_well_formed(rows: data_pb2.VersionedRows) -> bool:
    return (
        len(rows.keys) == len(rows.items) == len(rows.versions)
        and set(map(len, rows.versions)) <= {VERSION_BYTES}
        and (not rows.keys or min(map(len, rows.keys)) > PARTITION_HASH_BYTES)
    )


async def ship(cluster: Cluster, call: RegionCall) -> bytes:
    """Merge a peer's writes, and respond once they are durable in this region."""
    await _merge_shipment(cluster, call)
    return b""


async def settle(cluster: Cluster, call: RegionCall) -> bytes:
    """Report whether this member has sent its peers all its writes up to the clock time in the call's Shipment.

    Returns `members_digest` if so, and otherwise empty bytes. The Shipment's clock is merged into this member's clock
    first, so that the member makes no more writes at or before that time.
    """
    await cluster.confirm()
    table, group, time = await _merge_shipment(cluster, call)
    states = await cluster.recording_states(outbox_id_of(cluster, table))
    job = await cluster.jobs.get(REPLICATION, job_id_of(group))
    due = {partition: min(time, last_written(state)) for partition, state in states.items()}
    is_sent = job is not None and all(
        Cursors(job.progress, peer).have_sent(epoch_of(group), due) for peer in peers_of(group)
    )
    return members_digest(group) if is_sent else b""


def members_digest(group: catalog_pb2.GlobalTable) -> bytes:
    """Return a digest of the members and their states, so that two regions can tell whether their views agree."""
    return b" ".join(sorted(b"%x:%d" % (member.id, member.state) for member in group.members))


METHODS: Final[dict[str, RegionHandler]] = {SHIP: ship, SETTLE: settle}
