"""Decides, for each step of a pytest run, whether clients reach the cluster and what the cluster holds.

Invariant: while a test that uses the cluster or one of its fixtures runs, every DynamoDB request is sent to the
cluster, even if the cluster has failed. An error in a hook around a fixture's setup is raised only when the test
starts, because pytest cannot handle an error in that hook.

If the whole suite uses the cluster, that also holds outside tests, until the process exits. Only the tests and fixtures
that do without the cluster are then exempt.
"""

from __future__ import annotations

import atexit
import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from .addresses import NOWHERE, Addresses
from .callers import Callers
from .environment import REGION_VARIABLES, Overlay, SetupOverlay
from .errors import InvalidUsage, TrizoneError
from .guard import Guard, is_called_by
from .options import Options, Seed
from .request_log import last_requests
from .scopes import Scopes, WideFixture
from .shared import SharedCluster
from .startup.trizone_guard import refusal

if TYPE_CHECKING:
    from .redirect import Redirect


@dataclass(slots=True)
class _Test:
    # Raises InvalidUsage.
    find_seed: Callable[[], Seed] = Seed
    # Adds a line to the test's report.
    note: Callable[[str], None] = lambda _: None
    uses_cluster: bool = False
    avoids_cluster: bool = False
    # Whether its wide fixtures are set up, except for those that it gets with getfixturevalue.
    has_started: bool = False
    noted_regions: set[str] = field(default_factory=set)


class Lifecycle:
    """Resets the cluster and redirects clients as tests and fixtures run. One per pytest process; close it."""

    def __init__(self, read_options: Callable[[], Options], root: Path = Path()) -> None:
        """Paths in the request log are relative to `root`."""
        self.scopes = Scopes()
        self.callers = Callers(root)
        # Runs when the cluster is ready for a test, before its fixtures of function scope. Raises TrizoneError.
        self.on_test_start: Callable[[], None] = lambda: None
        self._read_options = read_options
        self._test = _Test()
        # The wide fixtures whose code is running, innermost last. `_setting_up` is the subset that is in its setup.
        self._running: list[WideFixture] = []
        self._setting_up: list[WideFixture] = []
        self._overlay: Overlay | None = None
        # The overlay during each fixture's setup. The fixture may save its values and put them back in its teardown.
        self._saved: dict[WideFixture, Overlay] = {}
        self._redirect: Redirect | None = None
        self._failure: TrizoneError | None = None
        self._has_run_a_test = False
        self._guard = Guard(self._addresses, self._redirect_outside_tests, self._stop_redirecting)
        # Held while the cluster is started or reset, which outside tests any thread can cause.
        self._lock = threading.RLock()
        self._process_id = os.getpid()
        self._find_default_seed: Callable[[], Seed] = Seed
        # Stands for the code that runs before the first test, whose changes last like those of a session fixture.
        self._start_up: WideFixture | None = None
        self._has_ended = False

    @cached_property
    def shared(self) -> SharedCluster:
        """The cluster of this process. Raises InvalidUsage if the options are invalid."""
        return SharedCluster(self._read_options())

    def close(self) -> None:
        self._guard.close()
        self._guard.covers_process = False
        self._stop()

    def _stop(self) -> None:
        self.end_test()
        self._stop_redirecting()
        if "shared" in vars(self):
            self.shared.close()
            self.shared.addresses = NOWHERE

    # --- Outside tests

    def cover_process(self, find_seed: Callable[[], Seed]) -> None:
        """Keep DynamoDB requests from reaching AWS from now on, also outside tests."""
        if not self._guard.covers_process:
            self._guard.covers_process, self._find_default_seed = True, find_seed
            self._start_up = WideFixture("the code before the first test", None, is_redirected=True)
            self._guard.open()
            # The project's handlers are registered later, and so run first. The guard remains for any others.
            atexit.register(self._stop)
            self._redirect_outside_tests()

    def end_run(self) -> bool:
        """Close, unless the cluster must last until the process exits. Returns whether it must."""
        self._has_ended = True
        # A test may run another pytest in its process.
        if not self._guard.covers_process or is_called_by("_pytest.runner"):
            self.close()
        return self._guard.covers_process

    def _addresses(self) -> Addresses:
        return self.shared.addresses if "shared" in vars(self) else NOWHERE

    def _redirect_outside_tests(self) -> None:
        """Redirect the clients, if there can be any. If that fails, the guard refuses their requests."""
        if self._guard.covers_process and "botocore.client" in sys.modules:
            try:
                with self._lock:
                    if self._redirect is None and not self._guard.is_lifted:
                        self._redirect = self.shared.redirect(self._on_request, self.callers)
            except InvalidUsage as error:
                self._guard.problem = str(error)

    def _start_for_request(self) -> None:
        """Start the cluster for a request outside tests, or wait until a test has. Raises TrizoneError."""
        __tracebackhide__ = True
        with self._lock:
            if not self.shared.has_connected and self._failure is None:
                self._read_options_again()
                # A running cluster may be in the middle of someone else's test.
                if self.shared.options.connect or self._has_ended or os.getpid() != self._process_id:
                    raise TrizoneError(refusal())
                self._reset(self._find_default_seed())
                if self._start_up is not None:
                    self.scopes.fixtures.append(self._start_up)
                    self._call_for(self._start_up, "watch", is_reset=True)
            if self._redirect is not None:
                self._redirect.renew(self.shared.addresses)

    def _end_start_up(self) -> None:
        with self._lock:
            fixture, self._start_up = self._start_up, None
            if fixture in self.scopes.fixtures:
                self._capture(fixture)
            if fixture is not None and "shared" in vars(self):
                self._read_options_again()

    # --- Tests

    def begin_test(self, find_seed: Callable[[], Seed], note: Callable[[str], None]) -> None:
        self._end_start_up()
        self._test, self._failure = _Test(find_seed, note), None

    def use_cluster(self) -> None:
        """Mark the current test and the fixtures being set up as using the cluster. Raises TrizoneError."""
        __tracebackhide__ = True
        test, late = self._test, [one for one in self._setting_up if not one.is_redirected]
        for fixture in self._setting_up:
            fixture.requests_cluster = True
        if test.uses_cluster:
            return
        seed, shared = test.find_seed(), self.shared
        test.uses_cluster = True
        self._restore_environment()
        if late or not self._setting_up:
            self._reset(seed)
        for fixture in late:
            fixture.is_redirected = True
            self._watch(fixture)
        if test.has_started:
            self.scopes.note_test()
        self._update_redirect()
        # A fixture of session scope may still start a container and set TRIZONE_CONNECT.
        if shared.has_connected and not self._running:
            self.check_cluster()

    def avoid_cluster(self) -> None:
        """Stop redirecting clients for the current test, until it requests the cluster."""
        self._test.avoids_cluster = True
        self._update_redirect()

    def start_test(self) -> None:
        """Reset the cluster for the test if necessary. Call this after the fixtures above function scope are set up."""
        test = self._test
        if test.has_started or self._running:
            return
        test.has_started = True
        if test.uses_cluster:
            self._has_run_a_test = True
            if not self.scopes.is_reset:
                self._restore_environment()
                self._reset(test.find_seed())
                self._update_redirect()
            self._attempt(self.on_test_start)
        self.scopes.note_test()

    def last_requests(self) -> str:
        """Return the last requests for a failed test's report, or "" if there are none or the cluster has failed."""
        if self._test.uses_cluster and self._test.has_started and self._failure is None:
            with suppress(TrizoneError):
                return last_requests(self.shared.call)
        return ""

    def check_test(self) -> None:
        """Raise TrizoneError if the test uses the cluster and the cluster could not be prepared for it."""
        __tracebackhide__ = True
        if self._test.uses_cluster:
            self.check_cluster()
            for fixture in self.scopes.fixtures:
                if fixture.problem:
                    raise InvalidUsage(f"cannot keep what {fixture.name} did for each test: {fixture.problem}")
        else:
            self._end_turn()

    def check_cluster(self) -> None:
        __tracebackhide__ = True
        if self._failure is not None:
            raise self._failure.with_traceback(None)

    def end_test(self) -> None:
        self._test, self._failure = _Test(), None
        # A timeout or Ctrl-C may have ended a wait for the cluster.
        self._running, self._setting_up = [], []
        if not self._guard.covers_process and any(one.is_redirected for one in self.scopes.fixtures):
            # Keep redirecting, because the threads of wide fixtures may send requests before the next test begins.
            self._restore_environment()
        else:
            self._update_redirect()
        self._end_turn()

    def _end_turn(self) -> None:
        self.scopes.note_test()
        if "shared" in vars(self):
            self.shared.end_turn()

    # --- Wide fixtures

    @contextmanager
    def setting_up(
        self, name: str, definition: object, *, is_wanted: Callable[[], bool], is_session: bool
    ) -> Iterator[WideFixture]:
        """Wrap the setup of a fixture with class, module, package or session scope.

        `is_wanted` returns whether any test uses both this fixture and the cluster.
        """
        fixture = WideFixture(name, definition, self._test.uses_cluster or (is_wanted() and self._has_options()))
        self._restore_environment()
        if self._setting_up:
            self._capture(self._setting_up[-1])
        self.scopes.fixtures.append(fixture)
        self._running.append(fixture)
        self._setting_up.append(fixture)
        if fixture.is_redirected:
            self._watch(fixture)
        self._update_redirect()
        try:
            yield fixture
        finally:
            self._restore_environment()
            self._running.pop()
            self._capture(self._setting_up.pop())
            if is_session and fixture.is_redirected and not (self._has_run_a_test or self._running):
                self._read_options_again()
            self._update_redirect()

    def tear_down(self, fixture: WideFixture, finalizer: Callable[[], object]) -> None:
        """Run a fixture's finalizer.

        Clients are redirected to the cluster only if they were during the fixture's setup. It does not matter which
        test has just ended.
        """
        __tracebackhide__ = True
        self._restore_environment()
        self._running.append(fixture)
        try:
            if fixture.is_redirected:
                self._failure = None
                if self.scopes.can_tear_down(fixture):
                    self._attempt(self.shared.take_turn)
                else:
                    self._reset(fixture.seed)
                self.scopes.note_tear_down()
            self._update_redirect()
            finalizer()
        finally:
            self._restore_environment()
            if fixture in self._saved:
                self._saved[fixture].close()
            self._running.pop()
            self._update_redirect()

    def end_scope(self, fixture: WideFixture) -> None:
        self.scopes.remove(fixture)
        self._saved.pop(fixture, None)

    def _has_options(self) -> bool:
        """Whether the options are valid. If not, no test can use the cluster."""
        with suppress(InvalidUsage):
            return bool(self.shared)
        return False

    def _read_options_again(self) -> None:
        """Reread the options, because a session fixture can set environment variables for the region or cluster."""
        with suppress(InvalidUsage):
            if (options := self._read_options()) != self.shared.options or not self.shared.has_connected:
                self.shared.reconfigure(options)
                self._failure = None
                self.scopes.note_test()

    def _watch(self, fixture: WideFixture) -> None:
        test = self._test
        with suppress(InvalidUsage):
            fixture.seed = test.find_seed()
        if not self.scopes.can_set_up and not (test.has_started and test.uses_cluster):
            self._reset(fixture.seed)
        self._call_for(fixture, "watch", is_reset=self.scopes.is_reset)

    def _capture(self, fixture: WideFixture) -> None:
        if fixture.is_redirected and not fixture.problem:
            self._call_for(fixture, "capture")
        if fixture.problem:
            self.scopes.note_test()

    def _call_for(self, fixture: WideFixture, method: str, **arguments: object) -> None:
        try:
            if self._failure is None and (response := self.shared.call(method, **arguments)):
                self.scopes.add_layer(fixture, response)
        except TrizoneError as error:
            fixture.problem = str(error)

    # --- The cluster and the clients

    def _reset(self, seed: Seed) -> None:
        self.scopes.note_test()
        with self._lock:
            self._attempt(lambda: self.shared.reset(seed, self.scopes.layers))
        if self._failure is None:
            self.scopes.note_reset()

    def _attempt(self, step: Callable[[], object]) -> None:
        try:
            if self._failure is None:
                step()
        except TrizoneError as error:
            self._failure = error

    def _restore_environment(self) -> None:
        """Restore the environment, so that a new cluster does not inherit overrides. Existing clients stay
        redirected.
        """
        overlay, self._overlay = self._overlay, None
        if overlay is not None:
            if isinstance(overlay, SetupOverlay) and self._running and self._running[-1] in self._setting_up:
                self._running[-1].variables |= overlay.release_changed()
                self._saved.setdefault(self._running[-1], overlay)
            overlay.close()

    def _update_redirect(self) -> None:
        """Start or stop redirecting clients, depending on whether the code that runs next uses the cluster."""
        self._restore_environment()
        if self._running[-1].is_redirected if self._running else self._test.uses_cluster:
            self._guard.open()
            self._guard.lift(False)
            kept = {name for one in self.scopes.fixtures for name in one.variables & REGION_VARIABLES}
            kept |= self._running[-1].variables if self._running else set()
            with self._lock:
                if self._redirect is None:
                    self._redirect = self.shared.redirect(self._on_request, self.callers)
                else:
                    self._redirect.renew(self.shared.addresses)
            values = {name: one for name, one in self.shared.variables().items() if name not in kept}
            self._overlay = SetupOverlay(values) if self._setting_up else Overlay(values)
        elif self._running or self._test.avoids_cluster or not self._guard.covers_process:
            with self._lock:
                self._guard.lift(True)
                self._stop_redirecting()
        else:
            self._guard.lift(False)
            self._redirect_outside_tests()

    def _stop_redirecting(self) -> None:
        if self._redirect is not None:
            self._redirect.close()
            self._redirect = None

    def _on_request(self, region: str) -> None:
        __tracebackhide__ = True
        if self._guard.covers_process and self._redirect is not None and not self._redirect.has_cluster:
            self._start_for_request()
        self.check_cluster()
        default, test = self.shared.options.region, self._test
        if region not in (default, *self.shared.options.regions, *test.noted_regions):
            test.noted_regions.add(region)
            test.note(
                f"A client used {region}, but the seed and trizone_cluster.client are in {default}. Each "
                f"region has its own tables, so you may need the ini option trizone_region = {region}."
            )
