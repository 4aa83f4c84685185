"""Reads the demand on a target. For the writes of a global table, it is the sum over all regions."""

import asyncio
from typing import Final

import orjson

from dynamo.errors import DynamoError, service_unavailable
from services.auto_scaling.targets import Address, Target, target_of
from services.auto_scaling.tracking import Window, demand_in
from services.capacity.history import read_minutes
from services.jobs.cluster import Cluster, RegionCall, RegionHandler
from topology.catalog.global_tables import peers_of

REGION_WAIT_S_MAX: Final = 2.0
_DEMAND: Final = "scaling_demand"


async def read_demand(cluster: Cluster, target: Target, window: Window) -> tuple[list[float], bool]:
    """Return the units per second in each period, and whether every region responded. Raises DynamoError."""
    own, group = await _own_demand(cluster, target, window), target.table.global_table
    if group is None or not target.is_write:
        return own, True
    regions = {peer.region for peer in peers_of(group)} - {target.table.region}
    responses = await asyncio.gather(*(_remote_demand(cluster, target, window, region) for region in sorted(regions)))
    known = [one for one in responses if one is not None]
    return [sum(period) for period in zip(own, *known, strict=True)], len(known) == len(responses)


async def _own_demand(cluster: Cluster, target: Target, window: Window) -> list[float]:
    minutes = await read_minutes(cluster, target.table, target.index, window.start_ms, window.end_ms)
    return demand_in(window, minutes, is_write=target.is_write)


async def _remote_demand(cluster: Cluster, target: Target, window: Window, region: str) -> list[float] | None:
    body = orjson.dumps([list(target.address), list(window)])
    try:
        response = await cluster.regions.call(target.table.region, region, _DEMAND, body, timeout_s=REGION_WAIT_S_MAX)
    except DynamoError:
        return None
    demand: list[float] = orjson.loads(response)
    return demand


async def _serve_demand(cluster: Cluster, call: RegionCall) -> bytes:
    address, window = orjson.loads(call.body)
    table = cluster.copy.tables.find(call.target, address[0])
    if table is None or (target := target_of(table, Address(*address))) is None:
        raise service_unavailable("the replica or its index does not exist in this region")
    return orjson.dumps(await _own_demand(cluster, target, Window(*window)))


METHODS: Final[dict[str, RegionHandler]] = {_DEMAND: _serve_demand}
