"""The cluster.yaml of a test's cluster, and ports for it.

Called by testbed.harness.cluster. Invariant: no port is fixed: any number of test clusters run side by side, beside a
user's own.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Literal

import yaml

from local.settings.ports import free_ports
from local.settings.resolve import CACHE_NODE_PORTS

HOST = "127.0.0.1"
ZONES = ("az-a", "az-b", "az-c")
# Never bound: a new folder started with another HTTP port gets free ports for all of these (local.settings.resolve).
_FILE_PORT = 1024

Overrides = Mapping[str, object]
# True is `trizone up --secure`. The other two enable only the certificates, or only the access file.
Secure = bool | Literal["tls", "signatures"]


def node_names(count: int) -> list[str]:
    """n1, n2, ..."""
    return [f"n{number + 1}" for number in range(count)]


def settings_text(
    *, nodes: int, routers: int, overrides: Overrides, data_folders: Mapping[str, Path], first_port: int = _FILE_PORT
) -> str:
    """A cluster.yaml of `nodes` nodes, one after the other in the three AZs, and `routers` routers.

    `overrides` are further top-level sections, `data_folders` data folders by node id where not the usual one. Ports
    count up from `first_port`, two for each process.
    """
    ports = iter(range(first_port, first_port + 100))
    document: dict[str, object] = {
        "nodes": [
            {
                "id": name,
                "az": ZONES[number % len(ZONES)],
                "host": HOST,
                "port": next(ports),
                "metrics_port": next(ports),
                "data": str(data_folders.get(name, "")),
            }
            for number, name in enumerate(node_names(nodes))
        ],
        "routers": [
            {
                "id": f"r{number + 1}",
                "az": ZONES[number % len(ZONES)],
                "http_host": HOST,
                "http_port": next(ports),
                "metrics_port": next(ports),
            }
            for number in range(routers)
        ],
    }
    return yaml.safe_dump(with_leaders_spread(document | dict(overrides)), sort_keys=False)


def with_leaders_spread(document: Mapping[str, object]) -> dict[str, object]:
    """The same cluster.yaml, asking for spread leaders unless it says where: else the machine's cores would decide."""
    partitions = document.get("partitions") or {}
    if not isinstance(partitions, Mapping):
        return dict(document)  # whoever loads it says what is wrong
    return {**document, "partitions": {"leaders": "spread", **partitions}}


def with_cache_nodes(overrides: Overrides, count: int) -> Overrides:
    """The same sections with `count` cache nodes, spread over the AZs, unless `dax.nodes` is overridden."""
    if not count:
        return overrides
    ports = iter(range(_FILE_PORT + 200, _FILE_PORT + 300))
    nodes = [
        {"id": f"d{number + 1}", "az": ZONES[number % len(ZONES)]} | {key: next(ports) for key in CACHE_NODE_PORTS}
        for number in range(count)
    ]
    given = overrides.get("dax")
    return {**overrides, "dax": {"nodes": nodes, **(given if isinstance(given, Mapping) else {})}}


def with_security(overrides: Overrides, secure: Secure, access_file: Path, certificates: Path) -> Overrides:
    """The same sections with the `security` settings that `secure` stands for, unless they are overridden."""
    if not secure:
        return overrides
    section = {"encryption": "all"} if secure is True else {}
    section |= {"access_file": str(access_file)} if secure != "tls" else {}
    section |= {"certificates": str(certificates)} if secure != "signatures" else {}
    given = overrides.get("security")
    return {**overrides, "security": {**section, **(given if isinstance(given, Mapping) else {})}}


def free_http_port(folder: Path, count: int, taken: Collection[int] = ()) -> int:
    """The first of `count` consecutive free ports that a cluster may choose. Raises CommandError without any."""
    return free_ports(folder, HOST, count, taken, lambda _port: True)
