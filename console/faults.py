"""Translates the console's fault buttons into fault rules, and sends the rules to the nodes.

Invariants: every fault except a kill expires automatically. Every fault requires the cluster's fault token, which the
router supplies only for its own user on its own machine.
"""

import hmac
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

from console.nodes import WRONG_TOKEN, send_fault_requests
from console.replies import Refusal
from router.routing.partition_map import PartitionMap
from topology.base.faults import find_fault
from topology.settings.cluster import ClusterSettings
from wire import faults_pb2 as pb
from wire.catalog_pb2 import Catalog
from wire.fault_rules import RulesByNode
from wire.tls import Certificates


@dataclass(frozen=True, slots=True)
class FaultTargets:
    """The AZ of each node and router, and the address of each node, all keyed by id."""

    nodes: Mapping[str, str]
    routers: Mapping[str, str]
    addresses: Mapping[str, str]


def require_fault_token(request: Mapping[str, Any], fault_token: str) -> None:
    """Raise Refusal unless the request's `token` equals `fault_token`. An empty `fault_token` matches nothing."""
    if not fault_token or not hmac.compare_digest(str(request.get("token")).encode(), fault_token.encode()):
        raise Refusal(HTTPStatus.UNAUTHORIZED, WRONG_TOKEN)


def fault_targets_of(settings: ClusterSettings, routing: PartitionMap | None, layout: Catalog) -> FaultTargets:
    """Take the routers from the settings, and the nodes from `routing` or `layout`, whichever is newer."""
    zones = {node.id: node.az for node in layout.nodes or settings.nodes}
    addresses = {node.id: node.address for node in layout.nodes}
    if routing is not None and routing.version > layout.version:
        zones, addresses = dict(routing.azs), dict(routing.addresses)
    # A founding node's address in the settings takes precedence over the catalog's.
    addresses |= {node.id: node.address for node in settings.nodes if node.id in zones}
    return FaultTargets(zones, settings.routing_zones, addresses)


def rules_for(request: Mapping[str, Any], targets: FaultTargets) -> RulesByNode:
    """Return the rules to send to each node for a fault request. Raises InvalidFault."""
    given = dict(request)
    fault = find_fault(given.pop("fault", None))
    values = fault.checked(given)
    rule_id = fault.zone_rule_id(values, (*targets.nodes, *targets.routers)) or secrets.token_hex(4)
    return fault.rules(values, targets.nodes, targets.routers, rule_id)


def apply_fault(
    request: Mapping[str, Any], targets: FaultTargets, token: str, certificates: Certificates | None = None
) -> dict[str, str]:
    """Inject a fault. Returns each node's error, or "" for success. Raises InvalidFault."""
    requests = {
        node: pb.SetFaultsRequest(rules=rules, keep=True) for node, rules in rules_for(request, targets).items()
    }
    return send_fault_requests(targets.addresses, requests, token, certificates)


def clear_faults(targets: FaultTargets, token: str, certificates: Certificates | None) -> dict[str, str]:
    """Remove all rules from all nodes. Returns each node's error, or "" for success."""
    requests = {node: pb.ClearFaultsRequest() for node in targets.nodes}
    return send_fault_requests(targets.addresses, requests, token, certificates)
