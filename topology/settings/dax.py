"""The `dax` section of cluster.yaml: the cache nodes, and the sizes and TTLs of their caches."""

import ipaddress
import re
from typing import Annotated, Final

from pydantic import Field

from topology.base.addresses import Host, Identifier, ListenHost, Port, join_address
from topology.settings.functions import must_be
from topology.settings.values import Section

_MIB: Final = 1024 * 1024
# As on AWS: a leader and up to ten replicas.
NODES_MAX: Final = 11
TTL_MS_MAX: Final = 10**15
DEFAULT_TTL_MS: Final = 300_000

_CacheBytes = Annotated[int, Field(ge=4096, le=1024 * 1024 * _MIB)]
_Ttl = Annotated[int, Field(ge=0, le=TTL_MS_MAX)]
_CLUSTER_NAME_RULE: Final = "1 to 20 characters of a-z, 0-9 and -, beginning with a letter"
_ClusterName = Annotated[str, must_be(re.compile(r"[a-z][a-z0-9-]{0,19}").fullmatch, _CLUSTER_NAME_RULE)]
_ROLE_NAME_RULE: Final = "the name of a role, not its ARN: up to 64 letters, digits and _+=,.@-"
_RoleName = Annotated[str, must_be(re.compile(r"[A-Za-z0-9_+=,.@-]{0,64}").fullmatch, _ROLE_NAME_RULE)]


def _is_ip_address_or_empty(text: str) -> bool:
    try:
        return not text or not ipaddress.ip_address(text).is_unspecified
    except ValueError:
        return False


class CacheNodeSettings(Section):
    id: Identifier
    az: Identifier
    host: Host = "127.0.0.1"
    port: Port
    peer_port: Port
    metrics_port: Port
    listen_host: ListenHost = ""
    # Clients discard the endpoint that they were given, and connect to the addresses that the cluster reports.
    advertised_address: Annotated[str, must_be(_is_ip_address_or_empty, "an IP address")] = ""
    advertised_port: Annotated[int, Field(ge=0, le=65535)] = 0

    @property
    def bind_host(self) -> str:
        return self.listen_host or self.host

    @property
    def client_address(self) -> str:
        """`host:port` for DAX clients."""
        return join_address(self.advertised_address or self.host, self.advertised_port or self.port)

    @property
    def peer_address(self) -> str:
        """`host:port` of the gRPC service for other cache nodes, routers and commands."""
        return join_address(self.host, self.peer_port)


class DaxSettings(Section):
    """The `dax` section. If it has no nodes, the cluster runs without a cache."""

    name: _ClusterName = "trizone"
    nodes: Annotated[tuple[CacheNodeSettings, ...], Field(max_length=NODES_MAX)] = ()
    item_ttl_ms: _Ttl = DEFAULT_TTL_MS
    query_ttl_ms: _Ttl = DEFAULT_TTL_MS
    item_cache_bytes: _CacheBytes = 576 * _MIB
    query_cache_bytes: _CacheBytes = 64 * _MIB
    attribute_lists_max: Annotated[int, Field(ge=1, le=10_000_000)] = 100_000
    role: _RoleName = ""

    def node(self, node_id: str) -> CacheNodeSettings:
        """The cache node with this id. Raises KeyError."""
        for node in self.nodes:
            if node.id == node_id:
                return node
        raise KeyError(f"no cache node with id {node_id!r} in the settings")


def built_in_cache_nodes(azs: list[str]) -> tuple[CacheNodeSettings, ...]:
    """One cache node in each of the first three of these AZs."""
    return tuple(
        CacheNodeSettings(
            id=f"d{number}", az=az, port=8110 + number, peer_port=7300 + number, metrics_port=7400 + number
        )
        for number, az in enumerate(list(dict.fromkeys(azs))[:3], start=1)
    )
