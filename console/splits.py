"""The endpoints of the console's split buttons and of `trizone partition split --at`.

Invariant: a request names its split point, so repeating it cannot split twice.
"""

import re
from dataclasses import asdict
from typing import Any

import orjson

from console.loop_bridge import LoopBridge
from dynamo.errors import DynamoError, validation
from dynamo.keys import KeySchema, partition_hash
from dynamo.values import canonical_value
from runtime.json_type import Json
from services.capacity.switch_api import find_table
from topology.base.ring import HASH_BYTES, PARTITIONS_MAX
from topology.placement.partition_tree import CAUSES, branches, family_of
from topology.placement.splits import child_at
from wire import catalog_pb2 as pb
from wire.data_pb2 import NodeStatus


class SplitBridge(LoopBridge):
    """Request a split of `partition` at `first_hash`, and return the `child`'s id. The split runs in the background."""

    def split(self, request: Json) -> bytes:
        """Plan the split of `partition` at `first_hash`. Returns the `child`; the split follows in the background."""
        return orjson.dumps(self._run(self._split(request)))

    def key_hash(self, request: Json, region: str) -> bytes:
        """Return the `hash` of the partition key value `key` in `table`."""
        return orjson.dumps(self._run(self._key_hash(request, region)))

    async def _split(self, request: Json) -> Json:
        cluster, plan = self._cluster, plan_of(request)
        await cluster.confirm()
        plan.count_max = cluster.settings.partitions.count_limit
        result = await cluster.command(pb.CatalogCommand(split_partition=plan))
        if result.outcome != pb.CATALOG_OK:
            raise validation(f"cannot split partition {plan.partition}: {result.reason}")
        await cluster.confirm()
        return {"child": child_at(cluster.copy.catalog, plan.partition, plan.first_hash)}

    async def _key_hash(self, request: Json, region: str) -> Json:
        name, key = request.get("table"), request.get("key")
        if not isinstance(name, str) or not isinstance(key, str):
            raise validation("expected the strings table and key")
        await self._cluster.confirm()
        return {"hash": hash_of(find_table(self._cluster, region, name).key_schema, key).hex()}


def plan_of(request: Json) -> pb.SplitPartition:
    """Build the catalog command for a split request. Raises DynamoError."""
    partition, first_hash = request.get("partition"), request.get("first_hash")
    if type(partition) is not int or not 0 <= partition <= PARTITIONS_MAX:
        raise validation("partition must be the number of a partition")
    if not isinstance(first_hash, str) or not re.fullmatch(f"[0-9a-fA-F]{{{2 * HASH_BYTES}}}", first_hash):
        raise validation(f"first_hash must be {2 * HASH_BYTES} hexadecimal digits")
    return pb.SplitPartition(partition=partition, first_hash=bytes.fromhex(first_hash))


def hash_of(schema: KeySchema, text: str) -> bytes:
    """Return the hash of a partition key value that is written as in DynamoDB JSON. Raises DynamoError."""
    attribute = schema.partition
    try:
        key = {attribute.name: canonical_value({attribute.type: text})}
        return partition_hash(KeySchema(attribute, None, schema.hash_key).item_key_of_key(key))
    except DynamoError as error:
        raise validation(
            f"invalid value for the partition key {attribute.name} of type {attribute.type}: {error.message}"
        ) from error


def family_view(layout: pb.Catalog, nodes: list[NodeStatus]) -> list[dict[str, Any]]:
    """Return the rows of the console's partition tree."""
    family = family_of(layout, nodes)
    lines = branches(family)
    return [
        asdict(one)
        | {
            "branch": lines[one.id],
            "cause": one.reason and CAUSES[one.reason],
            "pending_cause": one.pending_split and CAUSES[one.pending_split.reason],
        }
        for one in family
    ]
