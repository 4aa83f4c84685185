"""Wraps the dispatcher, and routes the writes and strong reads of strong tables through their journals.

This is transparent to operations, which get the results that a partition would return, or REPLICATED_CONFLICT.
"""

import random
from collections.abc import Callable
from functools import partial
from typing import Final

from router.routing.catalog_copy import CatalogCopy
from router.routing.pending import Failure, Pending
from router.routing.port import SubmitPort
from runtime.tasks import TaskOwner
from services.global_tables.hashes import public_key
from services.global_tables.strong.cluster_site import ClusterSite
from services.global_tables.strong.forwarder import WriteOutcome
from services.global_tables.strong.roles import Roles
from services.jobs.cluster import Cluster
from topology.catalog.tables import TableInfo
from wire import data_pb2

# The interval between checks for whether a table's Roles can be dropped.
SWEEP_MS: Final = 10_000


def _end(pending: Pending, outcome: WriteOutcome) -> None:
    pending.done = True
    if isinstance(outcome, Failure):
        pending.give_up(outcome)
    else:
        pending.complete(outcome)


class StrongPort:
    """A SubmitPort that diverts operations on strong tables to the journal and dispatches all others."""

    _cluster: Cluster

    def __init__(self, dispatcher: SubmitPort, copy: CatalogCopy, tasks: TaskOwner, rng: random.Random) -> None:
        self._dispatcher = dispatcher
        self._dispatch = dispatcher.submit
        self._copy = copy
        self._tasks = tasks
        self._rng = rng
        # Keyed by member id.
        self._roles: dict[int, Roles] = {}

    def attach(self, cluster: Cluster) -> None:
        """Set the cluster, before the first operation. The cluster is built after this port, which it uses."""
        self._cluster = cluster

    def new_deadline_s(self) -> float:
        return self._dispatcher.new_deadline_s()

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        self._dispatcher.call_later(delay_ms, callback)

    def submit(self, pending: Pending) -> None:
        """Dispatch an operation, or divert it if its table is strong. Hot path."""
        strong = self._copy.strong_tables
        if strong and pending.table_id in strong:
            self._divert(strong[pending.table_id], pending)
        else:
            self._dispatch(pending)

    def roles_of(self, table: TableInfo) -> Roles:
        """Return this process's Paxos roles for a strong table, creating them on first use."""
        assert table.global_table is not None
        member_id = table.global_table.own_id
        if member_id not in self._roles:
            self._roles[member_id] = Roles(ClusterSite(self._cluster, table, self._tasks, self._rng))
            self.call_later(SWEEP_MS, partial(self._sweep, table.table_id, member_id))
        return self._roles[member_id]

    def _sweep(self, table_id: int, member_id: int) -> None:
        table = self._copy.strong_tables.get(table_id)
        if table is not None and table.global_table is not None and table.global_table.own_id == member_id:
            self.call_later(SWEEP_MS, partial(self._sweep, table_id, member_id))
        else:
            del self._roles[member_id]

    def _divert(self, table: TableInfo, pending: Pending) -> None:
        roles = self.roles_of(table)
        deadline_s = roles.site.now_s() + 2 * roles.site.timeout_s()
        match pending.kind:
            case data_pb2.PUT | data_pb2.UPDATE | data_pb2.DELETE:
                # Local index ids are meaningless in the region that evaluates the write.
                pending.exhausted_indexes = ()
                frame = data_pb2.RouterFrame()
                pending.write_to(frame.operations.add)
                write = frame.operations[0]
                write.key = public_key(table.key_schema, write.key)
                roles.forwarder.write(write, deadline_s, partial(_end, pending))
            case data_pb2.WRITE_ROWS:
                # Have the batch send its writes one by one, since each may conflict. Deferred because the batch is
                # still iterating over its parts.
                self.call_later(0, partial(_end, pending, data_pb2.Result(status=data_pb2.TABLE_INDEXED)))
            case data_pb2.GET_STRONG | data_pb2.RANGE_STRONG if pending.follows_read:
                self._read(pending, None)
            case data_pb2.GET_STRONG | data_pb2.RANGE_STRONG:
                roles.barrier.wait(deadline_s, partial(self._read, pending))
            case _:
                self._dispatch(pending)

    def _read(self, pending: Pending, failure: Failure | None) -> None:
        if failure is not None:
            _end(pending, failure)
            return
        pending.flags |= data_pb2.BEHIND_JOURNAL
        # Reset the deadline, so that the round trip to other regions does not use up the partition's time.
        pending.deadline_s = 0.0
        self._dispatch(pending)


def roles_of(cluster: Cluster, table: TableInfo) -> Roles:
    port = cluster.services.port
    assert isinstance(port, StrongPort), "server.core has wired it"
    return port.roles_of(table)
