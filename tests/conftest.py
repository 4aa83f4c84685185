"""Fixtures for all tests: clusters of real processes, and a check that no process outlives the run.

Fixtures import the harness themselves, so that tests which do not use it do not pay for the import.
"""

import gc
import logging
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import structlog
from property_tests import register_profiles
from table_builder import create_table

from dynamo.arns import DEFAULT_ACCOUNT, use_account
from runtime import compiled, root_key

if TYPE_CHECKING:
    from testbed.harness.cluster import LocalCluster

# Child processes run compiled whenever they can. The test process does so only on request, because some tests pass
# fakes that compiled code rejects.
if os.environ.get(compiled.VARIABLE) == "1":
    compiled.activate()
    assert compiled.form() == compiled.COMPILED, compiled.describe()

register_profiles()
# Libraries' warnings appear under a failed test, but not in the output of a command that a test runs in this process.
logging.basicConfig(stream=sys.__stderr__)
# By default, structlog draws each logged exception with rich, which takes a third of a second.
_RENDERER = structlog.dev.ConsoleRenderer(colors=False, exception_formatter=structlog.dev.plain_traceback)
structlog.configure(processors=[*structlog.get_config()["processors"][:-1], _RENDERER])

# These tests need the cluster that `make test-kubernetes` starts.
collect_ignore = [] if os.environ.get("TRIZONE_KUBERNETES") else ["kubernetes"]

LOG_LINES_SHOWN = 12
# Saving the capacity history adds a table and log entries at arbitrary moments, which tests that count them would see.
RARE_SAVES = {"save_interval_ms": 3_600_000}
FREQUENT_SAVES = {"save_interval_ms": 500}
_table_numbers = count(1)
_directory_numbers = count(1)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--endpoint", default="", help="DynamoDB endpoint for tests/conformance, instead of a new cluster")
    parser.addoption("--dax-endpoint", default="", help="DAX endpoint for the data operations of tests/conformance")
    parser.addoption("--record-scenarios", action="store_true", help="rewrite tests/replication/scenarios/*.txt")


@pytest.fixture(scope="session", autouse=True)
def _no_process_left_behind(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Set up first, and therefore torn down last, when every process that a test started must have exited."""
    yield
    from testbed.harness.cluster import processes_below

    left = processes_below(tmp_path_factory.getbasetemp())
    for process in left:
        process.kill()
    assert not left, f"processes left behind: {left}"


@pytest.fixture(scope="session", autouse=True)
def _own_root_key(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Tests and the processes that they start never use the root key in the user's home directory."""
    os.environ[root_key.VARIABLE] = str(tmp_path_factory.mktemp("keys") / "root.key")


@pytest.fixture
def tmp_path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Unlike pytest's, this directory is not named after the test, whose words would appear in the checked output."""
    return tmp_path_factory.mktemp(f"test{next(_directory_numbers)}", numbered=False)


def pytest_runtest_teardown() -> None:
    """A command that runs in this process sets the process's account, which the next test must not inherit."""
    use_account(DEFAULT_ACCOUNT)


def pytest_sessionstart() -> None:
    """A command without --data must not reach a cluster that the developer's shell points to."""
    os.environ.pop("TRIZONE_DATA", None)


def pytest_configure() -> None:
    """Make children start with the default SIGINT action, so that a test's Ctrl-C reaches them.

    A shell's background job ignores SIGINT. Children inherit an ignored signal, but not a handler.
    """
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Keep the garbage collector away from the modules and tests, which stay alive until the end of the run."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        # Simulations run a tenth faster with fewer collections.
        gc.set_threshold(50_000, 20, 50)
        gc.enable()


@pytest.fixture(scope="module")
def make_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[..., LocalCluster]]:
    """A factory that takes LocalCluster's arguments and starts a cluster, which is closed after the test module."""
    from testbed.harness.cluster import LocalCluster

    with ExitStack() as stack:

        def make(folder: Path | None = None, **options: Any) -> LocalCluster:
            overrides = dict(options.pop("overrides", None) or {})
            overrides["capacity"] = RARE_SAVES | overrides.get("capacity", {})
            cluster = LocalCluster(folder or tmp_path_factory.mktemp("cluster"), overrides=overrides, **options)
            stack.callback(cluster.close)
            cluster.start()
            return cluster

        yield make


@pytest.fixture(scope="session")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """One cluster with two routers (az-a, az-b), shared by all tests that do not disrupt it."""
    from testbed.harness.cluster import LocalCluster

    overrides = {"capacity": FREQUENT_SAVES, "vectors": {"creating_ms": 0, "backfilling_ms": 0}}
    cluster = LocalCluster(tmp_path_factory.mktemp("shared"), routers=2, overrides=overrides)
    try:
        cluster.start()
        cluster.wait_whole()
        yield cluster
    finally:
        cluster.close()


@pytest.fixture(scope="session")
def dax_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """One cluster with three cache nodes (d1 to d3), shared by all DAX tests that do not disrupt it."""
    from testbed.harness.cluster import LocalCluster

    cluster = LocalCluster(tmp_path_factory.mktemp("dax"), dax=3)
    try:
        cluster.start()
        cluster.wait_whole()
        yield cluster
    finally:
        cluster.close()


@pytest.fixture(scope="session")
def npm_packages() -> Callable[[Path], Path]:
    """Returns the directory in which a source directory's npm packages are installed, or skips the test."""
    from npm_packages import NoPackages, installed_packages

    def find(source: Path) -> Path:
        try:
            return installed_packages(source)
        except NoPackages as reason:
            pytest.skip(str(reason))

    return find


@pytest.fixture(scope="session")
def program() -> Callable[[str], Path]:
    """Returns the path of a program in third_party_programs, such as `nginx`, or skips the test."""
    from third_party_programs import NoProgram, find_program

    def find(name: str) -> Path:
        try:
            return find_program(name)
        except NoProgram as reason:
            pytest.skip(str(reason))

    return find


@pytest.fixture(scope="session")
def dynamodb(shared_cluster: LocalCluster) -> Any:
    """A boto3 client of the shared cluster, without retries."""
    return shared_cluster.dynamodb()


@pytest.fixture(scope="session")
def new_table(dynamodb: Any) -> Callable[..., str]:
    """Creates an ACTIVE table in the shared cluster and returns its name.

    `new_table()` has the partition key `pk` (S). `new_table("N", "B")` has `pk` (N) and the sort key `sk` (B).
    """
    return _table_maker(dynamodb)


@pytest.fixture(scope="session")
def new_dax_table(dax_cluster: LocalCluster) -> Callable[..., str]:
    """Like `new_table`, in `dax_cluster`."""
    return _table_maker(dax_cluster.dynamodb())


def _table_maker(dynamodb: Any) -> Callable[..., str]:
    def make(partition_type: str = "S", sort_type: str = "") -> str:
        name = f"table-{next(_table_numbers)}"
        create_table(dynamodb, name, f"pk {partition_type}" + (f", sk {sort_type}" if sort_type else ""))
        return name

    return make


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[None]:
    """Add the last log lines of each cluster process to the report of a failed test."""
    outcome: Any = yield
    report = outcome.get_result()
    if not report.failed:
        return
    for name, value in getattr(item, "funcargs", {}).items():
        if not hasattr(value, "log_text"):
            continue
        for process in _process_names(value):
            lines = value.log_text(process).splitlines()[-LOG_LINES_SHOWN:]
            report.sections.append((f"{name}: last lines of {process}", "\n".join(lines)))


def _process_names(cluster: Any) -> list[str]:
    """The processes that have logs: the members of a chaos target, or the log files of a LocalCluster."""
    if hasattr(cluster, "members"):
        return [member.name for member in cluster.members]
    return [log.stem for log in sorted(Path(cluster.data / "logs").glob("*.log"))]
