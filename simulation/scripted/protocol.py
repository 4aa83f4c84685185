"""Simulates only the transaction protocol: real leaders and routers, with events in random order and no machines.

Cases that are rare in a full cluster occur here within milliseconds: late and duplicate requests, lost responses,
router crashes, leader changes, recovery of open transactions and eviction of old records. Partitions split in runs with
an even seed. At the end, all routers die. The leaders must then finish every open transaction, and the results that
clients saw must be serializable.
"""

from collections.abc import Callable
from typing import Any

import orjson

from dynamo.records import record_json
from node.storage import keyspace
from router.routing.pending import Failure, Pending
from router.transactions.outcome import Ending, TransactionOutcome
from router.transactions.parts import regroup
from simulation.base.world import Violation, World
from simulation.safety.transactions import TransactionChecks, locked_items
from simulation.scripted.protocol_parts import Partition, Router
from testbed.histories.transactions import Transaction, check_transactions
from wire import data_pb2, log_pb2
from wire.partition_messages import PartitionMessage

PARTITIONS = (1, 2, 3)
TABLE_ID = 7
KEYS = tuple(f"{letter}{partition}" for letter in "xy" for partition in PARTITIONS)
STEPS_MAX = 1500
SETTLE_ROUNDS_MAX = 200
# Steps by which the clock advances, in seconds. The longer ones make timeouts fire.
_PAUSES_S = (0.001, 0.01, 0.1, 0.6, 0.6, 3.0)
# Long enough for partitions to evict their records of finished transactions.
_LONG_PAUSE_S = 70.0


def _hash(founder: int, letter: str = "") -> bytes:
    """Return the hash of the key `letter` ("x" or "y") in an initial partition, or by default the start of its range.

    The partition splits between x and y. Transaction ids sort after all these hashes.
    """
    return f"\0{founder}{letter}".encode().ljust(16, b"-")


def _item_key(key: str) -> bytes:
    return _hash(int(key[1]), key[0]) + b"-"


def _addressed(actions: list[data_pb2.Operation], router: Router) -> list[data_pb2.Operation]:
    """Return copies of `actions`, addressed according to the router's partition map."""
    copies = [data_pb2.Operation.FromString(action.SerializeToString()) for action in actions]
    regroup(copies, router.locate)
    return copies


def _elements(record: bytes) -> list[str]:
    item = orjson.loads(record if record.startswith(b"{") else record_json(record)) if record else {}
    return [element["S"] for element in item.get("l", {}).get("L", ())]


class _SingleOperation(Pending):
    __slots__ = ("ended",)

    ended: Callable[[data_pb2.Result | Failure], None]

    def complete(self, result: data_pb2.Result) -> None:
        self.ended(result)

    def give_up(self, failure: Failure) -> None:
        self.ended(failure)


class _TransactionRequest:
    """A write transaction, shared by all attempts to send it."""

    def __init__(self, call: Transaction, actions: list[data_pb2.Operation], token: data_pb2.TokenClaim | None) -> None:
        self.call = call
        self.actions = actions
        self.token = token
        # The number of attempts that are in flight or whose outcome is unknown.
        self.in_doubt = 0


class Run:
    def __init__(self, seed: int) -> None:
        self.world = World(seed)
        self.draw = draw = self.world.random_stream("protocol")
        self.calls: list[Transaction] = []
        self.checks = TransactionChecks(self.world)
        self.partitions = {number: self._new_partition(number) for number in PARTITIONS}
        self._first_hashes = {number: _hash(number) for number in PARTITIONS}
        self._messages: list[tuple[int, PartitionMessage]] = []
        # Requests that may be delivered again at any time.
        self._recent_requests: list[data_pb2.Operation] = []
        self._tokens: list[_TransactionRequest] = []
        self._known: dict[str, list[str]] = {key: [] for key in KEYS}
        self._hot = draw.sample(KEYS, draw.randint(2, 5))
        self._calls_left = draw.randint(4, 40)
        self._step = 0
        self._routers = [self._new_router() for _ in range(2)]
        self._events: dict[Callable[[], None], float] = {
            self._begin: draw.choice((0.2, 1.0)),
            self._send_one: 2.0,
            self._deliver_response: 2.0,
            self._deliver_message: 2.0,
            self._take_turns: 2.0,
            self._commit: 1.5,
            self._confirm: 1.5,
            self._wait: draw.choice((0.1, 0.5)),
            self._duplicate_request: draw.choice((0.0, 0.05, 0.3)),
            self._lose_response: draw.choice((0.0, 0.05, 0.2)),
            self._kill_router: draw.choice((0.0, 0.02, 0.05)),
            self._elect: draw.choice((0.0, 0.02, 0.1)),
            self._wait_long: draw.choice((0.0, 0.0, 0.05)),
            self._split: 0.0 if seed % 2 else draw.choice((0.03, 0.2)),
        }

    def _seconds(self) -> float:
        return self.world.now

    def _new_partition(self, number: int, parent: Partition | None = None) -> Partition:
        return Partition(number, self.draw, self._seconds, self.checks, self._send, self._add_child, parent)

    def _add_child(self, parent: Partition, split: log_pb2.Split) -> None:
        # Replace the dict instead of modifying it, because a caller may be iterating over it.
        self.partitions = {**self.partitions, split.child: self._new_partition(split.child, parent)}
        self._first_hashes[split.child] = split.first_hash

    def _new_router(self) -> Router:
        cluster_time = max(self.draw.sample([one.clock.reading() for one in self.partitions.values()], 2))
        return Router(self.draw, self._seconds, cluster_time, self._first_hashes)

    def execute(self) -> None:
        try:
            self._execute()
        except Violation:
            raise
        except Exception as error:
            raise self.world.violation(f"production code raised {error!r}") from error

    def _execute(self) -> None:
        events, weights = list(self._events), list(self._events.values())
        for event in self.draw.choices(events, weights, k=STEPS_MAX):
            self._step += 1
            event()
        self._settle()
        final = {key: _elements(self._stored(key)) for key in KEYS}
        wrong = check_transactions(self.calls, final)
        if wrong:
            raise self.world.violation(wrong)

    def _stored(self, key: str) -> bytes:
        state = self.partitions[self._new_router().locate(_item_key(key))].state
        return state.get(keyspace.item_key(TABLE_ID, _item_key(key))) or b""

    def _settle(self) -> None:
        """Kill all routers and stop losing messages, until the leaders have finished every open transaction."""
        for router in self._routers:
            router.is_alive = False
        for _ in range(SETTLE_ROUNDS_MAX):
            self.world.now += 0.3
            for partition in self.partitions.values():
                partition.turn()
                partition.commit(len(partition.entries))
                partition.confirm()
            messages, self._messages = self._messages, []
            for number, message in messages:
                self.partitions[number].replica.partition_message("n1", message, self.world.now)
            open_rows = [name for one in self.partitions.values() for name in one.state.transactions.unfinished]
            held = [key for one in self.partitions.values() for key in locked_items(one.replica)]
            if not open_rows and not held and not any(one.entries for one in self.partitions.values()):
                return
        names = [name.hex() for name in open_rows]
        raise self.world.violation(f"unfinished transactions: {names}; locked items: {held}")

    # ------------------------------------------------------------------ client requests
    def _begin(self) -> None:
        """Start a new client request, or retry an earlier transaction with its token."""
        if not self._calls_left:
            return
        self._calls_left -= 1
        router, chance = self.draw.choice(self._routers), self.draw.random()
        if self._tokens and chance < 0.15:
            self._write_transaction(
                router, self._tokens[-1] if self.draw.random() < 0.5 else self.draw.choice(self._tokens)
            )
        elif chance < 0.55:
            self._write_transaction(router, self._new_transaction())
        elif chance < 0.8:
            self._read_transaction(router)
        else:
            self._send_single(router, self.draw.choice(self._hot), is_write=chance < 0.9)

    def _call(self, kind: str, **more: Any) -> Transaction:
        return Transaction(name=f"{kind} {self._step}", invoked_at=self._step, **more)

    def _operation(self, kind: data_pb2.OperationKind, key: str, place: int = 0) -> data_pb2.Operation:
        return data_pb2.Operation(id=place, kind=kind, table_id=TABLE_ID, key=_item_key(key))

    def _append(self, operation: data_pb2.Operation, key: str, element: str, condition: dict[str, Any]) -> None:
        operation.item = orjson.dumps({"k": {"S": key}})
        values = {":none": {"L": []}, ":new": {"L": [{"S": element}]}, ":v": {"S": element}}
        expressions = {"update": "SET l = list_append(if_not_exists(l, :none), :new), v = :v", **condition}
        operation.expressions = orjson.dumps({**expressions, "values": {**values, **condition.get("values", {})}})

    def _condition(self, call: Transaction, key: str) -> dict[str, Any]:
        """Return a condition that the item still has the newest value that any client has seen."""
        seen = call.reads[key] = self._known[key]
        if not seen:
            return {"condition": "attribute_not_exists(v)"}
        return {"condition": "v = :seen", "values": {":seen": {"S": seen[-1]}}}

    def _new_transaction(self) -> _TransactionRequest:
        draw, call, actions = self.draw, self._call("transaction"), []
        for place, key in enumerate(draw.sample(self._hot, min(len(self._hot), draw.randint(1, 3)))):
            condition = self._condition(call, key) if draw.random() < 0.3 else {}
            if condition and draw.random() < 0.5:
                action = self._operation(data_pb2.CHECK, key, place)
                action.expressions = orjson.dumps(condition)
            else:
                action = self._operation(data_pb2.UPDATE, key, place)
                call.appends[key] = f"e{self._step}"
                self._append(action, key, call.appends[key], condition)
            actions.append(action)
        if draw.random() < 0.4:
            token = data_pb2.TokenClaim(key=call.name.encode(), digest=b"asked")
            self._tokens.append(_TransactionRequest(call, actions, token))
            return self._tokens[-1]
        return _TransactionRequest(call, actions, None)

    def _write_transaction(self, router: Router, request: _TransactionRequest) -> None:
        call = request.call
        if call not in self.calls:
            self.calls.append(call)
        request.in_doubt += 1

        def ended(outcome: TransactionOutcome) -> None:
            if not router.is_alive:
                return
            self._check_not_moved(call, outcome.failure)
            if outcome.ending is Ending.MISMATCH:
                raise self.world.violation(f"{call.describe()} is rejected with a token mismatch")
            if outcome.ending in (Ending.COMMITTED, Ending.REPEATED):
                call.returned_at = min(call.returned_at, self._step)
            if outcome.failure is not Failure.UNKNOWN:
                request.in_doubt -= 1
                if not request.in_doubt and call.returned_at > self._step and call in self.calls:
                    # Every attempt was refused, so the transaction's writes must never appear.
                    self.calls.remove(call)

        router.writer.write(_addressed(request.actions, router), request.token, ended)

    def _check_not_moved(self, call: Transaction, failure: Failure | None) -> None:
        if failure is Failure.MOVED:
            raise self.world.violation(f"{call.describe()} fails because a partition has split")

    def _send_single(self, router: Router, key: str, *, is_write: bool) -> None:
        call = self._call("update" if is_write else "get", is_single_read=not is_write)
        kind = data_pb2.UPDATE if is_write else data_pb2.GET_STRONG
        operation = self._operation(kind, key)
        pending = _SingleOperation(kind, router.locate(operation.key), TABLE_ID, operation.key)
        if is_write:
            call.appends[key] = f"e{self._step}"
            self._append(operation, key, call.appends[key], {})
            pending.item, pending.expressions = operation.item, operation.expressions
            pending.flags = data_pb2.RETURN_ALL_NEW
            self.calls.append(call)

        def ended(result: data_pb2.Result | Failure) -> None:
            if not router.is_alive or result is Failure.UNKNOWN:
                return
            if isinstance(result, Failure) or result.status != data_pb2.OK:
                if is_write:
                    self.calls.remove(call)
                return
            elements = _elements(result.item)
            call.returned_at, call.reads = self._step, {key: elements[:-1] if is_write else elements}
            self._learn(key, elements)
            if not is_write:
                self.calls.append(call)

        pending.ended = ended
        router.submit(pending)

    def _learn(self, key: str, elements: list[str]) -> None:
        if len(elements) > len(self._known[key]):
            self._known[key] = elements

    def _read_transaction(self, router: Router) -> None:
        call = self._call("get together")
        keys = self.draw.sample(self._hot, min(len(self._hot), self.draw.randint(1, 4)))

        def ended(outcome: TransactionOutcome) -> None:
            self._check_not_moved(call, outcome.failure)
            if router.is_alive and outcome.ending is Ending.COMMITTED:
                call.returned_at = self._step
                for place, key in enumerate(keys):
                    call.reads[key] = _elements(outcome.results[place].item)
                    self._learn(key, list(call.reads[key]))
                self.calls.append(call)

        reads = [self._operation(data_pb2.GET_STRONG, key, place) for place, key in enumerate(keys)]
        router.reader.read(_addressed(reads, router), ended)

    # ------------------------------------------------------------------ delivery, time and faults
    def _send_one(self) -> None:
        router = self.draw.choice(self._routers)
        if router.to_send:
            pending = router.to_send.pop(self.draw.randrange(len(router.to_send)))
            operation = router.take(pending)
            if pending.is_retryable or pending.is_read:
                self._recent_requests = [*self._recent_requests[-20:], operation]
            self.partitions[operation.partition].receive(operation, router.on_response)

    def _duplicate_request(self) -> None:
        """Deliver an earlier request again, possibly much later, and discard the response."""
        if self._recent_requests:
            copy = data_pb2.Operation()
            copy.CopyFrom(
                self._recent_requests[-1] if self.draw.random() < 0.5 else self.draw.choice(self._recent_requests)
            )
            self.partitions[copy.partition].receive(copy, lambda _number, _result: None)

    def _deliver_response(self) -> None:
        router = self.draw.choice(self._routers)
        if router.responses:
            pending, result = router.responses.pop(self.draw.randrange(len(router.responses)))
            router.cluster_time = max(router.cluster_time, self.partitions[pending.partition].clock.reading())
            router.handle_response(pending, result)

    def _lose_response(self) -> None:
        router = self.draw.choice(self._routers)
        if router.responses:
            pending, _ = router.responses.pop()
            router.handle_response(pending, None)

    def _send(self, _node: str, partition: int, message: PartitionMessage) -> None:
        self._messages.append((partition, message))

    def _deliver_message(self) -> None:
        if self._messages:
            place = self.draw.randrange(len(self._messages))
            # A tenth of the messages stay queued and arrive again later, and another tenth are lost.
            sample = self.draw.random()
            partition, message = self._messages[place] if sample < 0.1 else self._messages.pop(place)
            if sample < 0.9:
                self.partitions[partition].replica.partition_message("n1", message, self.world.now)

    def _take_turns(self) -> None:
        for partition in self.partitions.values():
            replica = partition.replica
            if replica.has_arrivals or replica.next_event_at <= self.world.now:
                partition.turn()

    def _commit(self) -> None:
        self.draw.choice(list(self.partitions.values())).commit(self.draw.randint(1, 3))

    def _confirm(self) -> None:
        self.draw.choice(list(self.partitions.values())).confirm()

    def _wait(self) -> None:
        self.world.now += self.draw.choice(_PAUSES_S)
        for router in self._routers:
            router.fire_timers()

    def _wait_long(self) -> None:
        self.world.now += _LONG_PAUSE_S
        self._wait()

    def _elect(self) -> None:
        self.draw.choice(list(self.partitions.values())).elect()

    def _split(self) -> None:
        parent = self.draw.choice(PARTITIONS)
        split = log_pb2.Split(
            child=parent + len(PARTITIONS),
            first_hash=_hash(parent, "y"),
            end=_hash(parent + 1),
            parent_first_hash=_hash(parent),
        )
        self.partitions[parent].start_split(split)

    def _kill_router(self) -> None:
        """Replace a router with a new one. Its clients never get a response."""
        place = self.draw.randrange(len(self._routers))
        self._routers[place].is_alive = False
        self._routers[place] = self._new_router()


class BusyRun(Run):
    """A run without faults and with two hot items. A split moves one item and leaves the other in the parent.

    Transactional reads are slowed down so that they span splits.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._hot, self._calls_left = ["y1", "x2"], 100
        faults = (
            self._duplicate_request,
            self._lose_response,
            self._kill_router,
            self._elect,
            self._wait_long,
            self._wait,
        )
        self._events |= dict.fromkeys(faults, 0.0) | {self._begin: 0.3, self._split: 0.08, self._send_one: 6.0}

    def _send_one(self) -> None:
        router = self.draw.choice(self._routers)
        if router.to_send:
            pending = self.draw.choice(router.to_send)
            if pending.kind != data_pb2.READ_TOGETHER or pending.partition == 1 or self.draw.random() < 0.03:
                router.to_send.remove(pending)
                self.partitions[pending.partition].receive(router.take(pending), router.on_response)
