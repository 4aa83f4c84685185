"""Fault rules in one line each: what nodes are told to break (node.faults).

Made by `trizone fault`, chaos runs and the router's console. Invariant: every rule has an end (`for_s`), so that
whoever set it may die.
"""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from typing import Any

from wire import faults_pb2 as pb

# Node id -> its rules.
RulesByNode = dict[str, list[pb.FaultRule]]


def link_rule(*, for_s: float, id: str = "", peer: str = "", router: str = "", **effects: Any) -> pb.FaultRule:
    """A fault of the streams to a node, a router, or `*`: any of them.

    `effects` are fields of LinkFault: cut, latency_ms, jitter_ms, loss_percent, bytes_per_s, reset, direction.
    """
    link = pb.LinkFault(peer=peer, router=router, **effects)
    return pb.FaultRule(id=id or secrets.token_hex(4), ttl_ms=round(for_s * 1000), link=link)


def machine_rule(*, for_s: float, id: str = "", **effects: Any) -> pb.FaultRule:
    """A fault of the machine or its process; `effects` are fields of MachineFault."""
    return pb.FaultRule(id=id or secrets.token_hex(4), ttl_ms=round(for_s * 1000), machine=pb.MachineFault(**effects))


def az_rules(
    name: str, *, nodes: Mapping[str, str], routers: Mapping[str, str], for_s: float, latency_ms: int = 0
) -> RulesByNode:
    """What every node must be told so that AZ `name` is cut off or, with `latency_ms`, that much later for the others.

    `nodes` and `routers` are AZs by id. A cut is kept on both sides: a node that is started again within the time has
    forgotten its rules, the others have not. Delays add up: each is made where a frame is sent, or at the node beside a
    router. Raises KeyError for an AZ that is none.
    """
    if name not in nodes.values() and name not in routers.values():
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
