"""Loads cluster.yaml: fills in the built-in processes, validates it, and reports the line of each error.

Invariant: a file that loads describes a cluster that can run. Unworkable settings are rejected here, so that they are
not discovered under load.
"""

from functools import lru_cache
from typing import Any

from pydantic import (
    BaseModel,
    ValidationError,
)
from pydantic_core import ErrorDetails

from runtime.spelling import did_you_mean
from topology.settings import cross_checks
from topology.settings.cluster import LISTS, ClusterSettings, NodeSettings, RouterSettings
from topology.settings.dax import built_in_cache_nodes
from topology.settings.error_messages import reason_of
from topology.settings.yaml_lines import Document, InvalidFile, Path, Problem, parse

_PARSED_FILES_MAX = 8


class SettingsError(InvalidFile):
    """An invalid cluster.yaml."""


def _with_built_in_processes(given: dict[str, Any]) -> dict[str, Any]:
    """Fill in `nodes` and `routers` where the file omits them or leaves them empty, as in the shipped cluster.yaml."""
    nodes, routers = given.get("nodes"), given.get("routers")
    if nodes is None:
        nodes = tuple(
            NodeSettings(id=f"n{number}", az=f"az-{letter}", port=7100 + number, metrics_port=7200 + number)
            for number, letter in enumerate("abc", start=1)
        )
    try:
        azs = [NodeSettings.model_validate(node).az for node in nodes] or ["az-a"]
    except ValidationError, TypeError:
        azs = ["az-a"]  # the mistake in `nodes` is reported by the caller
    if routers is None:
        router = RouterSettings(id="r1", http_port=8000, grpc_port=8100, metrics_port=7211)
        # Only the default cluster has a regional router. With the user's own nodes, it is in the first node's AZ.
        routers = (router if given.get("nodes") is None else router.model_copy(update={"az": azs[0]}),)
    return given | {"nodes": nodes, "routers": routers, "dax": _with_built_in_cache_nodes(given.get("dax", False), azs)}


def _with_built_in_cache_nodes(section: Any, azs: list[str]) -> Any:
    """Expand the `dax` section. An empty value or `true` selects the default cache nodes, and `false` none."""
    if section is False:
        return {}
    section = {} if section is None or section is True else section
    if isinstance(section, dict) and section.get("nodes") is None:
        return section | {"nodes": built_in_cache_nodes(azs)}
    return section


@lru_cache(maxsize=_PARSED_FILES_MAX)
def _parse_once(text: str | bytes) -> Document:
    """Parse with a cache, because commands reread the file at every poll. Do not modify the result."""
    return parse(text)


def load_settings(text: str | bytes, source: str, *, is_resolved: bool = False) -> ClusterSettings:
    """Parse and validate the contents of a cluster.yaml. `source` is the file name shown in errors.

    Raises SettingsError with all problems found. Constraints between values are checked only if each value is valid on
    its own, so that one mistake is not reported twice. `is_resolved` marks a file written by `trizone up`, which is
    rejected as damaged if it lacks nodes or routers.
    """
    document = _parse_once(text)
    if document.value is None and not document.problems:
        document.value = {}
    if document.value is None:
        raise SettingsError(source, document.problems)
    if not isinstance(document.value, dict):
        problem = Problem(document.line_of(()), (), "expected a mapping of settings, such as `nodes: ...`")
        raise SettingsError(source, [problem])
    # An empty section (`limits:` with every line commented out) gets its defaults.
    optional = (_SECTIONS - {"dax"}) | {"functions", "failure_destinations", "private_links"}
    value = {key: part for key, part in document.value.items() if part is not None or key not in optional}
    problems = list(document.problems)
    settings: ClusterSettings | None = None
    try:
        settings = ClusterSettings.model_validate(value if is_resolved else _with_built_in_processes(value))
    except ValidationError as error:
        known = {problem.path for problem in problems}
        found = [
            _problem(document, details) for details in error.errors(include_url=False) if not _is_redundant(details)
        ]
        problems += [problem for problem in found if problem.path not in known]
    if settings is not None:
        problems += [
            Problem(document.line_of(violation.path), violation.path, violation.reason)
            for violation in cross_checks.check(settings)
        ]
    if settings is None or problems:
        raise SettingsError(source, problems)
    return settings


_SECTIONS = frozenset(
    name
    for name, field in ClusterSettings.model_fields.items()
    if isinstance(field.annotation, type) and issubclass(field.annotation, BaseModel)
)


def _problem(document: Document, details: ErrorDetails) -> Problem:
    """Convert a pydantic error to a Problem with a line number and a readable message."""
    path: Path = details["loc"]
    if details["type"] == "extra_forbidden":
        reason = "unknown key" + _suggestion(path)
    elif details["type"] == "missing":
        reason = "required key is missing"
    else:
        reason = reason_of(details)
    return Problem(document.line_of(path), path, reason)


def _is_redundant(details: ErrorDetails) -> bool:
    """Whether the error reports a nonempty list as too short, which pydantic does if all its elements are invalid."""
    return details["type"] == "too_short" and bool(details["input"])


def _suggestion(path: Path) -> str:
    """Return a hint for an unknown key: a similar key, the section that it belongs in, or the valid keys."""
    section = _fields(path[:-1])
    key = str(path[-1])
    if suggestion := did_you_mean(key, section):
        return suggestion
    homes = [name for name in sorted(_SECTIONS) if key in _fields((name,))]
    if homes:
        return f'; it belongs under "{homes[0]}"'
    return f"; valid keys: {', '.join(section)}"


def _fields(path: Path) -> list[str]:
    """Return the keys that are valid at `path`."""
    if not path:
        return list(ClusterSettings.model_fields)
    name = ".".join(part for part in path if isinstance(part, str))
    section = LISTS.get(name) or ClusterSettings.model_fields[str(path[0])].annotation
    return list(section.model_fields) if isinstance(section, type) and issubclass(section, BaseModel) else []
