"""What the protocol of a strong table needs of the process and the region that it runs in.

A member's *seat* is its place in topology.base.journals.seated. A ballot belongs to the seat `ballot % SEATS`. All item
keys in the protocol have the public hash (services.global_tables.hashes).
"""

from __future__ import annotations

import random
from collections.abc import Coroutine, Sequence
from typing import Any, Final, Protocol

from wire import data_pb2
from wire import journal_pb2 as pb

SEATS: Final = 3
MAJORITY: Final = 2
# Of an entry or a trial; exceeded by one write at most.
BATCH_BYTES_MAX: Final = 1024 * 1024
BATCH_WRITES_MAX: Final = 512
# The same for a submission.
SUBMISSION_BYTES_MAX: Final = BATCH_BYTES_MAX // 4
# Writes of this size or more have queues of their own, so that small ones do not wait behind them.
LARGE_WRITE_BYTES: Final = 16 * 1024
RETRY_S: Final = 0.05


class Site(Protocol):
    """One replica of one table. What is awaited ends in bounded time, or raises DynamoError."""

    seat: int
    # Those that are no witness.
    replica_seats: Sequence[int]
    rng: random.Random

    def now_s(self) -> float:
        """Monotonic."""
        ...

    def patience_s(self) -> float:
        """So long a proposer may take for a write."""
        ...

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Run in the background."""
        ...

    async def ask(self, seat: int, request: pb.JournalRequest, issued_at: int = 0) -> pb.JournalReply:
        """An acceptor. The own one lets the time of this cluster pass `issued_at`."""
        ...

    async def submit(self, seat: int, submission: pb.Submission) -> pb.SubmissionReply:
        """A proposer. What is lost on the way is a result too, UNKNOWN or UNAVAILABLE: this raises nothing."""
        ...

    async def try_writes(self, writes: Sequence[data_pb2.Operation]) -> dict[int, pb.TriedWrite]:
        """What writes would do to the replica, by their ids. Behind one that is left out, all of its item are."""
        ...

    async def merge(self, rows: data_pb2.VersionedRows) -> None:
        """Into the replica, in their order."""
        ...

    async def copy_page(self, seat: int, request: pb.CopyRequest) -> pb.CopyPage:
        """Of another replica, as it is at the call or later."""
        ...
