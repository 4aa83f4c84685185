"""Fault rules for tests that send them directly to the nodes."""

from topology.base.faults import find_fault
from topology.settings.cluster import ClusterSettings
from wire.fault_rules import RulesByNode


def az_rules(settings: ClusterSettings, az: str, *, for_s: float) -> RulesByNode:
    isolate, nodes = find_fault("isolate"), {node.id: node.az for node in settings.nodes}
    return isolate.rules(isolate.checked({"victim": az, "for": for_s}), nodes, settings.routing_zones, f"az-{az}")
