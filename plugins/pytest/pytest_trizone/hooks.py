"""The pytest hooks that report to the Lifecycle which test or wide fixture is running.

A wide fixture has class, module, package or session scope. pytest turns setup_module, setUpClass and similar functions
into fixtures, so only the setup_module of a package needs special handling.
"""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

import pytest

from .lifecycle import Lifecycle
from .options import Seed, read_options, seed_of
from .scopes import WideFixture

FIXTURE: Final = "trizone_cluster"
_PACKAGE_SET_UP: Final = re.compile(rb"\b(setup_module|setUpModule|teardown_module|tearDownModule)\b")
# The lifecycle of an earlier `pytest.main`, which lasts until the next one or until the process exits
_lingering: Final[list[Lifecycle]] = []


class Hooks:
    def __init__(self, config: pytest.Config) -> None:
        self._is_autouse = False
        self._config = config
        self._wanted: dict[object, set[object]] | None = None
        self.lifecycle = Lifecycle(partial(read_options, config, os.environ), config.rootpath)
        while _lingering:
            _lingering.pop().close()
        config.add_cleanup(self._end_run)
        with suppress(AttributeError):
            self._allow_wide_requests()

    def use_cluster_everywhere(self) -> None:
        """Give the cluster to each test that is not marked no_trizone, and to all code outside tests."""
        self._is_autouse = True
        self.lifecycle.cover_process(partial(seed_of, self._config, ()))

    def _end_run(self) -> None:
        if self.lifecycle.end_run():
            _lingering.append(self.lifecycle)

    def _allow_wide_requests(self) -> None:
        """Let fixtures with a scope wider than a function request trizone_cluster, which is function-scoped.

        They get a session-scoped fixture in its place. pytest has no hook for this, so a private method is patched. If
        pytest no longer has that method, it reports a ScopeMismatch.
        """
        look_up = pytest.FixtureRequest._get_active_fixturedef

        def get_active_fixturedef(request: pytest.FixtureRequest, argname: str) -> Any:
            __tracebackhide__ = True
            is_wide_request = argname == FIXTURE and request.scope != "function" and not _has_wide_override(request)
            definition = look_up(request, "_trizone_lasting_cluster" if is_wide_request else argname)
            if is_wide_request or any(one.definition is definition for one in self._requesters()):
                self.lifecycle.use_cluster()
            return definition

        patch = pytest.MonkeyPatch()
        patch.setattr(pytest.FixtureRequest, "_get_active_fixturedef", get_active_fixturedef)
        self._config.add_cleanup(patch.undo)

    def _requesters(self) -> list[WideFixture]:
        return [one for one in self.lifecycle.scopes.fixtures if one.requests_cluster]

    def _uses_cluster(self, item: pytest.Item) -> bool:
        if self._config.getoption("setupplan", False):
            return False
        if self._is_autouse and item.get_closest_marker("no_trizone") is None:
            return True
        # A project may have a fixture of its own with this name.
        is_requested = any(_package_of(one) == __package__ for one in _definitions(item, FIXTURE))
        return is_requested or any(one.definition in _definitions(item, one.name) for one in self._requesters())

    def _is_wanted(self, node: Any, definition: object) -> bool:
        """Whether any selected test under `node` uses both the cluster and the fixture `definition`."""
        if self._wanted is None:
            self._wanted = defaultdict(set)
            for item in filter(self._uses_cluster, node.session.items):
                fixtures = [one for name in getattr(item, "fixturenames", ()) for one in _definitions(item, name)]
                for parent in item.listchain()[:-1]:
                    self._wanted[parent].update([None, *fixtures])
        return definition in self._wanted.get(node, ())

    @contextmanager
    def _setting_up(self, name: str, node: Any, definition: object, request: Any = None) -> Iterator[None]:
        is_wanted, is_session = partial(self._is_wanted, node, definition), node is node.session
        with self.lifecycle.setting_up(name, definition, is_wanted=is_wanted, is_session=is_session) as fixture:

            def redirecting(add: Any) -> Any:
                return lambda finalizer: add(partial(self.lifecycle.tear_down, fixture, finalizer))

            (request or node).addfinalizer(partial(self.lifecycle.end_scope, fixture))
            if request:
                # A fixture may call this long after its set-up.
                request.addfinalizer = redirecting(request.addfinalizer)
            with pytest.MonkeyPatch.context() as patch:
                patch.setitem(vars(node), "addfinalizer", redirecting(node.addfinalizer))
                yield

    def pytest_collectstart(self, collector: Any) -> None:
        if isinstance(collector, pytest.Package) and _has_set_up(collector):
            # As a decorator, the context manager is created again for each call.
            setting_up = self._setting_up(f"{collector.nodeid}::setup_module", collector, None)
            vars(collector)["setup"] = setting_up(collector.setup)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: pytest.FixtureRequest) -> Iterator[None]:
        # Outside a class, a fixture of class scope lasts for one test.
        if isinstance(request.node, pytest.Item):
            self.lifecycle.start_test()
            yield
        elif _is_built_in(fixturedef):
            yield
        else:
            with self._setting_up(fixturedef.argname, request.node, fixturedef, request):
                yield

    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        """Runs after pytest has evaluated the skip markers, and before it sets up the fixtures."""
        __tracebackhide__ = True

        def find_seed() -> Seed:
            return seed_of(item.config, item.iter_markers("trizone"))

        def note_region(hint: str) -> None:
            # A suite that has neither a seed nor the fixture can use any region.
            if FIXTURE in getattr(item, "fixturenames", ()) or not self._is_autouse or find_seed().paths:
                item.add_report_section("hint", "trizone", hint)

        self.lifecycle.begin_test(find_seed, note_region)
        if self._uses_cluster(item):
            self.lifecycle.use_cluster()
        else:
            self.lifecycle.avoid_cluster()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self) -> Iterator[None]:
        outcome: Any = yield
        add_last_requests(outcome.get_result(), self.lifecycle)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_teardown(self) -> Iterator[None]:
        yield
        self.lifecycle.end_test()

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self) -> None:
        """After Ctrl-C, pytest tears the fixtures down just before this."""
        self.lifecycle.end_test()


def add_last_requests(report: pytest.TestReport, lifecycle: Lifecycle) -> None:
    if report.failed and (text := lifecycle.last_requests()):
        report.sections.append(("Last DynamoDB requests", text))


def _definitions(item: Any, name: str) -> list[Any]:
    """Return the definition of the fixture `name` that a test uses, and the overridden definitions it requests."""
    # Other plugins' items may have no fixtures. Before pytest 8, a doctest gets them only in its set-up.
    used, info = [], getattr(item, "_fixtureinfo", None)
    for definition in reversed(info.name2fixturedefs.get(name, ()) if info else ()):
        used.append(definition)
        if name not in definition.argnames:
            break
    return used


def _has_wide_override(request: Any) -> bool:
    """Whether another fixture requests trizone_cluster, and the project overrides it with a scope above function."""
    definitions = request._arg2fixturedefs.get(FIXTURE, ())
    return request.fixturename != FIXTURE and any(one.scope != "function" for one in definitions)


def _package_of(definition: Any) -> str:
    return str(getattr(definition.func, "__module__", "")).partition(".")[0]


def _is_built_in(definition: Any) -> bool:
    """Whether pytest, xdist or this plugin provides the fixture. Wrappers of setup methods (`_...`) do not count."""
    package = _package_of(definition)
    return package == __package__ or (package in ("_pytest", "xdist") and not definition.argname.startswith("_"))


def _has_set_up(package: Any) -> bool:
    try:
        # Before pytest 8, a package's path is its __init__.py.
        file = package.path if package.path.is_file() else package.path / "__init__.py"
        return bool(_PACKAGE_SET_UP.search(file.read_bytes()))
    except (AttributeError, OSError):
        return False
