"""Gathers the list of active faults (topology.status.faults) for commands.

Invariant: a place that could not be checked is named, so that an empty list is never mistaken for a clean cluster.
"""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from local.base.errors import CommandError
from local.clients.console_api import ConsoleApi, NoResponse, Refused
from local.clients.faults import FaultClient
from local.data_dir.folder import ClusterFolder
from local.status.cluster_status import CacheNodeRow, ClusterStatus, NodeRow, RouterRow
from runtime.json_type import Json
from runtime.listening import reachable_host
from runtime.pauses import pause_of
from topology.base.addresses import join_address, split_address
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from topology.status.fault_links import Network
from topology.status.faults import ActiveFault, failing_routers, injected_faults, outage
from wire.channels import TIMED_OUT
from wire.data_pb2 import NodeStatus
from wire.http2.client import TLS_ERROR

RULES_TIMEOUT_S = 2.5


@dataclass(frozen=True, slots=True)
class FaultReport:
    faults: Sequence[ActiveFault] = ()
    # What could not be checked, and why.
    gaps: Sequence[str] = ()
    # The routers on which a request fault fails every write.
    failing_routers: frozenset[str] = frozenset()


def fault_client(folder: ClusterFolder, address: str) -> FaultClient:
    """Connect to the fault service of the node at `address`. Raises CommandError without a fault token."""
    host, port = split_address(address)
    certificates = operator_certificates(folder.settings())
    return FaultClient(join_address(reachable_host(host), port), folder.fault_token(), certificates)


def fault_report(
    folder: ClusterFolder, settings: ClusterSettings, found: ClusterStatus, statuses: Sequence[NodeStatus]
) -> FaultReport:
    """List the faults of a cluster. `statuses` come from the nodes that responded."""
    gaps: list[str] = []

    def rules_of(router: str) -> list[Json] | None:
        try:
            command = {"command": "list", "token": folder.fault_token()}
            api = ConsoleApi(settings, settings.router(router), found.cluster_id, RULES_TIMEOUT_S)
            return list(api.post("request-faults", command)["rules"])
        except (CommandError, NoResponse, Refused) as error:
            gaps.append(f"cannot get the request faults of router {router}: {error}")
            return None

    routers = [router.id for router in found.routers if router.responds and settings.fault_injection.enabled]
    with ThreadPoolExecutor(len(routers) or 1) as pool:
        rules = {
            name: some for name, some in zip(routers, pool.map(rules_of, routers), strict=True) if some is not None
        }
    network = Network({node.id: node.az for node in found.nodes}, settings.routing_zones)
    faults = [*_outages(found), *injected_faults(network, statuses, rules)]
    return FaultReport(faults, sorted(gaps), failing_routers(rules))


def _outages(found: ClusterStatus) -> Iterator[ActiveFault]:
    absent: dict[str, Sequence[NodeRow | RouterRow | CacheNodeRow]] = {
        # The cluster does not need a retired node, which is therefore listed only while its process is running.
        "node": [node for node in found.nodes if not node.up and (node.pid or not node.retired)],
        "router": [router for router in found.routers if not router.responds],
        "cache node": [node for node in found.cache_nodes if not node.up],
    }
    for role, rows in absent.items():
        for row in rows:
            is_silent = row.pid is not None or row.reason == TIMED_OUT or TLS_ERROR in row.reason
            yield outage(role, row.id, None if row.pid is None else pause_of(row.pid), is_silent=is_silent)
