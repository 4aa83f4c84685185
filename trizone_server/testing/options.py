"""The ini options and the marker, and their validation."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Literal

import pytest

from trizone_server.testing.errors import InvalidUsage

DEFAULT_REGION: Final = "us-east-1"
MARKER: Final = "trizone(seed=PATHS): load these files instead of those in trizone_seed; [] loads none"
_INT_TYPE_SINCE: Final = (8, 4)
_REGION_NAME: Final = re.compile(r"[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?")


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """How to start the cluster. None leaves a setting to the settings file or to its default."""

    region: str
    regions: tuple[str, ...]
    partitions: int | None
    durability: str | None
    dax: bool
    secure: bool
    config: Path | None


def add_options(parser: pytest.Parser, pytest_version: tuple[int | str, ...]) -> None:
    """Declare the ini options. A type that this pytest does not know would break every run, so "paths" is not used."""
    parser.addini("trizone_seed", "files with the tables and items that each test starts with", type="args")
    parser.addini("trizone_region", f"region of the seed and the clients (default: AWS_REGION or {DEFAULT_REGION})")
    parser.addini("trizone_regions", "regions that each get a cluster of their own", type="args")
    number: Literal["int", "string"] = "int" if pytest_version[:2] >= _INT_TYPE_SINCE else "string"
    parser.addini("trizone_partitions", "number of partitions (default: 1)", type=number, default=None)
    parser.addini("trizone_durability", "sync or os (default: os)")
    parser.addini("trizone_dax", "start DAX cache nodes", type="bool")
    parser.addini("trizone_secure", "use TLS, check signatures and encrypt all tables", type="bool")
    parser.addini("trizone_config", "a cluster.yaml with further settings")


def read_options(config: pytest.Config, environment: Mapping[str, str]) -> Options:
    """The options of this pytest run. Raises InvalidUsage."""
    values: dict[str, Any] = {}
    for name in ("region", "regions", "partitions", "durability", "dax", "secure", "config"):
        try:
            values[name] = config.getini(f"trizone_{name}")
        except (TypeError, ValueError) as error:
            raise InvalidUsage(f"trizone_{name}: {error}") from None
    regions = tuple(name for word in values["regions"] for name in word.split(",") if name)
    inherited = environment.get("AWS_REGION") or environment.get("AWS_DEFAULT_REGION") or DEFAULT_REGION
    region = values["region"] or (regions[0] if regions else inherited)
    if not _REGION_NAME.fullmatch(region):
        raise InvalidUsage(f"trizone_region: {region!r} is not a region name")
    if len(regions) == 1:
        raise InvalidUsage("trizone_regions needs at least two regions; to choose the only one, use trizone_region")
    if regions and region not in regions:
        raise InvalidUsage(f"trizone_region: {region} is not one of trizone_regions ({', '.join(regions)})")
    if values["durability"] not in ("", "sync", "os"):
        raise InvalidUsage(f"trizone_durability must be sync or os, not {values['durability']!r}")
    partitions = "" if values["partitions"] is None else str(values["partitions"])
    if partitions and not (partitions.isdecimal() and int(partitions) >= 1):
        raise InvalidUsage(f"trizone_partitions must be at least 1, not {partitions}")
    return Options(
        region=region,
        regions=regions,
        partitions=int(partitions) if partitions else None,
        durability=values["durability"] or None,
        dax=bool(values["dax"]),
        secure=bool(values["secure"]),
        config=_base(config) / values["config"] if values["config"] else None,
    )


def seed_paths(config: pytest.Config, marker: pytest.Mark | None) -> list[Path]:
    """The seed of one test. Raises InvalidUsage."""
    if marker is None:
        return [_base(config) / path for path in config.getini("trizone_seed")]
    seed: Any = marker.kwargs.get("seed")
    paths: list[Any] = list(seed) if isinstance(seed, list | tuple) else [seed]
    if marker.args or len(marker.kwargs) != 1 or not all(isinstance(path, str | os.PathLike) for path in paths):
        raise InvalidUsage('the marker trizone takes only paths, as in @pytest.mark.trizone(seed=["tables.json"])')
    return [_base(config) / path for path in paths]


def _base(config: pytest.Config) -> Path:
    """The directory to which pytest resolves the paths of ini options."""
    return config.inipath.parent if config.inipath else config.invocation_params.dir
