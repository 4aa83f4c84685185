"""Seeded defects in the transport, in nodes and in routers."""

from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, name_of

from node.hosting.replica import Replica
from node.machine.applier import EntryApplier
from node.machine.requests import RequestMemory
from node.sessions.router import RouterSession
from node.storage import keyspace
from replication.ports import Family
from router.routing.catalog_copy import CatalogCopy
from router.routing.partition_map import PartitionMap
from simulation.base.knobs import Fault, Load
from simulation.cluster.router import RouterProcess
from simulation.network.peers import Network, Stream
from wire import data_pb2, log_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", separate=True)]


def reorder_the_transport(patch: Patch) -> None:
    """Each message is delayed by 1 to 250 ms, independently of the others.

    This breaks the simulated network, and shows that its verifier works. The real transport's fencing is not simulated.
    test_a_newer_connection_fences_the_older_one in tests/replication covers it.
    """

    def transmit(self: Any, stream: Stream, data: bytes) -> None:
        number = stream.sent
        stream.sent += 1
        delay_s = self._randomness.uniform(0.001, 0.25)
        stream.last_arrival = max(stream.last_arrival, self._world.now + delay_s)
        self._world.at(delay_s, lambda: self._arrive(stream, number, data))

    patch.setattr(Network, "_transmit", transmit)


def show_uncommitted_writes(patch: Patch) -> None:
    """An eventual read at a leader returns writes that are still in flight."""
    original = Replica.arrive

    def arrive(self: Any, session: RouterSession, operation: data_pb2.Operation, kind: Any) -> bool:
        if kind == data_pb2.GET_EVENTUAL:
            newest = self.leadership.pending.newest if self.leadership is not None else self.state.get
            item = newest(keyspace.item_key(operation.table_id, operation.key))
            session.respond(operation.id, data_pb2.OK, item or b"")
            return False
        return original(self, session, operation, kind)

    patch.setattr(Replica, "arrive", arrive)


def keep_rows_of_dropped_tables(patch: Patch) -> None:
    """A dropped table is marked as dropped, but its rows are not deleted."""

    def drop(self: Any, entry: log_pb2.LogEntry) -> None:
        for table in entry.drop_tables:
            self._store.put(Family.DATA, self._prefix + keyspace.dropped_table_key(table.table_id), b"")
            self._dropped_tables.add(table.table_id)
            self._index_records.drop(self._prefix, table.table_id)

    patch.setattr(EntryApplier, "_drop", drop)


def forget_request_ids(patch: Patch) -> None:
    """Partitions store no request ids, so a retry that reaches the next leader is applied a second time."""

    def remember(self: Any, _prefix: bytes, entry: Any, _responses: Any) -> None:
        for request_id in entry.request_ids:
            del self.applied[request_id]

    patch.setattr(RequestMemory, "remember", remember)


def drop_responses_in_the_router(patch: Patch) -> None:
    """A router drops 2% of its responses."""
    original = RouterProcess._reply

    def reply(self: Any, request: Any, response: Any) -> None:
        if self._randomness.random() < 0.02:
            request.has_response = False
            return
        original(self, request, response)

    patch.setattr(RouterProcess, "_reply", reply)


def route_to_the_wrong_partition(patch: Patch) -> None:
    """With every second catalog version, the partitions of the ring are in reverse order."""
    original = PartitionMap.__init__

    def init(self: Any, catalog: Any) -> None:
        original(self, catalog)
        if catalog.version % 2:
            locate, last = self.locate, max(partition.id for partition in catalog.partitions)
            self.locate = lambda key_hash: last + 1 - locate(key_hash)

    patch.setattr(PartitionMap, "__init__", init)


def confirm_catalogs_without_using_them(patch: Patch) -> None:
    """A router sometimes confirms a catalog version, but keeps serving the previous one."""
    original = CatalogCopy.replace

    def replace(self: Any, catalog: Any) -> bool:
        tables, changed = self.tables, original(self, catalog)
        if changed and catalog.version % 3 == 0 and catalog.version > 12:  # after the set-up
            self.tables = tables
        return changed

    patch.setattr(CatalogCopy, "replace", replace)


_LEADERS = (Fault.ISOLATE, Fault.CUT, Fault.TRANSFER)

DEFECTS = [
    Defect(defect=reorder_the_transport, found_as="received frame .* after frame"),
    Defect(defect=show_uncommitted_writes, faults=_LEADERS, found_as="not committed by then"),
    Defect(defect=keep_rows_of_dropped_tables, loads=(Load.TABLES,), found_as="which is gone"),
    Defect(
        defect=forget_request_ids,
        loads=(Load.COUNTERS, Load.LISTS),
        faults=(Fault.KILL, Fault.ISOLATE, Fault.ROUTER_RESET),
        found_as="not linearizable|lost|twice",
        first_seed=2,
    ),
    Defect(defect=drop_responses_in_the_router, found_as="has not answered", first_seed=5),
    Defect(defect=route_to_the_wrong_partition, loads=(Load.REGISTERS, Load.TABLES), found_as="not linearizable|shows"),
    Defect(
        defect=confirm_catalogs_without_using_them,
        loads=(Load.TABLES,),
        found_as="ACTIVE, but a request returned|is not there|serves catalog",
    ),
]


@pytest.mark.timeout(240)
@pytest.mark.parametrize("case", DEFECTS, ids=name_of)
def test_simulation_detects_injected_transport_node_and_router_bugs(
    monkeypatch: pytest.MonkeyPatch, case: Defect
) -> None:
    assert_detected(monkeypatch, case)
