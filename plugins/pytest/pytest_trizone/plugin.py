"""The entry point that pytest loads in every project that has the plugin or the server installed.

Invariant: until a test or a request needs the cluster, it starts no process and imports only the standard library.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from .cluster import Cluster
from .environment import DEFAULT_SESSION
from .errors import InvalidUsage
from .guard import has_unguarded_client, is_called_by
from .hooks import Hooks
from .options import EXEMPTING_MARKER, MARKER, NO_REPEATS_MARKER, add_flags, add_options, read_ini

_HOOKS = "trizone-hooks"


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    # pytest 6 has no version_tuple.
    add_options(parser, getattr(pytest, "version_tuple", ()))
    add_flags(parser)
    # No other hook runs before pytest imports further plugins. The `plugins` of pytest.main precede the ini file.
    if hasattr(config := pluginmanager.get_plugin("pytestconfig"), "known_args_namespace"):
        _start_early(config)


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    _start_early(early_config)


def _start_early(config: Any) -> None:
    """Guard the process if the whole suite uses the cluster. pytest may not have parsed the flags yet."""
    words = [*config.invocation_params.args, *config.getini("addopts"), *os.getenv("PYTEST_ADDOPTS", "").split()]
    injects_faults = any(str(word).startswith(("--trizone-explore", "--trizone-replay")) for word in words)
    if injects_faults:
        from .explore.containment import start_firewall

        start_firewall()
    # pytest_configure reports an invalid value.
    with suppress(InvalidUsage):
        if injects_faults or read_ini(config, "trizone_autouse"):
            _require_early_start(config)
            _hooks(config).use_cluster_everywhere()


def _require_early_start(config: pytest.Config) -> None:
    named = [name for name in config.known_args_namespace.plugins if not name.startswith("no:")]
    if has_unguarded_client() and "trizone" not in "".join(named[:1]) and not is_called_by("_pytest.runner"):
        raise pytest.UsageError(
            "a DynamoDB client was created before pytest loaded Trizone's plugin, so its requests may have reached "
            "AWS\nnext: put `-p trizone` first in addopts"
        )


@pytest.hookimpl(hookwrapper=True)
def pytest_cmdline_main(config: pytest.Config) -> Iterator[None]:
    """Turn pytest-xdist off during an exploration, which needs one plan for the whole suite."""
    if config.option.trizone_explore and hasattr(config.option, "numprocesses"):
        config.option.numprocesses, config.option.dist, config.option.tx = 0, "no", []
    yield


def pytest_configure(config: pytest.Config) -> None:
    is_autouse = read_ini(config, "trizone_autouse", pytest.UsageError)
    for marker in (MARKER, EXEMPTING_MARKER, NO_REPEATS_MARKER):
        config.addinivalue_line("markers", marker)
    options = config.option
    injects_faults = options.trizone_explore or options.trizone_replay is not None
    hooks = _hooks(config)
    config.pluginmanager.register(hooks, _HOOKS)
    if is_autouse or injects_faults:
        hooks.use_cluster_everywhere()
    for name in ("budget", "json", "junit"):
        if getattr(options, f"trizone_{name}") is not None and not injects_faults:
            raise pytest.UsageError(f"--trizone-{name} requires --trizone-explore")
    if injects_faults:
        from .explore.hooks import hooks_for

        config.pluginmanager.register(hooks_for(config, hooks.lifecycle), "trizone-explore")


def _hooks(config: pytest.Config) -> Hooks:
    # pytest 6 has no stash.
    hooks = vars(config)[_HOOKS] = vars(config).get(_HOOKS) or Hooks(config)
    return hooks


@pytest.hookimpl(trylast=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Start the test after its fixtures are set up.

    This is not a method of Hooks, which already has one of this name. pluggy 0.13 has no `specname` to add a second.
    """
    __tracebackhide__ = True
    lifecycle = _hooks(item.config).lifecycle
    lifecycle.start_test()
    lifecycle.check_test()


@pytest.fixture(scope="session")
def _trizone_lasting_cluster(pytestconfig: pytest.Config) -> Cluster:
    """Stands in for trizone_cluster when a class, module, package or session fixture requests it."""
    return _hooks(pytestconfig).lifecycle.shared.lasting


@pytest.fixture
def trizone_cluster(pytestconfig: pytest.Config, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """A local DynamoDB cluster without the tables of other tests. All DynamoDB clients are redirected to it.

    Fixtures of any scope can request it.
    """
    __tracebackhide__ = True
    lifecycle = _hooks(pytestconfig).lifecycle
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
