"""The ini options and the marker, and their validation."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, Literal

import pytest

from .errors import InvalidUsage

DEFAULT_REGION: Final = "us-east-1"
NO_REPEATS_MARKER: Final = "no_trizone_repeats: an exploration must not repeat this test's calls into the application"
MARKER: Final = "trizone(seed=PATHS, seed_parameters=DICT): replace trizone_seed ([] loads none), or set its parameters"
EXEMPTING_MARKER: Final = "no_trizone: exempt this test from trizone_autouse"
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
    account_id: str | None = None
    # The control URL of an existing cluster. `endpoints` overrides the router URLs that the cluster reports.
    connect: str = field(default="", repr=False)
    endpoints: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Seed:
    """The data that a test starts with. If `paths` is None, the cluster's own startup seed is used."""

    paths: Sequence[Path] | None = None
    parameters: Mapping[str, str] = field(default_factory=dict)


def add_options(parser: pytest.Parser, pytest_version: tuple[int | str, ...]) -> None:
    """Declare the ini options. A type that this pytest does not know would break every run, so "paths" is not used."""
    parser.addini("trizone_autouse", "give every test the cluster, unless it is marked no_trizone", type="bool")
    parser.addini("trizone_seed", "files with the tables and items that each test starts with", type="args")
    parser.addini("trizone_seed_parameters", "NAME=VALUE for the parameters of the seed's files", type="args")
    parser.addini("trizone_region", f"region of the seed and the clients (default: AWS_REGION or {DEFAULT_REGION})")
    parser.addini("trizone_regions", "regions that each get a cluster of their own", type="args")
    number: Literal["int", "string"] = "int" if pytest_version[:2] >= _INT_TYPE_SINCE else "string"
    parser.addini("trizone_partitions", "number of partitions (default: 1)", type=number, default=None)
    parser.addini("trizone_durability", "sync or os (default: os)")
    parser.addini("trizone_account_id", "AWS account in the cluster's ARNs (default: 000000000000)")
    parser.addini("trizone_dax", "start DAX cache nodes", type="bool")
    parser.addini("trizone_secure", "use TLS, check signatures and encrypt all tables", type="bool")
    parser.addini("trizone_config", "a cluster.yaml with further settings")
    parser.addini("trizone_connect", "control URL of a running cluster to use (overridden by TRIZONE_CONNECT)")
    parser.addini("trizone_connect_endpoints", "URLs of that cluster's routers, if its ports are mapped", type="args")
    parser.addini("trizone_repeats", "let an exploration repeat calls (default: true)", type="bool", default=True)
    parser.addini("trizone_watching", "let an exploration watch responses (default: true)", type="bool", default=True)
    parser.addini("trizone_allow_hosts", "hosts to which an exploration may send messages again", type="args")
    parser.addini("trizone_accepted", "file with the findings that do not fail a run (default: trizone-accepted.txt)")


def add_flags(parser: pytest.Parser) -> None:
    add = parser.getgroup("trizone", "finding bugs with DynamoDB faults").addoption
    add("--trizone-explore", action="store_true", help="rerun passing tests with one fault each, and report bugs")
    add("--trizone-budget", type=float, metavar="SECONDS", help="start no further rerun after this time")
    add("--trizone-json", metavar="FILE", help="write the results of the exploration as JSON")
    add("--trizone-junit", metavar="FILE", help="write the results of the exploration as JUnit XML")
    add("--trizone-replay", metavar="TOKEN", help="run the selected tests with the fault of a finding")


def read_ini(config: pytest.Config, name: str, error_type: type[Exception] = InvalidUsage) -> Any:
    """Return the value of an option. Raises `error_type` with the option's name, which pytest's own error lacks."""
    try:
        return config.getini(name)
    except (TypeError, ValueError, pytest.UsageError) as error:
        raise error_type(f"{name}: {error}") from None


def read_options(config: pytest.Config, environment: Mapping[str, str]) -> Options:
    """The options of this pytest run. Raises InvalidUsage."""
    values: dict[str, Any] = {}
    for name in (
        "region",
        "regions",
        "partitions",
        "durability",
        "account_id",
        "dax",
        "secure",
        "config",
        "connect",
        "connect_endpoints",
    ):
        values[name] = read_ini(config, f"trizone_{name}")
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
    account_id = str(values["account_id"])
    if account_id and not re.fullmatch(r"[0-9]{12}", account_id):
        raise InvalidUsage(f"trizone_account_id must be 12 digits, not {account_id!r}")
    # Before pytest 8, an option that is not set is an empty list.
    partitions = "" if values["partitions"] in (None, []) else str(values["partitions"])
    if partitions and not (partitions.isdecimal() and int(partitions) >= 1):
        raise InvalidUsage(f"trizone_partitions must be at least 1, not {partitions}")
    connect = environment.get("TRIZONE_CONNECT") or values["connect"]
    endpoints = environment.get("TRIZONE_CONNECT_ENDPOINTS") or " ".join(values["connect_endpoints"])
    if connect and values["config"]:
        raise InvalidUsage("trizone_config cannot be applied to a running cluster; start that cluster with --config")
    if endpoints and not connect:
        raise InvalidUsage("the endpoints of a running cluster are set, but trizone_connect or TRIZONE_CONNECT is not")
    return Options(
        region=region,
        regions=regions,
        partitions=int(partitions) if partitions else None,
        durability=values["durability"] or None,
        account_id=account_id or None,
        dax=bool(values["dax"]),
        secure=bool(values["secure"]),
        config=_base(config) / values["config"] if values["config"] else None,
        connect=connect.strip(),
        endpoints=tuple(endpoints.replace(",", " ").split()),
    )


def seed_of(config: pytest.Config, markers: Iterable[pytest.Mark]) -> Seed:
    """Return the seed of a test with these markers, which are ordered closest first. Raises InvalidUsage.

    The closest marker that has `seed` gives the paths. Parameters from more distant markers, or from the configuration
    file, were meant for a different seed and are then ignored.
    """
    parameters: dict[str, str] = {}
    for marker in markers:
        seed, own = marker.kwargs.get("seed", ()), marker.kwargs.get("seed_parameters", {})
        paths: list[Any] = list(seed) if isinstance(seed, list | tuple) else [seed]
        is_known = marker.kwargs and marker.kwargs.keys() <= {"seed", "seed_parameters"} and not marker.args
        if not is_known or not all(isinstance(path, str | os.PathLike) for path in paths):
            example = '@pytest.mark.trizone(seed=["template.yaml"], seed_parameters={"Stage": "test"})'
            raise InvalidUsage(f"the marker trizone takes only paths and parameters, as in {example}")
        if not isinstance(own, Mapping) or not all(isinstance(text, str) for pair in own.items() for text in pair):
            raise InvalidUsage("the marker's seed_parameters must be a dict of strings")
        parameters = {**own, **parameters}
        if "seed" in marker.kwargs:
            return Seed([_base(config) / path for path in paths], parameters)
    configured = {}
    for pair in config.getini("trizone_seed_parameters"):
        name, equals, value = pair.partition("=")
        if not (name and equals):
            raise InvalidUsage(f"trizone_seed_parameters: expected NAME=VALUE, got {pair!r}")
        configured[name] = value
    return Seed([_base(config) / path for path in config.getini("trizone_seed")] or None, configured | parameters)


def _base(config: pytest.Config) -> Path:
    """The directory to which pytest resolves the paths of ini options."""
    return config.inipath.parent if config.inipath else config.invocation_params.dir
