"""The internal session through which a node deletes expired items in its own partitions.

It stands in for a router's session, so that a TTL deletion follows the same path as every other write. Invariant: each
operation gets exactly one response.
"""

from collections.abc import Callable

from node.evaluation.writes import Decision
from node.sessions.router import RouterSession
from wire import data_pb2

# Called with True if the item was deleted, False if it was absent or not expired, and None if a retry is needed.
ExpiryDone = Callable[[bool | None], None]


class ExpirySession(RouterSession):
    """A session that passes each response straight to a callback."""

    def __init__(self) -> None:
        super().__init__(lambda _: None)
        self._waiting: dict[int, ExpiryDone] = {}
        self._last_id = 0

    def operation(
        self, partition: int, table_id: int, key: bytes, expiry: data_pb2.Expiry, done: ExpiryDone
    ) -> data_pb2.Operation:
        """Build an EXPIRE operation, and register `done` to receive its result."""
        self._last_id += 1
        self._waiting[self._last_id] = done
        return data_pb2.Operation(
            id=self._last_id,
            partition=partition,
            kind=data_pb2.EXPIRE,
            table_id=table_id,
            key=key,
            item=expiry.SerializeToString(),
        )

    def respond(self, operation_id: int, status: data_pb2.ResultStatus, item: bytes = b"") -> None:  # noqa: ARG002
        """Call the operation's ExpiryDone with False if the table no longer exists, and otherwise with None (retry)."""
        self._waiting.pop(operation_id)(False if status == data_pb2.TABLE_GONE else None)

    def refuse(self, operation_id: int, status: data_pb2.ResultStatus, leader: str | None = None) -> None:  # noqa: ARG002
        self._waiting.pop(operation_id)(None)

    def respond_to_write(self, operation_id: int, decision: Decision) -> None:
        self._waiting.pop(operation_id)(decision.changes if decision.status == data_pb2.OK else None)
