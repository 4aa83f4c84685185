"""Decides whether queued operations are sent now, or held to join the next batch. Pure.

One frame costs a node as much as ten operations, because each frame causes its own turn, its own append to both
followers, and its own sync. Clients that wait for each response before their next request therefore do best when they
are served together. Operations are held until at least as many are queued as are in flight, and are then sent to all
nodes at once. If the nodes share a few cores, they cannot process two batches concurrently, so writes also wait until
the router has read all its input.

Invariants: while few operations are in flight, no operation is held, so a single client never waits for a batch. No
operation is held longer than the recent turnaround time or HOLD_S_MAX. Operations on a silent stream do not count as in
flight, nor do the slow pages of Query and Scan, or operations that wait for a disk read.
"""

from typing import Final

# With at most this many operations in flight, new operations are sent without waiting for results.
FEW_IN_FLIGHT: Final = 4
# A batch of this size is sent immediately. Holding it would gain nothing and leave the nodes idle.
WAITING_MAX: Final = 256
WAITING_BYTES_MAX: Final = 256 * 1024
# Stop gathering at this many writes. The router reads further requests while the nodes sync this batch.
GATHERED_MAX: Final = 64
HOLD_S_MAX: Final = 0.020
# A stream without results for this long stops counting as in flight, until its next result arrives.
SILENCE_S_MAX: Final = 0.050
_WEIGHT_OF_NEWEST: Final = 0.2


class Stream:
    """The in-flight count of the stream to one node. Only `Batching` modifies it."""

    __slots__ = ("in_flight", "is_silent", "last_activity_s", "waiting_for_disk")

    def __init__(self) -> None:
        self.in_flight = 0
        # The number that the node last reported. These operations are not part of `in_flight`.
        self.waiting_for_disk = 0
        # When the stream last delivered results, or last went from idle to busy.
        self.last_activity_s = 0.0
        self.is_silent = False


class Batching:
    """Counts a router's queued and in-flight operations across all its streams, and decides when to send."""

    __slots__ = (
        "_awaited",
        "_began_at",
        "_completed",
        "_reads_in_a_row",
        "_shares_cores",
        "_streams",
        "_turnaround_s",
        "_writes_in_a_row",
        "in_flight",
        "waiting",
        "waiting_bytes",
    )

    def __init__(self, *, shares_cores: bool = False) -> None:
        self._shares_cores = shares_cores
        self.waiting = 0
        self.waiting_bytes = 0
        # Excludes the operations on silent streams.
        self.in_flight = 0
        self._reads_in_a_row = self._writes_in_a_row = 0
        self._streams: list[Stream] = []
        # The moving average of the time from sending a batch until as many results have arrived as were in flight.
        self._turnaround_s = 0.0
        self._completed = 0
        self._awaited = 0
        self._began_at: float | None = None

    def new_stream(self) -> Stream:
        self._streams.append(stream := Stream())
        return stream

    def remove_stream(self, stream: Stream) -> None:
        """Remove a stream, which must have nothing in flight."""
        self._streams.remove(stream)

    def queued(self, size: int, *, is_eventual_read: bool = False, is_write: bool = False) -> None:
        self._reads_in_a_row = self._reads_in_a_row + 1 if is_eventual_read else 0
        self._writes_in_a_row = self._writes_in_a_row + 1 if is_write else 0
        self.waiting += 1
        self.waiting_bytes += size

    def dequeued(self, count: int, size: int) -> None:
        self.waiting -= count
        self.waiting_bytes -= size

    def sent(self, stream: Stream, count: int, now_s: float) -> None:
        if not stream.in_flight:
            stream.last_activity_s = now_s
        stream.in_flight += count
        if stream.is_silent:
            return
        self.in_flight += count
        if self._began_at is None:
            self._began_at = now_s
            self._awaited = self._completed + self.in_flight

    def completed(self, stream: Stream, count: int, now_s: float, waiting_for_disk: int = 0) -> None:
        """Record that a frame delivered `count` results, and update the turnaround time."""
        count += waiting_for_disk - stream.waiting_for_disk
        stream.waiting_for_disk = waiting_for_disk
        if stream.is_silent:
            stream.is_silent = False
            self.in_flight += stream.in_flight
        stream.last_activity_s = now_s
        stream.in_flight -= count
        self.in_flight -= count
        self._completed += count
        if self._began_at is not None and self._completed >= self._awaited:
            self._turnaround_s += _WEIGHT_OF_NEWEST * (now_s - self._began_at - self._turnaround_s)
            self._began_at = None

    def lost(self, stream: Stream) -> None:
        """Discard the in-flight count of a broken stream."""
        if not stream.is_silent:
            self.in_flight -= stream.in_flight
        stream.in_flight = stream.waiting_for_disk = 0
        stream.is_silent = False
        self._began_at = None

    def hold_expired(self, now_s: float) -> None:
        """When the hold timer expires, mark the streams without results for SILENCE_S_MAX as silent."""
        for stream in self._streams:
            if stream.in_flight and not stream.is_silent and now_s - stream.last_activity_s > SILENCE_S_MAX:
                stream.is_silent = True
                self.in_flight -= stream.in_flight
                self._began_at = None

    @property
    def may_send(self) -> bool:
        """Whether the queued operations may be sent without waiting for more results."""
        return (
            self.waiting >= self.in_flight
            or self.in_flight <= FEW_IN_FLIGHT
            or self.waiting >= WAITING_MAX
            # Eventually consistent reads share no sync or replication round, so a batch of only such reads gains
            # little.
            or self._reads_in_a_row >= self.waiting + self.in_flight
            or self.waiting_bytes >= WAITING_BYTES_MAX
        )

    @property
    def is_gathering(self) -> bool:
        """Whether a batch that is ready should still wait until the router has read its remaining requests.

        The batch waits only if all queued and in-flight operations are writes, which can then share one sync. Reads
        need no sync, and gain more from an early start.
        """
        return (
            self._shares_cores
            and self._writes_in_a_row >= self.waiting + self.in_flight
            and self.waiting < GATHERED_MAX
            and self.waiting_bytes < WAITING_BYTES_MAX
        )

    @property
    def hold_s(self) -> float:
        """How much longer the queued operations may be held."""
        return min(HOLD_S_MAX, self._turnaround_s)
