"""Whether queued operations leave for the nodes now, or with those that the next answers will bring. Pure.

Owned by router.routing.batch_sender, one for all streams of a router. A frame costs a node as much as ten operations,
and each one that arrives apart begins a turn, an append to both followers and a sync of its own. Clients that wait for
an answer before they ask again therefore do best when they are served together: what arrives while more are under way
waits until half of all are answered, and leaves to all nodes at the same moment. Where nodes share few cores, writes
also wait until the router has read what has arrived: two batches cannot be worked on side by side there.

Invariant: with few operations under way none waits for an answer, so a lone client never does; and none waits for one
longer than answers lately took, nor than HOLD_S_MAX. A stream that has gone silent holds nobody up, nor do pages of
Query and Scan, which take their own time.
"""

from __future__ import annotations

from typing import Final

# Up to so many operations under way hold nobody up.
FEW_IN_FLIGHT: Final = 4
# So much fills a frame: it gains nothing by waiting, and nodes would have nothing to do meanwhile.
WAITING_MAX: Final = 256
WAITING_BYTES_MAX: Final = 256 * 1024
# So many writes pay for a batch of their own: the router reads the next ones while nodes wait for the sync of these.
GATHERED_MAX: Final = 64
HOLD_S_MAX: Final = 0.020
# A stream that has brought nothing for so long is not waited for, until it speaks again.
SILENCE_S_MAX: Final = 0.050
_WEIGHT_OF_NEWEST: Final = 0.2


class Stream:
    """What is under way on one stream to a node; changed by Batching only."""

    __slots__ = ("in_flight", "is_silent", "last_activity_s")

    def __init__(self) -> None:
        self.in_flight = 0
        # When it last brought something, or began to owe something.
        self.last_activity_s = 0.0
        self.is_silent = False


class Batching:
    """Operations of one router that wait and that are under way, on all its streams."""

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
        # On streams that are not silent.
        self.in_flight = 0
        self._reads_in_a_row = self._writes_in_a_row = 0
        self._streams: list[Stream] = []
        # How long it takes until as many results have come as operations are under way.
        self._turnaround_s = 0.0
        self._completed = 0
        self._awaited = 0
        self._began_at: float | None = None

    def new_stream(self) -> Stream:
        """One more node."""
        self._streams.append(stream := Stream())
        return stream

    def remove_stream(self, stream: Stream) -> None:
        """Forget a stream that has nothing in flight."""
        self._streams.remove(stream)

    def queued(self, size: int, *, is_eventual_read: bool = False, is_write: bool = False) -> None:
        """One more operation of `size` bytes waits."""
        self._reads_in_a_row = self._reads_in_a_row + 1 if is_eventual_read else 0
        self._writes_in_a_row = self._writes_in_a_row + 1 if is_write else 0
        self.waiting += 1
        self.waiting_bytes += size

    def dequeued(self, count: int, size: int) -> None:
        """So many of them, of `size` bytes together, wait no more."""
        self.waiting -= count
        self.waiting_bytes -= size

    def sent(self, stream: Stream, count: int, now_s: float) -> None:
        """So many operations left in a frame."""
        if not stream.in_flight:
            stream.last_activity_s = now_s
        stream.in_flight += count
        if stream.is_silent:
            return
        self.in_flight += count
        if self._began_at is None:
            self._began_at = now_s
            self._awaited = self._completed + self.in_flight

    def completed(self, stream: Stream, count: int, now_s: float) -> None:
        """A frame brought so many results."""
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
        """A stream broke: nothing is under way on it any more."""
        if not stream.is_silent:
            self.in_flight -= stream.in_flight
        stream.in_flight = 0
        stream.is_silent = False
        self._began_at = None

    def hold_expired(self, now_s: float) -> None:
        """What waits was held as long as may be: see whether a stream is the reason."""
        for stream in self._streams:
            if stream.in_flight and not stream.is_silent and now_s - stream.last_activity_s > SILENCE_S_MAX:
                stream.is_silent = True
                self.in_flight -= stream.in_flight
                self._began_at = None

    @property
    def may_send(self) -> bool:
        """Whether what waits need not wait for answers."""
        return (
            self.waiting >= self.in_flight
            or self.in_flight <= FEW_IN_FLIGHT
            or self.waiting >= WAITING_MAX
            # Eventual reads among themselves share no sync and no round.
            or self._reads_in_a_row >= self.waiting + self.in_flight
            or self.waiting_bytes >= WAITING_BYTES_MAX
        )

    @property
    def is_gathering(self) -> bool:
        """Whether what may leave should first be joined by what the router has yet to read.

        Only writes among themselves: reads share no sync, and gain more when a node begins with the first of them.
        """
        return (
            self._shares_cores
            and self._writes_in_a_row >= self.waiting + self.in_flight
            and self.waiting < GATHERED_MAX
            and self.waiting_bytes < WAITING_BYTES_MAX
        )

    @property
    def hold_s(self) -> float:
        """How long what waits may be held from now on."""
        return min(HOLD_S_MAX, self._turnaround_s)
