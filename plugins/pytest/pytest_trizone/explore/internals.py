"""The private members of pytest and pluggy that exploration needs, and the check that they still work."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from importlib import import_module
from typing import Any, Final

import pluggy
import pytest

_REPORTING_HOOKS: Final = frozenset(
    (
        *("pytest_runtest_logstart", "pytest_runtest_logreport", "pytest_runtest_logfinish"),
        *("pytest_exception_interact", "pytest_warning_recorded"),
    )
)


def require_internals(session: Any) -> None:
    """Try each private member before the first test, and raise UsageError if one has changed."""
    try:
        _ = import_module("_pytest.main").pytest_runtestloop
        session._setupstate.teardown_exact(None)
        for item in session.items[:1]:
            with _capturing(item), hiding_reports(session.config) as hidden:
                item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
            forget_output(item)
            if not hidden:
                raise AttributeError("hooks no longer pass through _inner_hookexec")
    except (AttributeError, ImportError, TypeError) as error:
        raise pytest.UsageError(
            f"--trizone-explore cannot work with pytest {pytest.__version__} and pluggy {pluggy.__version__}, because "
            f"a private member has changed: {error}\nnext: upgrade pytest-trizone, or install a pytest from 7.0 to 9.2 "
            "and a pluggy up to 1.7"
        ) from None


def run_suite(session: pytest.Session) -> None:
    import_module("_pytest.main").pytest_runtestloop(session)


def forget_output(item: Any) -> None:
    item._report_sections.clear()


def tear_down(item: Any, following: pytest.Item | None) -> None:
    """Tear down the scopes that `following` is not in. Errors are ignored, because the first run reported them."""
    with _capturing(item), suppress(Exception, pytest.fail.Exception, pytest.skip.Exception):
        item.session._setupstate.teardown_exact(following)


def _capturing(item: pytest.Item) -> Any:
    capture: Any = item.config.pluginmanager.get_plugin("capturemanager")
    return capture.item_capture("teardown", item) if capture else nullcontext()


@contextmanager
def hiding_reports(config: pytest.Config) -> Iterator[set[str]]:
    """Suppress the reporting hooks, which pluggy has no public way to do. Yields the names of those suppressed."""
    manager: Any = config.pluginmanager
    execute, hidden = manager._inner_hookexec, set[str]()

    def execute_others(hook: Any, *more: Any, **named: Any) -> Any:
        # pluggy 0.13 passes the hook instead of its name.
        if (name := getattr(hook, "name", hook)) not in _REPORTING_HOOKS:
            return execute(hook, *more, **named)
        hidden.add(name)
        return []

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(manager, "_inner_hookexec", execute_others)
        yield hidden
