"""Removes a node from the cluster when it is stopped, so that scaling a Compose service down removes a node.

Used only with --leave-on-stop. Invariant: the node keeps serving until the cluster has removed it. If the removal
fails, the node shuts down normally and keeps its replicas.
"""

import asyncio
import contextlib
from typing import Final

from node.background.control_loop import ControlLoop
from node.hosting.host import NodeHost
from node.membership.planner import refusal
from runtime.clock import Clock
from runtime.logs import get_logger
from topology.placement import balance
from wire import catalog_pb2

log = get_logger()

# How long the node waits without a response from the catalog's leader, or without any move in progress.
STALL_S_MAX: Final = 15.0
_CHECK_S: Final = 0.2


async def leave(host: NodeHost, control: ControlLoop, clock: Clock, stop: asyncio.Event) -> None:
    """Request this node's removal. Return once `stop` is set (by the removal or a signal), or the removal fails."""
    log.info("node_leaves")
    began_at = moving_at = clock.monotonic()
    change = catalog_pb2.ChangeNode(node_id=host.settings.node_id, change=catalog_pb2.REMOVE_NODE)
    control.membership.wants_to_leave = True
    control.changed()
    while not stop.is_set():
        reason = refusal(host.catalog, catalog_pb2.CatalogCommand(change_node=change)) if host.catalog else ""
        now = clock.monotonic()
        if host.catalog and balance.receivers(host.catalog) & {host.settings.node_id, *host.manager.connected_peers}:
            moving_at = now
        if now - moving_at > STALL_S_MAX:
            reason = "no running node can take over its replicas, or their moves have stalled"
        if now - max(began_at, control.confirmed_at) > STALL_S_MAX:
            reason = "the catalog has no leader"
        if reason:
            log.error("node_cannot_leave", reason=reason)
            return
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(stop.wait(), _CHECK_S)
