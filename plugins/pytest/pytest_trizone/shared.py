"""The cluster that all tests of one pytest process share.

Invariant: a reset leaves a healthy cluster with only the given seed and layers. Otherwise, the cluster is replaced.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from .addresses import NOWHERE, Addresses
from .callers import Callers
from .clients import Clients, require_botocore
from .cluster import Cluster
from .control import Control
from .environment import DEFAULT_SESSION
from .errors import InvalidUsage, TrizoneError
from .options import Options, Seed
from .running import RunningCluster
from .scopes import Layer
from .seed_reports import SeedReports
from .server import OwnCluster

if TYPE_CHECKING:
    from .redirect import Redirect


@dataclass(frozen=True, slots=True)
class _Connection:
    source: OwnCluster | RunningCluster
    control: Control
    addresses: Addresses


class SharedCluster:
    """Starts or connects to a cluster on first use. The owner must call `close`. Methods raise TrizoneError."""

    def __init__(self, options: Options) -> None:
        self.options = options
        # The trizone_cluster of wide fixtures. It stays valid when the cluster is replaced.
        self.lasting = Cluster(None, NOWHERE, self._get_client)
        self._latest = self.lasting
        self._connection: _Connection | None = None
        # The addresses of the latest cluster, even if it has failed.
        self.addresses = NOWHERE
        self._turn: ExitStack | None = None
        self._is_broken = False
        self._reports = SeedReports()
        # The InvalidUsage message of a failed start. Starting again for each test would only repeat it, slowly.
        self._invalid = ""

    @cached_property
    def _clients(self) -> Clients:
        return Clients()

    @property
    def has_connected(self) -> bool:
        return self.addresses is not NOWHERE

    @property
    def has_injected(self) -> bool:
        """Whether a fault has been injected through the fixture since the last reset."""
        return self.lasting._has_injected or self._latest._has_injected

    def reconfigure(self, options: Options) -> None:
        self.close()
        self.options, self._invalid = options, ""

    def take_turn(self) -> _Connection:
        """Connect if necessary, and lock an existing cluster against other clients until `end_turn`."""
        __tracebackhide__ = True
        connection = self._connection = self._connection or self._connect()
        if self._turn is None:
            turn = ExitStack()
            turn.enter_context(connection.source.turn())
            self._turn = turn
        return connection

    def end_turn(self) -> None:
        """Release the lock on the cluster. A cluster that this process did not start is first repaired for other users.

        A cluster that this process started is repaired by the next reset instead.
        """
        turn, self._turn = self._turn, None
        if turn is not None:
            with turn:
                if self.options.connect:
                    self._repair()

    def call(self, method: str, **arguments: object) -> dict[str, Any]:
        return self.take_turn().control.call(method, **arguments)

    def reset(self, seed: Seed, layers: Sequence[Layer] = ()) -> None:
        __tracebackhide__ = True
        if self._is_broken:
            self.close()
        self._latest, self.lasting._has_injected = self.lasting, False
        is_replaceable = self._connection is not None and not self.options.connect
        source = (self._connection or self.take_turn()).source
        files = None if seed.paths is None else source.seed(seed.paths)
        reset = partial(self.call, "reset", seed=files, region=self.options.region)
        if seed.parameters:
            reset = partial(reset, seed_parameters=seed.parameters)
        try:
            self._reports.check(_reset_with(reset, layers), is_own_seed=files is not None)
        except TrizoneError as error:
            if isinstance(error, InvalidUsage) or not is_replaceable:
                raise
            self.close()
            self.reset(seed, layers)

    def variables(self) -> dict[str, Any]:
        """Return the environment variables and boto3 session that point subprocesses and new clients at the cluster."""
        values: dict[str, Any] = self.addresses.changes_to(os.environ)
        if session := self._clients.prepare():
            # The old session may have cached real credentials, and must not cache ours.
            values[DEFAULT_SESSION] = session
        return values

    def redirect(self, on_request: Callable[[str], None], callers: Callers) -> Redirect | None:
        """Redirect the clients of this process. `on_request` gets each request's region, and can refuse it."""
        if not self._clients.has_botocore:
            return None
        require_botocore(1, 29)
        from .redirect import Redirect

        def knows_key(access_key: str, token: str) -> bool:
            return bool(self.call("knows_key", access_key=access_key, token=token)["known"])

        return Redirect(self.addresses, self._clients.connections, on_request, knows_key, callers)

    @contextmanager
    def for_test(self) -> Iterator[Cluster]:
        """Yield the value of trizone_cluster. Its faults are healed when the block ends."""
        cluster = self._latest = Cluster(self.take_turn().control, self.addresses, self._get_client)
        self.lasting._has_called = False
        try:
            yield cluster
        finally:
            cluster._end()
            if cluster._has_called or self.lasting._has_called:
                self._repair()

    def _get_client(self, *arguments: Any) -> Any:
        __tracebackhide__ = True
        return self._clients.get(self.addresses, *arguments)

    def _repair(self) -> None:
        """End all faults. If that fails, keep the cluster until the next reset: teardowns may need its tables."""
        try:
            if self._connection is not None and not self._is_broken:
                self._connection.control.call("repair")
        except TrizoneError:
            self._is_broken = True

    def _connect(self) -> _Connection:
        __tracebackhide__ = True
        if self._invalid:
            raise InvalidUsage(self._invalid)
        try:
            with ExitStack() as undo:
                source = (RunningCluster if self.options.connect else OwnCluster)(self.options)
                undo.callback(source.close)
                # boto3 is loaded while the cluster starts.
                self._clients.prepare()
                self._clients.load_models()
                connection = _Connection(source, *source.connect())
                undo.pop_all()
        except InvalidUsage as error:
            self._invalid = str(error)
            raise
        self.addresses = connection.addresses
        self.lasting._move_to(connection.control, connection.addresses)
        return connection

    def close(self) -> None:
        """Disconnect. If this process started the cluster, also stop the cluster and delete its files."""
        self.end_turn()
        self._is_broken = False
        if self._connection is not None:
            connection, self._connection = self._connection, None
            self._clients.close()
            connection.control.close()
            connection.source.close()


def _reset_with(reset: Callable[..., dict[str, Any]], layers: Sequence[Layer]) -> dict[str, Any]:
    __tracebackhide__ = True
    with suppress(InvalidUsage):
        return reset(layers=[layer["id"] for layer in layers])
    return reset(layers=[layer["layer"] for layer in layers])
