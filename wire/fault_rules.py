"""Builds the fault injection rules that `trizone fault`, chaos runs and the console send to nodes (node.faults).

Invariant: every rule expires after `for_s`, so the fault ends even if the process that set it dies.
"""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from typing import Any

from wire import faults_pb2 as pb

RulesByNode = dict[str, list[pb.FaultRule]]


def link_rule(*, for_s: float, id: str = "", peer: str = "", router: str = "", **effects: Any) -> pb.FaultRule:
    """Return a rule that disturbs the streams to a peer node or a router. `*` matches every node or router.

    `effects` are fields of LinkFault: cut, latency_ms, jitter_ms, loss_percent, bytes_per_s, reset, direction.
    """
    link = pb.LinkFault(peer=peer, router=router, **effects)
    return pb.FaultRule(id=id or secrets.token_hex(4), ttl_ms=round(for_s * 1000), link=link)


def machine_rule(*, for_s: float, id: str = "", **effects: Any) -> pb.FaultRule:
    """Return a rule that disturbs the node's machine or process. `effects` are fields of MachineFault."""
    return pb.FaultRule(id=id or secrets.token_hex(4), ttl_ms=round(for_s * 1000), machine=pb.MachineFault(**effects))


def az_rules(
    name: str, *, nodes: Mapping[str, str], routers: Mapping[str, str], for_s: float, latency_ms: int = 0
) -> RulesByNode:
    """Return each node's rules to isolate AZ `name` or, with `latency_ms`, to delay its traffic with other AZs.

    `nodes` and `routers` map ids to AZs. Both nodes of a link get a cut, because a node that restarts loses its rules.
    Only the sending node gets a delay, because two delays would add up. The rule for a link between a node and a router
    always goes to the node. A router whose AZ is empty is outside every AZ. Raises KeyError for an unknown AZ.
    """
    if not name or name not in (*nodes.values(), *routers.values()):
        raise KeyError(f"there is no AZ {name!r} in this cluster")
    prefix = f"slow-{name}" if latency_ms else f"az-{name}"
    effects: dict[str, Any] = {"latency_ms": latency_ms} if latency_ms else {"cut": True}
    peer_direction = pb.FAULT_DIRECTION_OUT if latency_ms else pb.FAULT_DIRECTION_BOTH
    rules: RulesByNode = {}
    for node, az in nodes.items():
        is_inside = az == name
        own = [
            link_rule(for_s=for_s, id=f"{prefix}-{peer}", peer=peer, direction=peer_direction, **effects)
            for peer, peer_az in nodes.items()
            if (peer_az == name) != is_inside
        ]
        own += [
            link_rule(for_s=for_s, id=f"{prefix}-{router}", router=router, **effects)
            for router, router_az in routers.items()
            if (router_az == name) != is_inside
        ]
        if own:
            rules[node] = own
    return rules
