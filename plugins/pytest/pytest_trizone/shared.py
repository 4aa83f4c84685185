"""The cluster that all tests of one pytest process share, and what happens before and after each of them.

Invariant: a test starts with a whole cluster that holds only its seed. A cluster that cannot be made so is replaced.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import lru_cache, partial
from pathlib import Path
from typing import Final

import pytest

from .addresses import Addresses
from .clients import Clients
from .cluster import Cluster
from .control import Control
from .errors import InvalidUsage, TrizoneError
from .options import Options
from .running import RunningCluster
from .server import OwnCluster

KEYS_CACHED_MAX: Final = 256


@dataclass(frozen=True, slots=True)
class _Connection:
    source: OwnCluster | RunningCluster
    control: Control
    addresses: Addresses
    clients: Clients


class SharedCluster:
    """Starts or connects to its cluster when the first test needs it; close it. Methods raise TrizoneError."""

    def __init__(self, options: Options) -> None:
        self._options = options
        self._connection: _Connection | None = None
        # Starting again for each test would only repeat this error, slowly.
        self._invalid = ""

    @contextmanager
    def for_test(
        self, seed: Sequence[Path] | None, monkeypatch: pytest.MonkeyPatch, note: Callable[[str], None]
    ) -> Iterator[Cluster]:
        """Prepare the cluster and redirect all clients to it. `note` adds a line to the report of a failed test.

        Without `seed`, the cluster loads the one that it was started with.
        """
        __tracebackhide__ = True
        with ExitStack() as stack:
            connection = self._reset(seed, stack)
            stack.callback(self._repair, connection.control)
            addresses, clients = connection.addresses, connection.clients
            for name, value in addresses.changes_to(os.environ).items():
                if value is None:
                    monkeypatch.delenv(name, raising=False)
                else:
                    monkeypatch.setenv(name, value)
            if session := clients.prepare():
                # The old session may have cached real credentials, and must not cache ours.
                monkeypatch.setattr("boto3.DEFAULT_SESSION", session)
            cluster = Cluster(connection.control, addresses, partial(clients.get, addresses))
            stack.callback(cluster._end)
            if clients.has_botocore:
                stack.enter_context(_redirected(connection, cluster, note))
            yield cluster

    def _reset(self, seed: Sequence[Path] | None, stack: ExitStack) -> _Connection:
        __tracebackhide__ = True
        is_replaceable = self._connection is not None and not self._options.connect
        connection = self._connection = self._connection or self._connect()
        files = None if seed is None else connection.source.seed(seed)
        stack.enter_context(connection.source.turn())
        try:
            connection.control.call("reset", seed=files, region=self._options.region)
        except TrizoneError as error:
            if isinstance(error, InvalidUsage) or not is_replaceable:
                raise
            self.close()
            return self._reset(seed, stack)
        return connection

    def _repair(self, control: Control) -> None:
        try:
            control.call("repair")
        except TrizoneError:
            self.close()

    def _connect(self) -> _Connection:
        __tracebackhide__ = True
        if self._invalid:
            raise InvalidUsage(self._invalid)
        try:
            with ExitStack() as undo:
                source = (RunningCluster if self._options.connect else OwnCluster)(self._options)
                undo.callback(source.close)
                # boto3 is imported while the cluster starts.
                clients = Clients()
                connection = _Connection(source, *source.connect(), clients)
                undo.pop_all()
        except InvalidUsage as error:
            self._invalid = str(error)
            raise
        return connection

    def close(self) -> None:
        """Stop the cluster and delete its files, unless it was already running."""
        if self._connection is not None:
            connection, self._connection = self._connection, None
            connection.clients.close()
            connection.source.close()


@contextmanager
def _redirected(connection: _Connection, cluster: Cluster, note: Callable[[str], None]) -> Iterator[None]:
    from .redirect import Redirect

    expected = set(cluster.regions)

    def uses_region(region: str) -> None:
        if region not in expected:
            expected.add(region)
            note(
                f"A client used {region}, but the seed and trizone_cluster.client are in {cluster.region}. Each "
                f"region has its own tables, so you may need the ini option trizone_region = {region}."
            )

    @lru_cache(KEYS_CACHED_MAX)
    def knows_key(access_key: str, token: str) -> bool:
        return bool(connection.control.call("knows_key", access_key=access_key, token=token)["known"])

    with closing(Redirect(connection.addresses, uses_region, knows_key)):
        yield
