"""The entry point that pytest loads in every project that has the plugin or the server installed.

Invariant: unless a selected test uses the cluster, it starts no process and imports only the standard library.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .cluster import Cluster
from .environment import DEFAULT_SESSION
from .hooks import Hooks
from .lifecycle import Lifecycle
from .options import EXEMPTING_MARKER, MARKER, NO_REPEATS_MARKER, add_flags, add_options

_HOOKS = "trizone-hooks"


def pytest_addoption(parser: pytest.Parser) -> None:
    # pytest 6 has no version_tuple.
    add_options(parser, getattr(pytest, "version_tuple", ()))
    add_flags(parser)


@pytest.hookimpl(hookwrapper=True)
def pytest_cmdline_main(config: pytest.Config) -> Iterator[None]:
    """Turn pytest-xdist off during an exploration, which needs one plan for the whole suite."""
    if config.option.trizone_explore and hasattr(config.option, "numprocesses"):
        config.option.numprocesses, config.option.dist, config.option.tx = 0, "no", []
    yield


def pytest_configure(config: pytest.Config) -> None:
    for marker in (MARKER, EXEMPTING_MARKER, NO_REPEATS_MARKER):
        config.addinivalue_line("markers", marker)
    options = config.option
    injects_faults = options.trizone_explore or options.trizone_replay is not None
    hooks = Hooks(config, is_autouse=injects_faults)
    config.pluginmanager.register(hooks, _HOOKS)
    for name in ("budget", "json", "junit"):
        if getattr(options, f"trizone_{name}") is not None and not injects_faults:
            raise pytest.UsageError(f"--trizone-{name} requires --trizone-explore")
    if injects_faults:
        from .explore.hooks import hooks_for

        config.pluginmanager.register(hooks_for(config, hooks.lifecycle), "trizone-explore")


def _lifecycle(config: pytest.Config) -> Lifecycle:
    hooks = config.pluginmanager.get_plugin(_HOOKS)
    assert isinstance(hooks, Hooks)
    return hooks.lifecycle


@pytest.hookimpl(trylast=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Start the test after its fixtures are set up.

    This is not a method of Hooks, which already has one of this name. pluggy 0.13 has no `specname` to add a second.
    """
    __tracebackhide__ = True
    lifecycle = _lifecycle(item.config)
    lifecycle.start_test()
    lifecycle.check_test()


@pytest.fixture(scope="session")
def _trizone_lasting_cluster(pytestconfig: pytest.Config) -> Cluster:
    """Stands in for trizone_cluster when a class, module, package or session fixture requests it."""
    return _lifecycle(pytestconfig).shared.lasting


@pytest.fixture
def trizone_cluster(pytestconfig: pytest.Config, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """A local DynamoDB cluster without the tables of other tests. All DynamoDB clients are redirected to it.

    Fixtures of any scope can request it.
    """
    __tracebackhide__ = True
    lifecycle = _lifecycle(pytestconfig)
    lifecycle.use_cluster()
    lifecycle.check_test()
    # Earlier fixtures may have set these variables. The test's monkeypatch undoes both changes in the right order.
    for name, value in lifecycle.shared.variables().items():
        if name == DEFAULT_SESSION:
            monkeypatch.setattr(name, value)
        elif value is None:
            monkeypatch.delenv(name, raising=False)
        else:
            monkeypatch.setenv(name, value)
    with lifecycle.shared.for_test() as cluster:
        yield cluster
