"""The reply to `endpoints`: the cache nodes that clients should use, by IP address.

Invariant: exactly one entry always has the role of leader, because clients send nothing without a leader. Any node can
be given that role, because every node accepts writes.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from dax.cache.state import NodeState
from dax.protocol.session import Endpoint
from topology.settings.dax import CacheNodeSettings, DaxSettings

# A container may get a new address when it restarts.
RESOLVE_INTERVAL_S: Final = 1.0

Address = IPv4Address | IPv6Address


def addresses_of(host: str) -> list[str]:
    """Resolve a host name with the system's resolver. Blocks, and raises OSError."""
    return [str(found[4][0]) for found in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]


def _parse(text: str) -> Address | None:
    try:
        address = ip_address(text)
    except ValueError:
        return None
    # A dual-stack socket reports IPv4 addresses in IPv6 form.
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def _is_wildcard(host: str) -> bool:
    return (address := _parse(host)) is not None and address.is_unspecified


class Endpoints:
    """Lists the cache nodes for clients. `resolve` runs `addresses_of` in a thread."""

    def __init__(self, settings: DaxSettings, state: NodeState, resolve: Callable[[str], Awaitable[list[str]]]) -> None:
        self._nodes = settings.nodes
        self._own = settings.node(state.node_id)
        self._state = state
        self._resolve = resolve
        self._resolved: dict[str, Address] = {}

    @property
    def named_nodes(self) -> list[CacheNodeSettings]:
        """The nodes whose addresses must be resolved."""
        return [node for node in self._nodes if not node.advertised_address and _parse(node.host) is None]

    async def keep_resolved(self, node: CacheNodeSettings) -> None:
        """Resolve a node's host name until cancelled."""
        while True:
            await self.resolve(node)
            await asyncio.sleep(RESOLVE_INTERVAL_S)

    async def resolve(self, node: CacheNodeSettings) -> None:
        """Resolve a node's host name, preferring IPv4 as clients do. On failure, the last address is kept."""
        with suppress(OSError, UnicodeError):
            if found := [address for text in await self._resolve(node.host) if (address := _parse(text))]:
                self._resolved[node.host] = min(found, key=lambda address: (address.version, address.packed))

    def listed(self, local_ip: str) -> list[Endpoint]:
        """Return the endpoints for a client that has connected to this node at `local_ip`."""
        state, local = self._state, _parse(local_ip)
        addresses = {
            node.id: address
            for node in self._nodes
            if node.id in state.live_nodes and node is not self._own and (address := self._address_of(node, local))
        }
        if not (state.is_draining and addresses) and (own := self._address_of(self._own, local) or local):
            addresses = {state.node_id: own, **addresses}
        leader_id = state.leader_id if state.leader_id in addresses else next(iter(addresses), "")
        return [
            Endpoint(
                node_id=number,
                host=node.advertised_address or node.host,
                address=addresses[node.id].packed,
                port=node.advertised_port or node.port,
                is_leader=node.id == leader_id,
                zone=node.az,
                leader_session=state.epoch,
            )
            for number, node in enumerate(self._nodes, start=1)
            if node.id in addresses
        ]

    def _address_of(self, node: CacheNodeSettings, local: Address | None) -> Address | None:
        if node.advertised_address:
            return _parse(node.advertised_address)
        # The client has reached this machine at `local`, and the node listens there too.
        is_here = local is not None and node.host == self._own.host and _is_wildcard(node.bind_host)
        if local is not None and is_here and (local.version == 4 or ":" in node.bind_host):
            return local
        address = _parse(node.host) or self._resolved.get(node.host)
        return None if address is None or address.is_unspecified else address
