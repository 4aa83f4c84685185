"""Sends shipments from a member to its peers."""

from services.global_tables.hashes import public_rows
from services.global_tables.merging import outbox_id_of
from services.jobs.cluster import Cluster
from topology.catalog.global_tables import epoch_of, peers_of
from topology.catalog.tables import TableInfo
from wire import catalog_pb2, data_pb2


class Sender:
    """A member's table, outbox, epoch and peers as of one catalog version. The table must have an outbox."""

    def __init__(self, cluster: Cluster, table: TableInfo, group: catalog_pb2.GlobalTable) -> None:
        self.cluster = cluster
        self.table = table
        self.group = group
        self.outbox_id = outbox_id_of(cluster, table)
        self.epoch = epoch_of(group)
        self.peers = peers_of(group)

    async def send(
        self, member: catalog_pb2.Member, method: str, *, rows: data_pb2.VersionedRows | None = None, clock: int = 0
    ) -> bytes:
        """Send a Shipment to `member` and return the response. Raises DynamoError."""
        if rows is not None:
            rows = await public_rows(self.table.key_schema, rows, self.cluster.offload)
        shipment = data_pb2.Shipment(
            table_name=self.table.name, sender_id=self.group.own_id, receiver_id=member.id, rows=rows, clock=clock
        )
        body = shipment.SerializeToString()
        return await self.cluster.regions.call(self.table.region, member.region, method, body, is_delayed=False)
