"""Strongly consistent catalog reads, which operations request before they report a table as missing.

Invariants: a request is served by a read that started after the request arrived. At most one read is in flight, and it
serves all requests that were waiting when it started. The larger the result, the longer the interval between reads
(limits.CATALOG_READ_BYTES_PER_MS).
"""

from collections.abc import Callable
from typing import Protocol

from dynamo.errors import DynamoError, internal_server_error, service_unavailable
from router import limits
from router.routing.catalog_copy import CatalogCopy
from router.routing.pending import Failure, Pending
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2

Confirmed = Callable[[DynamoError | None], None]


class ReadPort(Protocol):
    def submit(self, pending: Pending) -> None: ...

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None: ...

    def catalog_received(self, catalog: catalog_pb2.Catalog) -> bool:
        """Update the catalog copy if `catalog` is newer. Return False if it holds changes that do not fit the copy."""
        ...


class _Read(Pending):
    __slots__ = ("_reader",)

    def __init__(self, reader: CatalogReader, since_version: int) -> None:
        super().__init__(data_pb2.CATALOG_READ, CATALOG_PARTITION)
        self.key = since_version.to_bytes(8) if since_version else b""
        self._reader = reader

    def complete(self, result: data_pb2.Result) -> None:
        self._reader.read_ended(result, None)

    def give_up(self, failure: Failure) -> None:  # noqa: ARG002 - a read leaves nothing in doubt
        self._reader.read_ended(None, service_unavailable())


class CatalogReader:
    """Coalesces the requests for an up-to-date catalog copy into shared strong reads."""

    def __init__(self, port: ReadPort, copy: CatalogCopy) -> None:
        self._port = port
        self._copy = copy
        self._waiting: list[Confirmed] = []
        self._served: list[Confirmed] = []
        self._reading = False
        self._in_cooldown = False
        self._interval_ms = limits.CATALOG_READ_INTERVAL_MS_MAX
        self.reads = 0

    def confirm(self, callback: Confirmed) -> None:
        """Call back with None after a catalog read that starts now or later, or with the error for the client."""
        if len(self._waiting) >= limits.CATALOG_WAITERS_MAX:
            callback(service_unavailable())
            return
        self._waiting.append(callback)
        self._begin()

    def _begin(self) -> None:
        if self._reading or self._in_cooldown or not self._waiting:
            return
        self._reading = True
        self.reads += 1
        self._served, self._waiting = self._waiting, []
        if self._interval_ms:
            self._in_cooldown = True
            self._port.call_later(self._interval_ms, self._cooldown_ended)
        self._port.submit(_Read(self, self._copy.version))

    def _cooldown_ended(self) -> None:
        self._in_cooldown = False
        self._begin()

    def read_ended(self, result: data_pb2.Result | None, error: DynamoError | None) -> None:
        """Apply the result of the read in flight, call back its waiters, and start the next read if one is needed."""
        served = self._served
        self._interval_ms = limits.CATALOG_READ_INTERVAL_MS_MAX
        if result is not None:
            if result.status == data_pb2.OK and result.item:
                self._interval_ms = min(self._interval_ms, len(result.item) // limits.CATALOG_READ_BYTES_PER_MS)
                if not self._port.catalog_received(catalog_pb2.Catalog.FromString(result.item)):
                    self._port.submit(_Read(self, 0))
                    return
            else:
                # An empty OK means that the cluster is so new that its leader has not written the first catalog.
                error = service_unavailable() if result.status == data_pb2.OK else internal_server_error()
        self._reading, self._served = False, []
        for callback in served:
            callback(error)
        self._begin()
