"""What both ends of a call between regions share: its limits, its failure, and the port to the network."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple, Protocol

from dynamo.errors import DynamoError
from wire import regions_pb2 as pb

BODY_BYTES_MAX: Final = 16 << 20
MESSAGE_BYTES_MAX: Final = BODY_BYTES_MAX + 4096
# Under way in one process, to or from one region.
CALLS_MAX: Final = 4096
BYTES_MAX: Final = 4 * BODY_BYTES_MAX


class RegionCall(NamedTuple):
    """What a method is asked."""

    source: str
    target: str
    body: bytes


class RegionUnreachable(DynamoError):
    """A call has no answer. Unless it `may_have_happened`, its method has not run and never will."""

    def __init__(self, message: str, *, may_have_happened: bool = False) -> None:
        super().__init__("ServiceUnavailable", message, status=503)
        self.may_have_happened = may_have_happened


class RegionTransport(Protocol):
    """The way to other routers: the network, or that of a simulation."""

    async def __call__(self, address: str, request: pb.RegionRequest, /) -> pb.RegionAnswer:
        """What `Regions.serve` answers at `host:port`. Raises RegionUnreachable; the caller limits the time."""
        ...


class InFlightCalls:
    """Calls and their bytes by region, so that one that hangs takes no room of the others."""

    def __init__(self) -> None:
        self._calls: Counter[str] = Counter()
        self._bytes: Counter[str] = Counter()

    @contextmanager
    def holding(self, region: str, size_bytes: int) -> Iterator[None]:
        """Count one. Raises RegionUnreachable without room for it."""
        if self._calls[region] >= CALLS_MAX or self._bytes[region] + size_bytes > BYTES_MAX:
            raise RegionUnreachable("too many calls are in flight")
        self._calls[region] += 1
        self._bytes[region] += size_bytes
        try:
            yield
        finally:
            self._calls[region] -= 1
            self._bytes[region] -= size_bytes
            if not self._calls[region]:
                del self._calls[region], self._bytes[region]
