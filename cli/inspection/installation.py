"""The checks of the interpreter and the installed packages for `trizone doctor`.

Invariant: they inspect the running interpreter and the installed files, not what should have been installed.
"""

import importlib.metadata
import sys
import sysconfig
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name

from cli.inspection.findings import DoctorFinding, good, problem, warning
from replication.raft.engine import UnsupportedEngine, check_engine

DISTRIBUTION = "trizone-server"
LOCK = Path(__file__).parents[2] / "requirements.lock"


def reinstall_advice(python: str = "", prefix: Path = Path(sys.prefix)) -> str:
    """Say how to reinstall the environment at `prefix` with the tool that made it, optionally with another Python."""
    if (prefix / "uv-receipt.toml").exists():
        return f"`uv tool upgrade --reinstall{python and f' --python {python}'} {DISTRIBUTION}`"
    if (prefix / "pipx_metadata.json").exists():
        return f"`pipx reinstall{python and f' --python {python}'} {DISTRIBUTION}`"
    # The Makefile leaves this stamp in its virtual environment.
    if (prefix / ".installed").exists():
        return f"`make clean setup{python and f' PYTHON={python}'}` in {prefix.parent}"
    return f"`{python or sys.executable} -m pip install --force-reinstall .` in a clone of Trizone"


_REINSTALL = f"reinstall with {reinstall_advice()}"


def check_installation() -> Iterator[DoctorFinding]:
    yield python_finding(sys.version_info[:3], is_optimised(sysconfig.get_config_vars()))
    installed: dict[str, str] = {
        canonicalize_name(distribution.metadata["Name"]): distribution.version
        for distribution in importlib.metadata.distributions()
    }
    lock = LOCK.read_text(encoding="utf-8").splitlines() if LOCK.exists() else []
    yield package_finding(importlib.metadata.requires(DISTRIBUTION) or [], lock, installed)
    try:
        check_engine()
        yield good("engine", f"pysyncobj {installed.get('pysyncobj')} is the version that Trizone was tested with")
    except UnsupportedEngine as error:
        yield problem("engine", str(error), _REINSTALL)


def is_optimised(variables: Mapping[str, object]) -> bool:
    """Whether this Python was built with profile-guided optimization.

    Most such builds are configured with `--enable-optimizations`. Debian instead runs the profiling itself and then
    clears PGO_PROF_USE_FLAG, which every other build leaves set.
    """
    is_profiled = "--enable-optimizations" in str(variables.get("CONFIG_ARGS")) or not variables.get(
        "PGO_PROF_USE_FLAG"
    )
    return is_profiled and not variables.get("Py_DEBUG")


def python_finding(version: tuple[int, ...], optimised: bool) -> DoctorFinding:
    """Check the interpreter that runs this command, which also runs every cluster process that it starts."""
    text = f"Python {'.'.join(map(str, version))} ({sys.executable})"
    if version[:2] != (3, 14):
        return problem("python", f"{text}: Trizone needs 3.14", reinstall_advice("/path/to/python3.14"))
    if not optimised:
        return warning(
            "python",
            f"{text} was built without profile-guided optimisation, which makes Trizone about a sixth slower",
            f"use the Python of a Linux distribution, Homebrew or python.org: {reinstall_advice('/path/to/python3')}",
        )
    return good("python", f"{text}, built with profile-guided optimisation")


def allowed_versions(lines: Iterable[str]) -> dict[str, SpecifierSet]:
    """Return the versions of each package that these requirements allow for this Python and platform."""
    found: dict[str, SpecifierSet] = {}
    for requirement in map(Requirement, lines):
        if requirement.marker is None or requirement.marker.evaluate({"extra": ""}):
            name = canonicalize_name(requirement.name)
            found[name] = found.get(name, SpecifierSet()) & requirement.specifier
    return found


def package_finding(requirements: Iterable[str], lock: Iterable[str], installed: Mapping[str, str]) -> DoctorFinding:
    """Check that the installed versions meet the requirements, and list those that differ from the lock file."""
    needed, pins = allowed_versions(requirements), allowed_versions(lock)
    missing = [name for name in needed if name not in installed]
    if missing:
        return problem("packages", f"not installed: {', '.join(missing)}", _REINSTALL)
    wrong = [
        f"{name} {installed[name]} instead of {allowed}"
        for name, allowed in needed.items()
        if not allowed.contains(installed[name], prereleases=True)
    ]
    if wrong:
        return problem("packages", f"wrong versions installed: {', '.join(wrong)}", _REINSTALL)
    other = [f"{name} {installed[name]}" for name in needed if name in pins and installed[name] not in pins[name]]
    differences = f"; these differ from requirements.lock: {', '.join(other)}" if other else ""
    return good("packages", f"all versions are supported{differences}")
