"""Pytest plugin: with `--rotate-since COMMIT`, runs only some of the slow tests that are marked `rotating`.

A test without the marker always runs. The marker's arguments are the files and directories that the test covers. The
test runs if one of them, its own file, or a module that its seeded defect patches differs from COMMIT.

The rotating tests are also dealt into shares, and the hash of HEAD selects one share that runs in any case. A file's
tests form one unit, because they often use one expensive fixture. With `separate=True`, each test is a unit.

A wide change would take CI over its time budget, so at most `CHANGED_UNITS_MAX` units run in addition to the share. The
summary lists the tests that were left out, and asks for a full run if any of them covers the change.
"""

import inspect
import subprocess
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

import pytest

SHARES = 12
CHANGED_UNITS_MAX = 30
# The id of each test that was left out, and whether it covers a change.
_LEFT_OUT = pytest.StashKey[dict[str, bool]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rotate-since",
        metavar="COMMIT",
        help="of the rotating tests, run only one share and those that cover a change since COMMIT",
    )


def _git(root: Path, *arguments: str) -> str:
    done = subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=False)
    if done.returncode:
        raise pytest.UsageError(f"--rotate-since: git {arguments[0]} failed: {done.stderr.strip()}")
    return done.stdout


def _changed_paths(root: Path, commit: str) -> set[Path]:
    """The files that differ from `commit`, committed or not, and the directories above them. Overviews are ignored."""
    names = _git(root, "diff", "-z", "--name-only", "--no-renames", commit, "--")
    names += _git(root, "ls-files", "-z", "--others", "--exclude-standard")
    files = [root / name for name in names.split("\0") if name and not name.endswith("OVERVIEW.md")]
    return {path for file in files for path in (file, *file.parents)}


def _share_of_head(root: Path) -> int:
    return int(_git(root, "rev-parse", "HEAD"), 16) % SHARES


def _modules_of_defects(item: pytest.Item) -> Iterator[str]:
    """The files that define the test's seeded defect and the names that it uses, such as the class that it patches."""
    for parameter in item.callspec.params.values() if hasattr(item, "callspec") else ():
        if inspect.isfunction(defect := getattr(parameter, "defect", parameter)):
            modules = map(inspect.getmodule, (parameter, defect, *inspect.getclosurevars(defect).globals.values()))
            yield from filter(None, (getattr(module, "__file__", "") for module in modules))


def _covered_paths(item: pytest.Item) -> set[Path]:
    named = [name for marker in item.iter_markers("rotating") for name in marker.args]
    return {item.path, *(item.config.rootpath / name for name in (*named, *_modules_of_defects(item)))}


def _unit_numbers(rotating: list[pytest.Item]) -> dict[pytest.Item, int]:
    """Number the units in turn. Neighbours take about equally long, so the shares (number % SHARES) are even."""
    positions: dict[object, int] = {}
    numbers = {}
    for item in rotating:
        is_separate = any(marker.kwargs.get("separate") for marker in item.iter_markers("rotating"))
        numbers[item] = positions.setdefault(item if is_separate else item.path, len(positions))
    return numbers


def pytest_itemcollected(item: pytest.Item) -> None:
    for marker in item.iter_markers("rotating"):
        if not marker.args:
            raise pytest.UsageError(f"{item.nodeid} is marked rotating, but does not name the paths that it covers")
        # A renamed directory would otherwise never count as changed.
        if missing := [name for name in marker.args if not (item.config.rootpath / name).exists()]:
            raise pytest.UsageError(f"{item.nodeid} covers paths that do not exist: {', '.join(missing)}")


# After pytest has applied `-m`.
@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if (commit := config.getoption("--rotate-since")) is None:
        return
    changed, share = _changed_paths(config.rootpath, commit), _share_of_head(config.rootpath)
    units = _unit_numbers([item for item in items if {"rotating", "slow"} <= {m.name for m in item.iter_markers()}])
    others = {item: unit for item, unit in units.items() if unit % SHARES != share}
    affected = {item for item in others if not changed.isdisjoint(_covered_paths(item))}
    # Start at the next share, so that the commit also determines which units are over the limit.
    in_turn = sorted({units[item] for item in affected}, key=lambda unit: ((unit - share) % SHARES, unit))
    chosen = set(in_turn[:CHANGED_UNITS_MAX])
    left_out = [item for item, unit in others.items() if item not in affected or unit not in chosen]
    items[:] = [item for item in items if item not in left_out]
    config.hook.pytest_deselected(items=left_out)
    config.stash[_LEFT_OUT] = {item.nodeid: item in affected for item in left_out}
    if hasattr(config, "workeroutput"):
        config.workeroutput["left_out"] = config.stash[_LEFT_OUT]


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node) -> None:
    # Only workers collect tests, and they all leave out the same ones.
    if "left_out" in getattr(node, "workeroutput", {}):
        node.config.stash[_LEFT_OUT] = node.workeroutput["left_out"]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if _LEFT_OUT not in config.stash:
        return
    left_out = [node_id.partition("::") for node_id in config.stash[_LEFT_OUT]]
    terminalreporter.section(f"rotating tests left out: {len(left_out)}")
    for path, tests in groupby(left_out, key=lambda parts: parts[0]):
        terminalreporter.write_line(path)
        for _, _, name in tests:
            terminalreporter.write_line(f"    {name}")
    if over_limit := sum(config.stash[_LEFT_OUT].values()):
        terminalreporter.write_line(f"{over_limit} of them cover the change: run `.ci/run --full`", yellow=True)
