"""Tells which pytest tests send anything off this machine, and keeps reruns and replays from doing so."""

from __future__ import annotations

import atexit
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from itertools import chain
from typing import Any

import pytest

from ..lifecycle import Lifecycle
from ..options import read_ini
from .firewall import Firewall
from .outside import Gate, hosts_in, own_hosts
from .runs import Run


@cache
def start_firewall() -> tuple[Gate, Firewall]:
    """Call it before the project is imported, so that the connections which that opens are known."""
    gate = Gate("-o trizone_allow_hosts=")
    atexit.register(gate.close)
    return gate, Firewall(gate.directory)


class Containment:
    """A plugin. The constructor raises InvalidUsage."""

    def __init__(self, config: pytest.Config, lifecycle: Lifecycle) -> None:
        hosts = hosts_in(read_ini(config, "trizone_allow_hosts"), "trizone_allow_hosts")
        self.gate, self._firewall = start_firewall()
        self.gate.allow([*hosts, *own_hosts({"TRIZONE_OTHER_SERVICES": os.environ.get("TRIZONE_OTHER_SERVICES")})])
        self._firewall.also_allowed = self._cluster_hosts
        self._lifecycle = lifecycle
        self._sent: set[str] = set()
        # What the set-up of each fixture has sent, which counts for all tests that share it
        self._by_fixture: dict[tuple[str, str], set[str]] = {}
        self._has_blocked = False

    def _cluster_hosts(self) -> list[str]:
        shared = vars(self._lifecycle).get("shared")
        return own_hosts(shared.addresses.environment, chain(*shared.addresses.endpoints.values())) if shared else []

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self) -> None:
        self.gate.take()
        self._sent = set()

    def unblockable(self) -> Run | None:
        """Return what stands for a rerun, if that could use an open connection that cannot be blocked."""
        self.pytest_runtest_protocol()
        return self.gate.marked(Run(()), self._sent) if self.sent() else None

    def sent(self) -> set[str]:
        """Return the destinations of the current test."""
        self._firewall.note_unwatched()
        self._sent |= self.gate.take()
        return self._sent

    def marked(self, run: Run, item: pytest.Item) -> Run:
        names = getattr(item, "fixturenames", ())
        shared = (
            sent for (name, scope), sent in self._by_fixture.items() if name in names and item.nodeid.startswith(scope)
        )
        return self.gate.marked(run, self.sent().union(*shared))

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: pytest.FixtureRequest) -> Iterator[None]:
        self._sent |= self.gate.take()
        yield
        self._sent |= (sent := self.gate.take())
        if sent and fixturedef.scope != "function":
            self._by_fixture[fixturedef.argname, request.node.nodeid.strip(".")] = sent

    @contextmanager
    def blocking(self) -> Iterator[None]:
        self.gate.block()
        self._has_blocked = True
        try:
            yield
        finally:
            self.gate.block(blocks=False)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtestloop(self) -> Iterator[None]:
        """Keep threads and exit handlers from delivering what reruns have queued. Other plugins may still report."""
        yield
        if self._has_blocked:
            self._firewall.blocked_threads = set(threading.enumerate()) - {threading.current_thread()}
            atexit.register(self.gate.block)
