"""The endpoints of `trizone throttle`.

Invariant: the response to a change names every connected router or cache node that may not obey it yet.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from threading import Event
from typing import Final

import orjson

from console.loop_bridge import LoopBridge
from runtime.json_type import Json
from services.capacity.switch_api import describe_throttling, set_throttling
from services.jobs.cluster import Cluster
from wire import data_pb2 as pb
from wire.channels import Channels, node_reply
from wire.services import ADMIN_STATUS

# How long a connected router has to load the new catalog, and the timeout for a node to report which routers have.
CONFIRM_S_MAX: Final = 3.0
STATUS_S_MAX: Final = 1.0
POLL_S: Final = 0.005


def routers_behind(statuses: Iterable[pb.NodeStatus], version: int) -> list[str]:
    """Return the connected routers and cache nodes that have not confirmed this catalog version to any node."""
    sessions = [router for status in statuses for router in status.routers]
    # A router's worker connects under the same id, and never confirms a version.
    confirmed = {one.router_id for one in sessions if one.catalog_version >= version}
    return sorted({one.router_id for one in sessions} - confirmed)


class ThrottlingBridge(LoopBridge):
    """Serves /api/throttling and /api/throttle. Both methods raise Refusal."""

    def __init__(
        self, cluster: Cluster, wait_s: float, own_region: str, addresses: Callable[[], Mapping[str, str]]
    ) -> None:
        """`addresses` returns the address of each node, keyed by id."""
        super().__init__(cluster, wait_s)
        self._own_region = own_region
        self._addresses = addresses

    def report(self) -> bytes:
        return orjson.dumps(self._run(describe_throttling(self._cluster)))

    def switch(self, request: Json) -> bytes:
        """Switch throttling on or off, and wait for the routers. The response lists those that are still
        `unconfirmed`.
        """
        report = self._run(set_throttling(self._cluster, request, self._own_region))
        return orjson.dumps(report | {"unconfirmed": self._await_routers(self._cluster.copy.version)})

    def _await_routers(self, version: int) -> list[str]:
        cluster, addresses = self._cluster, self._addresses()
        deadline_s = cluster.clock.monotonic() + CONFIRM_S_MAX
        with closing(Channels(addresses, cluster.certificates)) as channels:
            while True:
                calls = channels.start(ADMIN_STATUS, pb.StatusRequest(), pb.NodeStatus, STATUS_S_MAX)
                replies = {node: node_reply(call, node, cluster.cluster_id) for node, call in calls.items()}
                statuses = {node: reply for node, reply in replies.items() if isinstance(reply, pb.NodeStatus)}
                behind = routers_behind(statuses.values(), version)
                if not behind or cluster.clock.monotonic() >= deadline_s:
                    return behind
                channels.set_addresses({node: addresses[node] for node in statuses})
                Event().wait(POLL_S)
