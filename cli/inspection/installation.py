"""Is what is installed what this version was made and measured with?

Called by `trizone doctor`. Invariant: looks at what is really there (the running interpreter, the files of the
packages), not at what should have been installed.
"""

from __future__ import annotations

import importlib.metadata
import sys
import sysconfig
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from cli.inspection.findings import Finding, good, problem, warning
from replication.syncobj import RaftInvariantBroken, check_engine

DISTRIBUTION = "trizone-server"
LOCK = Path(__file__).parents[2] / "requirements.lock"
_AGAIN = (
    "reinstall with `make clean setup` in the source directory,"
    " or with `pip install --force-reinstall --constraint requirements.lock`"
)


def check_installation() -> Iterator[Finding]:
    """Interpreter, packages, engine."""
    yield python_finding(sys.version_info[:3], is_optimised(sysconfig.get_config_vars()))
    installed: dict[str, str] = {
        canonicalize_name(distribution.metadata["Name"]): distribution.version
        for distribution in importlib.metadata.distributions()
    }
    pins = exact_versions(LOCK.read_text(encoding="utf-8").splitlines()) if LOCK.exists() else {}
    yield package_finding(needed_packages(), pins, installed)
    try:
        check_engine()
        yield good("engine", f"pysyncobj {installed.get('pysyncobj')} is the version that Trizone was tested with")
    except RaftInvariantBroken as error:
        yield problem("engine", str(error), _AGAIN)


def is_optimised(variables: Mapping[str, object]) -> bool:
    """Was this Python built with profile-guided optimisation?

    Who builds it with the usual option has that in the arguments; Debian runs the profile by itself, and then empties
    the flag that every other build keeps.
    """
    is_profiled = "--enable-optimizations" in str(variables.get("CONFIG_ARGS")) or not variables.get(
        "PGO_PROF_USE_FLAG"
    )
    return is_profiled and not variables.get("Py_DEBUG")


def python_finding(version: tuple[int, ...], optimised: bool) -> Finding:
    """The interpreter that runs this command, and so every process of a cluster that it starts."""
    text = f"Python {'.'.join(map(str, version))} ({sys.executable})"
    if not (3, 11) <= version[:2] < (3, 15):
        return problem("python", f"{text}: Trizone needs 3.11 to 3.14", "make clean setup PYTHON=/path/to/python3.11")
    if not optimised:
        return warning(
            "python",
            f"{text} was built without profile-guided optimisation, which makes Trizone about a sixth slower",
            "make clean setup PYTHON=/usr/bin/python3 (distribution packages are built with this optimisation)",
        )
    return good("python", f"{text}, built with profile-guided optimisation")


def needed_packages() -> dict[str, str]:
    """What the distribution needs to run, by name; with the exact version where it asks for one."""
    return exact_versions(importlib.metadata.requires(DISTRIBUTION) or [])


def exact_versions(lines: Iterable[str]) -> dict[str, str]:
    """By package, the only version that a requirement for this Python allows; empty where it allows several."""
    found = {}
    for requirement in map(Requirement, lines):
        if requirement.marker is None or requirement.marker.evaluate({"extra": ""}):
            exact = [one.version for one in requirement.specifier if one.operator == "=="]
            found[str(canonicalize_name(requirement.name))] = exact[0] if exact else ""
    return found


def package_finding(needed: Mapping[str, str], pins: Mapping[str, str], installed: Mapping[str, str]) -> Finding:
    """Whether packages are there, and of the versions that this one was tested with (`pins`; none: not known)."""
    missing = [name for name in needed if name not in installed]
    if missing:
        return problem("packages", f"not installed: {', '.join(missing)}", _AGAIN)
    wrong = [
        f"{name} {installed[name]} instead of {exact}"
        for name, exact in needed.items()
        if exact not in ("", installed[name])
    ]
    if wrong:
        return problem("packages", f"wrong versions installed: {', '.join(wrong)}", _AGAIN)
    other = [f"{name} {installed[name]} ({pin})" for name, pin in pins.items() if installed.get(name, pin) != pin]
    if other:
        return warning("packages", f"versions differ from requirements.lock: {', '.join(other)}", _AGAIN)
    said = (
        "all versions match requirements.lock"
        if pins
        else "all installed; versions were not compared because requirements.lock is missing"
    )
    return good("packages", said)
