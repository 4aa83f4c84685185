"""Builds the fault injection rules that `trizone fault`, chaos runs and the console send to nodes (node.faults).

Invariant: every rule expires after `for_s`, so the fault ends even if the process that set it dies.
"""

import secrets
from collections.abc import Collection, Mapping
from itertools import product
from typing import Any

from wire import faults_pb2 as pb

RulesByNode = dict[str, list[pb.FaultRule]]
_BOTH, _IN, _OUT = pb.FAULT_DIRECTION_BOTH, pb.FAULT_DIRECTION_IN, pb.FAULT_DIRECTION_OUT
# A direction as seen by the victims, and by the other end.
_DIRECTIONS = {"both": (_BOTH, _BOTH), "in": (_IN, _OUT), "out": (_OUT, _IN)}


def link_rule(*, for_s: float, id: str = "", peer: str = "", router: str = "", **effects: Any) -> pb.FaultRule:
    """Return a rule that disturbs the streams to a peer node or a router. `*` matches every node or router.

    `effects` are fields of LinkFault: cut, latency_ms, jitter_ms, loss_percent, bytes_per_s, reset, direction.
    """
    link = pb.LinkFault(peer=peer, router=router, **effects)
    return pb.FaultRule(id=id or secrets.token_hex(4), ttl_ms=round(for_s * 1000), link=link)


def machine_rule(*, for_s: float, id: str = "", **effects: Any) -> pb.FaultRule:
    """Return a rule that disturbs the node's machine or process. `effects` are fields of MachineFault."""
    return pb.FaultRule(id=id or secrets.token_hex(4), ttl_ms=round(for_s * 1000), machine=pb.MachineFault(**effects))


def link_rules(
    victims: Collection[str],
    others: Collection[str],
    routers: Collection[str],
    effects: Mapping[str, Any],
    *,
    direction: str = "both",
    for_s: float,
    id: str,
) -> RulesByNode:
    """Return each node's rules for the links between `victims` and `others`. Their ids start with `id`.

    Both nodes of a link get a cut, because a node that restarts loses its rules. Only the sender gets an effect that
    would add up, such as a delay. The rule for a link between a node and a router goes to the node.
    """
    at_both_ends = "cut" in effects or "reset" in effects
    rules: RulesByNode = {}
    for near, far, way in zip((victims, others), (others, victims), _DIRECTIONS[direction], strict=True):
        for node, name in product(near, far):
            is_sender_only = not at_both_ends and name not in routers
            if node in routers or (is_sender_only and way == _IN):
                continue
            end = {"router" if name in routers else "peer": name}
            rule = link_rule(
                for_s=for_s, id=f"{id}-{name}", direction=_OUT if is_sender_only else way, **end, **effects
            )
            rules.setdefault(node, []).append(rule)
    return rules
