"""`trizone init` for the Compose profile `dax`: `python -m deploy.dax --config FILE`.

Run by compose.yaml, and used by deploy.secure. It adds the profile's cache nodes to the ordinary settings, so that
clusters with and without them share one cluster.yaml.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import yaml

from local.base.errors import CommandError
from local.settings.config_file import read_settings

PROFILE: Final = "dax"
PROFILES_VARIABLE: Final = "COMPOSE_PROFILES"
# The AZ of each cache node. A cache node's id is also its service name.
ZONES: Final = {"d1": "az-a", "d2": "az-b", "d3": "az-c"}


def with_cache_nodes(text: bytes, environment: Mapping[str, str]) -> bytes:
    """Add the cache nodes to a valid settings file, if the profile is enabled and the file lists none."""
    if PROFILE not in environment.get(PROFILES_VARIABLE, "").split(","):
        return text
    document = yaml.safe_load(text)
    section = document["dax"] if isinstance(document.get("dax"), dict) else {}
    nodes = section.get("nodes") or [
        {
            "id": name,
            "az": az,
            "host": f"{name}.{az}",
            "listen_host": "0.0.0.0",
            "port": 8111,
            "peer_port": 7101,
            "metrics_port": 7201,
            "advertised_address": environment["TRIZONE_DAX_ADDRESS"],
            "advertised_port": int(environment[f"TRIZONE_{name.upper()}_PORT"]),
        }
        for name, az in ZONES.items()
    ]
    return yaml.safe_dump(document | {"dax": section | {"nodes": nodes}}, encoding="utf-8")


def initialize(text: bytes, *options: str) -> int:
    """Run `trizone init` with these settings, and return its exit status."""
    with tempfile.NamedTemporaryFile(suffix=".yaml") as config:
        config.write(text)
        config.flush()
        return subprocess.run(["trizone", "init", "--config", config.name, *options], check=False).returncode


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m deploy.dax", description="Prepare settings with cache nodes.")
    parser.add_argument("--config", type=Path, required=True, help="settings file")
    config = parser.parse_args(arguments).config
    try:
        # Validate the user's own file first, so that errors have its line numbers.
        read_settings(config)
        return initialize(with_cache_nodes(config.read_bytes(), os.environ))
    except (CommandError, OSError) as error:
        raise SystemExit(str(error)) from error


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
