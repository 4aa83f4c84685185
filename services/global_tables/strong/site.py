"""The interface between the strong table protocol and the process and region that it runs in.

A member's index (`origin_seat` on the wire) is its position among the members, sorted by id. A ballot belongs to member
`ballot % MEMBER_COUNT`. All item keys in the protocol use the public hash (services.global_tables.hashes).
"""

import random
from collections.abc import Coroutine, Sequence
from typing import Any, Final, Protocol

from wire import data_pb2
from wire import journal_pb2 as pb

MEMBER_COUNT: Final = 3
MAJORITY: Final = 2
# The limits of a journal entry, or of the writes evaluated at once. The byte limit is exceeded by one write at most.
BATCH_BYTES_MAX: Final = 1024 * 1024
BATCH_WRITES_MAX: Final = 512
# A submission may also exceed its limit by one write.
SUBMISSION_BYTES_MAX: Final = BATCH_BYTES_MAX // 4
# Writes of this size or more have queues of their own, so that small ones do not wait behind them.
LARGE_WRITE_BYTES: Final = 16 * 1024
RETRY_S: Final = 0.05


class Site(Protocol):
    """The environment of one replica of one table. Each coroutine returns in bounded time or raises DynamoError."""

    own_index: int
    # The indexes of the members that are not witnesses.
    replica_members: Sequence[int]
    rng: random.Random

    def now_s(self) -> float:
        """Return the monotonic time."""
        ...

    def timeout_s(self) -> float:
        """Return how long a proposer may take for a write."""
        ...

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` in a background task."""
        ...

    async def call(self, member_index: int, request: pb.JournalRequest, issued_at: int = 0) -> pb.JournalReply:
        """Call a member's acceptor. A call to the local acceptor also advances the cluster's time past `issued_at`."""
        ...

    async def submit(self, member_index: int, submission: pb.Submission) -> pb.SubmissionReply:
        """Call a member's proposer. Never raises: a failed call yields UNKNOWN or UNAVAILABLE results."""
        ...

    async def try_writes(self, writes: Sequence[data_pb2.Operation]) -> dict[int, pb.TriedWrite]:
        """Evaluate writes on the replica without applying them, and return the results by write id.

        If a write is omitted from the results, all later writes to the same item are omitted too.
        """
        ...

    async def merge(self, rows: data_pb2.VersionedRows) -> None:
        """Merge rows into the local replica, in order."""
        ...

    async def copy_page(self, member_index: int, request: pb.CopyRequest) -> pb.CopyPage:
        """Read a page of another replica's items, as of the time of the call or later."""
        ...
