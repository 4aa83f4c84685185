"""A simulated operator who requests moves (the MOVE fault) and splits.

The operator sends the same requests as `trizone partition move`, follows redirects to the catalog's leader, and
requests only placements whose replicas are in different zones.
"""

import asyncio
import itertools
import random
from typing import Any, cast

import grpc
import grpc.aio

from simulation.cluster.assembly import Cluster
from topology.placement.assignment import CATALOG_PARTITION, REPLICAS
from topology.placement.moves import find, wanted_replicas
from wire import catalog_pb2, data_pb2, services

# Seconds at pace 1.
_CALL_TIMEOUT_S = 1.0
_TRIES_MAX = 6

type _Reply = data_pb2.MoveReply | data_pb2.NodeReply | data_pb2.SplitReply


class Operator:
    def __init__(self, cluster: Cluster, randomness: random.Random) -> None:
        self.accepted = 0
        self._cluster = cluster
        self._randomness = randomness

    def _targets(self) -> list[tuple[str, ...]]:
        by_zone: dict[str, list[str]] = {}
        for node_id, machine in self._cluster.machines.items():
            by_zone.setdefault(machine.az, []).append(node_id)
        choices = itertools.combinations(by_zone.values(), REPLICAS)
        return [target for zones in choices for target in itertools.product(*zones)]

    def move(self, group_id: int | None = None) -> None:
        """Request a new placement for a partition, by default a random one. It may be refused during another move."""
        if group_id is None:
            knobs = self._cluster.knobs
            groups = (*knobs.groups, *self._cluster.checks.ranges.children)
            moves_catalog = knobs.node_changes or not knobs.has_routers
            group_id = self._randomness.choice((CATALOG_PARTITION, *groups) if moves_catalog else groups)
        catalog = self._cluster.newest_catalog()
        partition = find(catalog, group_id) if catalog is not None else None
        if partition is None:
            return
        wanted = set(wanted_replicas(partition))
        others = [target for target in self._targets() if set(target) != wanted]
        if not others:
            # With three machines, there is no other placement.
            return
        target = self._randomness.choice(others)
        request = data_pb2.MoveRequest(partition=group_id, target_replicas=target)
        self._request(
            f"a move of partition {group_id} to {list(target)}", services.ADMIN_MOVE, request, data_pb2.MoveReply
        )

    def split(self, group_id: int, first_hash: bytes) -> None:
        """Request a split without waiting for it."""
        request = data_pb2.SplitRequest(partition=group_id, first_hash=first_hash)
        self._request(
            f"a split of partition {group_id} at {first_hash.hex()}", services.ADMIN_SPLIT, request, data_pb2.SplitReply
        )

    def drain(self, node_id: str) -> None:
        request = catalog_pb2.ChangeNode(node_id=node_id, change=catalog_pb2.DRAIN_NODE)
        self._request(f"a drain of {node_id}", services.ADMIN_SET_NODE, request, data_pb2.NodeReply)

    def _request(self, what: str, path: str, request: Any, reply_type: type[_Reply]) -> None:
        self._cluster.clients.loop.create_task(
            self._send_with_retries(what, path, request, reply_type), name="operator"
        )

    async def _send_with_retries(self, what: str, path: str, request: Any, reply_type: type[_Reply]) -> None:
        """Send the request until the catalog's leader accepts or refuses it, at most `_TRIES_MAX` times."""
        pace, node_id = self._cluster.knobs.pace, self._randomness.choice([*self._cluster.machines])
        for _ in range(_TRIES_MAX):
            reply = await self.call(node_id, path, request, reply_type)
            if reply is not None and (reply.accepted or reply.reason):
                self.accepted += reply.accepted and path == services.ADMIN_MOVE
                self._cluster.world.trace_event(
                    f"operator requests {what}: {'accepted' if reply.accepted else reply.reason}"
                )
                return
            node_id = (reply.leader if reply is not None else "") or self._randomness.choice([*self._cluster.machines])
            await asyncio.sleep(self._randomness.uniform(0.05, 0.3) * pace)

    async def call[Reply: _Reply](self, node_id: str, path: str, request: Any, reply_type: type[Reply]) -> Reply | None:
        """Call one node and return its reply, or None if the call fails."""
        cluster = self._cluster
        if node_id not in cluster.machines:
            return None
        channel = cluster.pipes.open_channel(cluster.clients)(cluster.machines[node_id].address)
        call = channel.unary_unary(
            path, request_serializer=type(request).SerializeToString, response_deserializer=reply_type.FromString
        )
        try:
            reply = await call(request, timeout=_CALL_TIMEOUT_S * cluster.knobs.pace)
        except grpc.aio.AioRpcError:
            return None
        return cast(Reply, reply)
