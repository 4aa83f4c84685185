"""Serves TransactGetItems in one round when this node leads all the partitions involved.

It runs between two turns, when the store shows all partitions at the same instant. Invariant: the items are read first
and leadership is confirmed afterwards, which proves that this node led all the partitions at that instant. If a read
cannot be proved current or needs the disk, it gets TRANSACTION_CONFLICT, and the router falls back to two rounds.
"""

from collections.abc import Mapping

from node.evaluation.writes import OK
from node.hosting.replica import Replica
from node.sessions.router import RouterSession
from node.storage import keyspace
from replication.ports import NotCached
from runtime.memory import LARGE_BYTES_MIN
from wire import data_pb2


class ColocatedReads:
    """The READ_COLOCATED operations of one frame, which share one read barrier per partition."""

    def __init__(self, replicas: Mapping[int, Replica], session: RouterSession) -> None:
        self._replicas = replicas
        self._session = session
        self._partitions: set[int] = set()
        self._responses: list[tuple[int, bytes]] = []
        self._unconfirmed = 0

    def read(self, operation: data_pb2.Operation) -> None:
        """Read the items of one operation now. A successful response is held back until `confirm`."""
        answer = data_pb2.TransactionAnswer()
        add, size = answer.actions.add, 0
        for action in data_pb2.Transaction.FromString(operation.item).actions[:]:
            item = self._settled_item(action.partition, action.table_id, action.key)
            # Large responses are not held during the confirmation, because no memory budget would account for them.
            if item is None or (size := size + len(item)) >= LARGE_BYTES_MIN:
                self._session.respond(operation.id, data_pb2.TRANSACTION_CONFLICT)
                return
            add(id=action.id, status=OK, item=item)
        self._responses.append((operation.id, answer.SerializeToString()))

    def _settled_item(self, partition: int, table_id: int, item_key: bytes) -> bytes | None:
        """Return the item's record, empty if there is no item, or None if it may be stale or is not cached."""
        replica = self._replicas.get(partition)
        if replica is None or replica.leadership is None or table_id in replica.state.dropped_tables:
            return None
        key = keyspace.item_key(table_id, item_key)
        may_have_moved = replica.lacks_split or replica.awaits_catalog or replica.state.lineage.has_moved(item_key)
        if may_have_moved or not replica.leadership.is_settled(key):
            return None
        self._partitions.add(partition)
        try:
            return replica.state.get_cached(key) or b""
        except NotCached:
            return None

    def confirm(self) -> set[int]:
        """Start the read barriers that release the responses. Returns the partitions that may need a read round."""
        self._unconfirmed = len(self._partitions)
        for partition in sorted(self._partitions):
            self._replicas[partition].group.read_barrier(self._confirmed)
        return self._partitions

    def _confirmed(self, index: int | None) -> None:
        self._unconfirmed -= 1
        if index is not None and self._unconfirmed:
            return
        responses, self._responses = self._responses, []
        for operation_id, answer in responses:
            if index is None:
                self._session.respond(operation_id, data_pb2.TRANSACTION_CONFLICT)
            else:
                self._session.respond(operation_id, OK, answer)
