"""Which nodes `endpoints` lists, which of them is the leader, and at which addresses."""

import asyncio
from ipaddress import ip_address
from typing import Any

import pytest

from dax.cache.state import NodeState
from dax.serving.endpoints import Endpoints
from runtime.clock import ManualClock
from topology.settings.dax import DaxSettings, built_in_cache_nodes

pytestmark = pytest.mark.unit


def endpoints_of(dns: dict[str, list[str]], *changes: dict[str, Any]) -> tuple[Endpoints, NodeState]:
    """The endpoints as d1 sees them, with one live node for each of `changes`."""
    nodes = zip(built_in_cache_nodes(["a", "b", "c"]), changes, strict=False)
    settings = DaxSettings(nodes=tuple(node.model_copy(update=change) for node, change in nodes))
    state = NodeState(settings, "d1", "cluster", ManualClock())
    state.live_nodes = tuple(node.id for node in settings.nodes)

    async def resolve(host: str) -> list[str]:
        if host not in dns:
            raise OSError("unknown host")
        return dns[host]

    return Endpoints(settings, state, resolve), state


def addresses(endpoints: Endpoints, local_ip: str) -> list[str]:
    for node in endpoints.named_nodes:
        asyncio.run(endpoints.resolve(node))
    return [f"{ip_address(endpoint.address)} {endpoint.port}" for endpoint in endpoints.listed(local_ip)]


@pytest.mark.parametrize(
    ("live", "leader", "is_draining", "listed", "listed_leader"),
    [
        pytest.param("d1 d2 d3", "d2", False, [1, 2, 3], 2, id="all are up"),
        pytest.param("d1 d3", "", False, [1, 3], 1, id="no leader"),
        pytest.param("d1 d3", "d2", False, [1, 3], 1, id="the leader is draining"),
        pytest.param("d2 d9", "d2", False, [1, 2], 2, id="the leader has not seen this node yet"),
        pytest.param("d1 d2 d3", "d3", True, [2, 3], 3, id="this replica is draining"),
        pytest.param("d2 d3", "d1", True, [2, 3], 2, id="this leader is draining"),
        pytest.param("", "d2", True, [1], 1, id="all are draining"),
    ],
)
def test_endpoint_list_has_exactly_one_leader(
    live: str, leader: str, is_draining: bool, listed: list[int], listed_leader: int
) -> None:
    endpoints, state = endpoints_of({}, {}, {}, {})
    state.live_nodes, state.leader_id, state.is_draining, state.epoch = tuple(live.split()), leader, is_draining, 7
    found = endpoints.listed("127.0.0.1")
    assert [endpoint.node_id for endpoint in found] == listed
    assert [endpoint.node_id for endpoint in found if endpoint.is_leader] == [listed_leader]
    assert {endpoint.leader_session for endpoint in found} == {7}


@pytest.mark.parametrize(
    ("first", "second", "local_ip", "expected"),
    [
        pytest.param({}, {}, "::1", ["127.0.0.1 8111", "127.0.0.1 8112"], id="literal hosts"),
        pytest.param(
            {"listen_host": "0.0.0.0", "advertised_address": "192.0.2.1", "advertised_port": 1},
            {"host": "unknown", "advertised_address": "2001:db8::2"},
            "192.0.2.9",
            ["192.0.2.1 1", "2001:db8::2 8112"],
            id="advertised addresses",
        ),
        pytest.param(
            {"listen_host": "::"},
            {"listen_host": "0.0.0.0"},
            "::ffff:192.0.2.9",
            ["192.0.2.9 8111", "192.0.2.9 8112"],
            id="one machine, all interfaces",
        ),
        pytest.param(
            {"listen_host": "::"},
            {"listen_host": "0.0.0.0"},
            "2001:db8::9",
            ["2001:db8::9 8111", "127.0.0.1 8112"],
            id="a peer without IPv6",
        ),
        pytest.param(
            {"host": "own", "listen_host": "0.0.0.0"},
            {"host": "peer", "listen_host": "0.0.0.0"},
            "192.0.2.9",
            ["192.0.2.9 8111", "192.0.2.2 8112"],
            id="containers",
        ),
        pytest.param({"host": "unknown"}, {"host": "unknown"}, "192.0.2.9", ["192.0.2.9 8111"], id="unresolved names"),
    ],
)
def test_discovery_returns_node_addresses_that_the_client_can_reach(
    first: dict[str, Any], second: dict[str, Any], local_ip: str, expected: list[str]
) -> None:
    endpoints, _ = endpoints_of({"own": ["192.0.2.1"], "peer": ["2001:db8::2", "192.0.2.2"]}, first, second)
    assert addresses(endpoints, local_ip) == expected


def test_peer_address_follows_dns_and_is_kept_when_a_lookup_fails() -> None:
    dns: dict[str, list[str]] = {}
    endpoints, _ = endpoints_of(dns, {}, {"host": "peer"})
    for address in ("192.0.2.2", "192.0.2.3"):
        dns["peer"] = [address]
        assert addresses(endpoints, "127.0.0.1")[1] == f"{address} 8112"
    dns.clear()
    assert addresses(endpoints, "127.0.0.1")[1] == "192.0.2.3 8112"
