"""The network interface between cache nodes, and the timing of their leases."""

from collections.abc import Callable
from typing import Final, Protocol

from wire.dax_pb2 import DaxMessage

HEARTBEAT_S: Final = 0.25
LEASE_S: Final = 1.5
# How long other nodes wait for a lease to end. The difference allows for clocks that run at different rates.
LEASE_WAIT_S: Final = 2.0


class Link(Protocol):
    """A stream between a replica and its leader. Messages arrive in order, or the link ends."""

    @property
    def is_congested(self) -> bool:
        """Whether the send queue is so full that optional messages should be skipped."""
        ...

    def send(self, message: DaxMessage) -> None:
        """Queue a message, which must not be changed afterwards. It is lost if the link has ended."""
        ...

    def close(self) -> None:
        """End the link. No further message is delivered at this end; those already queued may still be sent."""
        ...

    async def run(self, take: Callable[[DaxMessage], None]) -> None:
        """Pass the incoming messages to `take` until the link ends or cannot be established."""
        ...


# Opens a link to the cache node with this id.
Dial = Callable[[str], Link]
