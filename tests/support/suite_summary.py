"""Pytest plugin: ends a run with the figures that tests measured and with the slowest test files.

Each worker keeps its own records and sends them to the main process when it finishes.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import suppress

import psutil
import pytest

FILES_SHOWN = 20
# "measured": lines of text. "files": (elapsed seconds, CPU seconds, path) for each test file.
_RECORDS = pytest.StashKey[dict[str, list]]()
_FILE_STARTED = pytest.StashKey[tuple[float, float]]()


def pytest_configure(config: pytest.Config) -> None:
    records = config.stash[_RECORDS] = {"measured": [], "files": []}
    if hasattr(config, "workeroutput"):
        config.workeroutput["records"] = records


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node) -> None:
    # A worker that crashed has no output.
    for name, rows in getattr(node, "workeroutput", {}).get("records", {}).items():
        node.config.stash[_RECORDS][name] += rows


@pytest.fixture(scope="session")
def measured(request: pytest.FixtureRequest) -> Callable[[str], None]:
    """Records one line about a measurement, which is printed at the end of the run even if tests fail."""
    return request.config.stash[_RECORDS]["measured"].append


def _cpu_s() -> float:
    """CPU time of this process and its descendants, running or reaped. Detached clusters are not among them."""
    own = psutil.Process()
    total = 0.0
    for process in (own, *own.children(recursive=True)):
        with suppress(psutil.Error):
            times = process.cpu_times()
            total += times.user + times.system + times.children_user + times.children_system
    return total


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> Iterator[None]:
    stash = item.config.stash
    if _FILE_STARTED not in stash:
        stash[_FILE_STARTED] = (time.monotonic(), _cpu_s())
    result = yield
    if nextitem is None or nextitem.path != item.path:
        started_s, cpu_before_s = stash[_FILE_STARTED]
        del stash[_FILE_STARTED]
        stash[_RECORDS]["files"].append((time.monotonic() - started_s, _cpu_s() - cpu_before_s, item.location[0]))
    return result


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    records = config.stash[_RECORDS]
    if records["measured"]:
        terminalreporter.section("measured")
        for line in records["measured"]:
            terminalreporter.write_line(line)
    if len(records["files"]) > 1:
        terminalreporter.section("slowest test files")
        terminalreporter.write_line("elapsed     CPU")
        for elapsed_s, cpu_s, path in sorted(records["files"], reverse=True)[:FILES_SHOWN]:
            terminalreporter.write_line(f"{elapsed_s:5.0f} s {cpu_s:5.0f} s  {path}")
