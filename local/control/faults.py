"""The faults that a test has injected, and their combined effect on one cluster. Pure.

Invariant: the effect depends only on which faults are active, so faults can overlap and end in any order.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, Literal

from local.base.errors import EXIT_USAGE, CommandError
from local.clients.faults import ANY, OUT
from topology.base.faults import Arguments, Fault, find_fault, processes_named
from topology.settings.cluster import REPLICA_DELAY_MS_MAX, ClusterSettings
from wire.fault_rules import RulesByNode, link_rule

# The maximum lifetime of a fault rule on a node.
RULE_S: Final = 600.0
DELAY_S_MAX: Final = REPLICA_DELAY_MS_MAX / 1000

Delay = Literal["replicas", "indexes", "streams"]
# Two regions, in alphabetical order.
Link = tuple[str, str]
# A region and a table, or ALL_TABLES.
ThrottleTarget = tuple[str, str | None]
ALL_TABLES: Final[ThrottleTarget] = ("", None)


@dataclass(frozen=True, slots=True)
class Throttle:
    """The unvalidated arguments of a throttle fault, as for `trizone throttle --left`. The router validates them."""

    left: object = None
    is_frozen: object = False
    index: object = None


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultEffect:
    """The effect of one fault, or the combined effect of several."""

    # The key of the cluster that it applies to. None: every cluster.
    cluster: str | None = None
    killed: frozenset[str] = frozenset()
    paused: frozenset[str] = frozenset()
    # Nodes that exit when they next use their disk. Healing restarts them.
    failing: frozenset[str] = frozenset()
    # Rules from the table of faults. The cluster may be unable to serve while they last.
    rules: tuple[RulesByNode, ...] = ()
    cut_zones: frozenset[str] = frozenset()
    # Nodes carry out the routers' requests, but their responses do not arrive.
    drops_responses: bool = False
    delays_ms: Mapping[Delay, int] = field(default_factory=dict)
    paused_links: frozenset[Link] = frozenset()
    throttles: Mapping[ThrottleTarget, Throttle] = field(default_factory=dict)


def combined(faults: Iterable[FaultEffect], cluster: str) -> FaultEffect:
    """Return the combined effect of all `faults` on one cluster.

    If two delays are of the same kind, the longer applies. If two throttles are on the same table, the later applies.
    """
    own = [fault for fault in faults if fault.cluster in (None, cluster)]
    return FaultEffect(
        cluster=cluster,
        killed=frozenset(name for fault in own for name in fault.killed),
        paused=frozenset(name for fault in own for name in fault.paused),
        failing=frozenset(name for fault in own for name in fault.failing),
        rules=tuple(rules for fault in own for rules in fault.rules),
        cut_zones=frozenset(zone for fault in own for zone in fault.cut_zones),
        drops_responses=any(fault.drops_responses for fault in own),
        delays_ms=dict(sorted(delay for fault in own for delay in fault.delays_ms.items())),
        paused_links=frozenset(link for fault in own for link in fault.paused_links),
        throttles={target: throttle for fault in own for target, throttle in fault.throttles.items()},
    )


def rules_of(fault: FaultEffect, settings: ClusterSettings) -> RulesByNode:
    """The fault rules of each node.

    Routers stay on the healthy side of a cut, because AWS's load balancer sends clients to a zone that works.
    """
    zones = {node.id: node.az for node in settings.nodes}
    isolate, routers = find_fault("isolate"), dict.fromkeys(settings.routing_zones, "")
    cuts = {f"az-{zone}": isolate.checked({"victim": zone, "for": RULE_S}) for zone in sorted(fault.cut_zones)}
    parts = [*fault.rules, *(isolate.rules(values, zones, routers, id) for id, values in cuts.items())]
    rules = {node: [rule for part in parts for rule in part.get(node, ())] for node in zones}
    if fault.drops_responses:
        for own in rules.values():
            own.append(link_rule(for_s=RULE_S, id="responses", router=ANY, direction=OUT, cut=True))
    return rules


def effect_of(kind: Fault, values: Arguments, settings: ClusterSettings, id: str) -> tuple[FaultEffect, RulesByNode]:
    """Return the lasting effect of a fault from the table, and the rules to send only once. Raises InvalidFault."""
    if kind.name == "kill":
        return FaultEffect(killed=frozenset(processes_named(values["victim"], settings.zones))), {}
    zones = {node.id: node.az for node in settings.nodes}
    # A rule that has acted expires at once, because any unknown rule stops `heal` from waiting for the recovery.
    rules = kind.rules({**values, "for": 0.001 if kind.acts_once else values["for"]}, zones, settings.routing_zones, id)
    if kind.name == "pause":
        return FaultEffect(paused=frozenset(rules)), {}
    if kind.stops_node:
        return FaultEffect(failing=frozenset(rules)), rules
    return (FaultEffect(), rules) if kind.acts_once else (FaultEffect(rules=(rules,)), {})


def delay_ms_of(seconds: object) -> int:
    """Validate a test's delay in seconds, and convert it to milliseconds. Raises CommandError."""
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0.001 <= seconds <= DELAY_S_MAX:
        message = f"seconds must be a number from 0.001 to {DELAY_S_MAX:g}, not {seconds!r}"
        raise CommandError(message, hint="omit it to keep the delay until the fault is healed", exit_code=EXIT_USAGE)
    return round(seconds * 1000)
