"""Admin.Split, the call behind `trizone partition split`."""

from collections.abc import Awaitable, Callable

from node.hosting.host import NodeHost
from node.membership.service import Context
from topology.placement import splits
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2


class SplitService:
    def __init__(
        self, host: NodeHost, commit: Callable[[catalog_pb2.CatalogCommand, Context], Awaitable[None]]
    ) -> None:
        """`commit` commits a command in the catalog's group, or aborts the call."""
        self._host = host
        self._commit = commit

    async def split(self, request: data_pb2.SplitRequest, context: Context) -> data_pb2.SplitReply:
        """Plan a split. A request can be retried safely only if it has a `first_hash`."""
        catalog, group = self._host.catalog, self._host.replicas.groups.get(CATALOG_PARTITION)
        if catalog is None or group is None or not group.is_ready_leader:
            return data_pb2.SplitReply(leader=(group.leader_id if group is not None else None) or "")
        plan = catalog_pb2.SplitPartition(
            partition=request.partition, first_hash=request.first_hash, count_max=self._host.settings.partitions_max
        )
        if not plan.first_hash and request.partition in splits.ring_of(catalog).ids:
            plan.first_hash = splits.middle_of(catalog, request.partition)
        command = catalog_pb2.CatalogCommand(split_partition=plan)
        if not (reason := splits.refusal(catalog, command)):
            await self._commit(command, context)
            catalog = self._host.catalog or catalog
            # A concurrent command may have come first.
            reason = splits.refusal(catalog, command)
        child = 0 if reason else splits.child_at(catalog, plan.partition, plan.first_hash)
        return data_pb2.SplitReply(accepted=bool(child), reason=reason, child=child)
