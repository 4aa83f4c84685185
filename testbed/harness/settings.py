"""Generates the cluster.yaml of a test cluster and finds free ports for it.

Invariant: no port is fixed, so any number of test clusters can run alongside each other and the user's own cluster.
"""

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Literal

import yaml

from local.settings.ports import free_ports
from local.settings.resolve import CACHE_NODE_PORTS

HOST = "127.0.0.1"
ZONES = ("az-a", "az-b", "az-c")
# A placeholder that is never bound. When a new data folder is started with a different HTTP port,
# local.settings.resolve replaces all ports with free ones.
_FILE_PORT = 1024

Overrides = Mapping[str, object]
# True acts like `trizone up --secure`. "tls" enables only the certificates, and "signatures" only the access file.
Secure = bool | Literal["tls", "signatures"]


def node_names(count: int) -> list[str]:
    return [f"n{number + 1}" for number in range(count)]


def settings_text(
    *, nodes: int, routers: int, overrides: Overrides, data_folders: Mapping[str, Path], first_port: int = _FILE_PORT
) -> str:
    """Generate a cluster.yaml with the given numbers of nodes and routers, assigned to three AZs in turn.

    `overrides` are additional top-level sections, and `data_folders` overrides the data folders of some nodes. Ports
    count up from `first_port`, two for each node and three for each router.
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
                "grpc_port": next(ports),
                "metrics_port": next(ports),
            }
            for number in range(routers)
        ],
    }
    return yaml.safe_dump(with_leaders_spread(document | dict(overrides)), sort_keys=False)


def with_leaders_spread(document: Mapping[str, object]) -> dict[str, object]:
    """Default `partitions.leaders` to "spread", so that placement does not depend on the number of cores."""
    partitions = document.get("partitions") or {}
    if not isinstance(partitions, Mapping):
        return dict(document)  # the settings loader reports the error
    return {**document, "partitions": {"leaders": "spread", **partitions}}


def with_cache_nodes(overrides: Overrides, count: int) -> Overrides:
    """Add `count` cache nodes, spread over the AZs, unless `overrides` already sets `dax.nodes`."""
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
    """Add the `security` settings that `secure` selects. Settings in `overrides` take precedence."""
    if not secure:
        return overrides
    section = {"encryption": "all"} if secure is True else {}
    section |= {"access_file": str(access_file)} if secure != "tls" else {}
    section |= {"certificates": str(certificates)} if secure != "signatures" else {}
    given = overrides.get("security")
    return {**overrides, "security": {**section, **(given if isinstance(given, Mapping) else {})}}


def free_http_port(folder: Path, count: int, taken: Collection[int] = ()) -> int:
    """Return the first of `count` consecutive free ports. Raises CommandError if there is no such range."""
    return free_ports(folder, HOST, count, taken, lambda _port: True)
