"""The clients of a core run. They put and get a few keys, at any replica that claims to lead the key's partition.

Invariant: the history of every key is linearizable, except for writes that were lost when disks dropped synced data.
"""

import math
import sys
from functools import partial

from dynamo.records import encode_record
from simulation.base.table import TABLE_KEY, from_item, key_item, ring_over
from simulation.cluster.assembly import Cluster
from simulation.cluster.process import Process
from simulation.cluster.read_checks import ReadWatch
from simulation.cluster.session import SimulatedSession
from simulation.safety.split_sums import is_in_range
from testbed.histories.linearizability import Verdict, check_linearizability
from testbed.histories.records import Action, Call
from topology.base.ring import HASH_BYTES
from topology.placement.assignment import CATALOG_PARTITION
from wire import data_pb2

TABLE_ID = 1
# Maps each key's name to its encoded item key.
KEYS = {name: TABLE_KEY.item_key_of_key(key_item(name)) for name in (f"k{letter}" for letter in "abcdefghijkl")}
_PADDING = {"padding": {"S": "x" * 100}}
_REFUSALS = frozenset((data_pb2.NOT_LEADER, data_pb2.WRONG_PARTITION, data_pb2.MOVED, data_pb2.OVERLOADED))


class _Session:
    def __init__(self, process: Process, number: int, clients: CoreClients) -> None:
        self._process = process
        self._clients = clients
        self._watch = ReadWatch(process)
        self._session = SimulatedSession(process, number, self._on_frame)
        # These clients do not use the catalog, so no table change should wait for them.
        self._session.catalog_version = sys.maxsize
        process.post(lambda: process.host.session_opened(self._session))

    def send(self, operation: data_pb2.Operation) -> None:
        self._watch.arrived([operation])
        self._process.post(lambda: self._process.host.operations_arrived(self._session, [operation]))

    def _on_frame(self, data: bytes) -> None:
        results = data_pb2.NodeFrame.FromString(data).results[:]
        self._watch.answered(results)
        for result in results:
            self._clients.answered(result)


class CoreClients:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._rng = cluster.world.random_stream("core clients")
        self._ring = ring_over(cluster.knobs.groups)
        self._sessions: dict[Process, _Session] = {}
        # Calls by operation id. Refused calls are removed.
        self._calls: dict[int, Call] = {}
        self._last_id = 0
        # The start time of the last successful call, by key and action.
        self._succeeded: dict[tuple[str, Action], float] = {}
        self.undecided = 0

    def work_until(self, end_s: float) -> None:
        if self._world.now < end_s:
            for _ in range(self._rng.choice((1, 1, 2, 4))):
                self.call(self._rng.choice(list(KEYS)), self._rng.choice((Action.PUT, Action.READ)))
            self._world.at(self._rng.expovariate(self._cluster.knobs.request_rate), partial(self.work_until, end_s))

    def has_succeeded(self, key: str, action: Action, since_s: float) -> bool:
        return self._succeeded.get((key, action), -math.inf) >= since_s

    def founder_of(self, key: str) -> int:
        """Return the id of the initial partition, before any split, whose range contains the key."""
        return self._ring.locate(KEYS[key][:HASH_BYTES])

    def _leaders(self, key: str) -> list[tuple[Process, int]]:
        ring_hash, founder = KEYS[key][:HASH_BYTES], self.founder_of(key)
        return [
            (process, group_id)
            for machine in self._cluster.machines.values()
            if (process := machine.process) is not None
            for group_id, replica in process.host.replicas.items()
            if group_id != CATALOG_PARTITION and replica.group.is_leader
            if (
                is_in_range(ring_hash, replica.state.lineage)
                if replica.state.lineage.first_hash
                else group_id == founder
            )
        ]

    def call(self, key: str, action: Action) -> None:
        """Send a put or a strong read, if the key has a leader."""
        if not (leaders := self._leaders(key)):
            return
        process, group_id = self._rng.choice(leaders)
        self._last_id += 1
        call = self._calls[self._last_id] = Call(key=key, action=action, invoked_at=self._world.now)
        operation = data_pb2.Operation(
            id=self._last_id, partition=group_id, kind=data_pb2.GET_STRONG, table_id=TABLE_ID, key=KEYS[key]
        )
        if action is Action.PUT:
            call.value = f"v{self._last_id}"
            operation.kind = data_pb2.PUT
            operation.item = encode_record(key_item(key) | {"v": {"S": call.value}} | _PADDING)
        if process not in self._sessions:
            self._sessions[process] = _Session(process, len(self._sessions), self)
        self._sessions[process].send(operation)

    def answered(self, result: data_pb2.Result) -> None:
        call, counts = self._calls[result.id], self._cluster.clients
        if result.status == data_pb2.OK:
            call.returned_at, call.observed = self._world.now, from_item(result.item)
            self._succeeded[call.key, call.action] = call.invoked_at
            counts.answered += 1
        elif result.status in _REFUSALS:
            del self._calls[result.id]
            counts.refused += 1
        else:
            counts.unknown += 1
        status = data_pb2.ResultStatus.Name(result.status)
        self._world.trace_event(
            "{} {}: {} {}", call.action.value, call.key, status, call.value or call.observed, key=call.key
        )

    def _check_later_writes(self, doubtful: dict[str, float]) -> None:
        """Check that no value from before a disk failure replaces one that was acknowledged after it."""
        acknowledged = [call for call in self._calls.values() if call.value not in (None, *doubtful)]
        for read in (call for call in self._calls.values() if call.observed in doubtful):
            failed_at = doubtful[read.observed or ""]
            for put in acknowledged:
                if put.key == read.key and failed_at < put.invoked_at and put.returned_at < read.invoked_at:
                    raise self._world.violation(f"key {read.key}: {read.observed} has replaced the later {put.value}")

    def check(self) -> None:
        doubtful = {value.decode(): at for value, at in self._cluster.checks.forgettable_values.items()}
        self._check_later_writes(doubtful)
        calls = [call for call in self._calls.values() if (call.value or call.observed) not in doubtful]
        for key in KEYS:
            linearizability = check_linearizability(
                [one for one in calls if one.key == key and (one.value or not one.is_open)]
            )
            if linearizability.verdict is Verdict.VIOLATED:
                raise self._world.violation(f"key {key} is not linearizable: {linearizability.text()}")
            self.undecided += linearizability.verdict is Verdict.UNDECIDED
