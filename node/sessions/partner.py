"""The internal session for operations that the leaders of other partitions send to this partition.

It stands in for a router's session, so that these operations follow the same path as all others. Invariant: each
operation gets one response, addressed to its sender. Losing a response is harmless, because senders retry.
"""

from collections.abc import Callable
from itertools import count

from node.evaluation.writes import Decision
from node.sessions.router import RouterSession
from wire import data_pb2
from wire.partition_messages import PartitionKind, PartitionMessage

Send = Callable[[str, int, PartitionMessage], None]


class PartnerSession(RouterSession):
    """A session that immediately sends each response to the requesting partition as a RESULT message."""

    def __init__(self, group_id: int, send: Send) -> None:
        super().__init__(lambda _: None)
        self._group_id = group_id
        self._send = send
        self._ids = count(1)
        # By local operation id, the sender's node, partition, term and sequence number.
        self._waiting: dict[int, tuple[str, int, int, int]] = {}

    def take(self, sender: str, message: PartitionMessage) -> data_pb2.Operation:
        """Decode the operation in an OPERATION message, and give it an id in this session."""
        operation = data_pb2.Operation.FromString(message.body)
        operation.id = next(self._ids)
        self._waiting[operation.id] = sender, message.partition, message.term, message.sequence
        return operation

    def respond(self, operation_id: int, status: data_pb2.ResultStatus, item: bytes = b"") -> None:
        self._reply(operation_id, data_pb2.Result(status=status, item=item))

    def refuse(self, operation_id: int, status: data_pb2.ResultStatus, leader: str | None = None) -> None:
        self._reply(operation_id, data_pb2.Result(status=status, leader=leader or ""))

    def respond_to_write(self, operation_id: int, decision: Decision) -> None:
        self._reply(operation_id, data_pb2.Result(status=decision.status, item=decision.returned))

    def _reply(self, operation_id: int, result: data_pb2.Result) -> None:
        node, partition, term, sequence = self._waiting.pop(operation_id)
        body = result.SerializeToString()
        reply = PartitionMessage(PartitionKind.RESULT, term, partition=self._group_id, sequence=sequence, body=body)
        self._send(node, partition, reply)
