"""Modules that users, deployment files or running clusters of earlier versions start by name keep their names."""

from importlib.util import find_spec
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
# The documents show these after `python -m`.
COMMANDS = ("dax", "node", "router", "services", "simulation", "trizone_server")
# Compose files, Kubernetes manifests and the image start these.
IN_CONTAINERS = ("deploy.dax", "deploy.extra", "deploy.pod", "deploy.secure", "deploy.single")
# A process that was started before an upgrade of the package may start these after it.
CHILDREN = ("local.control", "local.forking.server", "local.temporary.janitor", "trizone_server.run")


@pytest.mark.unit
@pytest.mark.parametrize("name", [*COMMANDS, *IN_CONTAINERS, *CHILDREN])
def test_entry_point_modules_of_earlier_releases_still_exist(name: str) -> None:
    spec = find_spec(name)
    if spec and spec.submodule_search_locations:
        spec = find_spec(f"{name}.__main__")
    assert spec is not None
    assert Path(spec.origin).is_relative_to(ROOT)
