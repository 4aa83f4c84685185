"""The limits, types and transport interface that both ends of a cross-region call share."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple, Protocol

from dynamo.errors import DynamoError
from wire import regions_pb2 as pb

BODY_BYTES_MAX: Final = 16 << 20
MESSAGE_BYTES_MAX: Final = BODY_BYTES_MAX + 4096
# Limits on the calls in flight in one process, per region and direction.
CALLS_MAX: Final = 4096
BYTES_MAX: Final = 4 * BODY_BYTES_MAX


class RegionCall(NamedTuple):
    """The argument of a cross-region method: the source and target regions, and the request body."""

    source: str
    target: str
    body: bytes


class RegionUnreachable(DynamoError):
    """A call got no response. Unless `may_have_happened` is true, its method has not run and never will."""

    def __init__(self, message: str, *, may_have_happened: bool = False) -> None:
        super().__init__("ServiceUnavailable", message, status=503)
        self.may_have_happened = may_have_happened


class RegionTransport(Protocol):
    """Carries calls to other routers, over the real network or a simulated one."""

    async def __call__(self, address: str, request: pb.RegionRequest, /) -> pb.RegionAnswer:
        """Call `Regions.serve` at `address` (host:port). Raises RegionUnreachable. The caller sets the timeout."""
        ...


class InFlightCalls:
    """Limits the calls and bytes in flight per region, so that a hung region cannot starve the others."""

    def __init__(self) -> None:
        self._calls: Counter[str] = Counter()
        self._bytes: Counter[str] = Counter()

    @contextmanager
    def holding(self, region: str, size_bytes: int) -> Iterator[None]:
        """Count a call as in flight during the block. Raises RegionUnreachable if the region is at its limit."""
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
