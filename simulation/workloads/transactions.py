"""Transactions: transactions and single writes append to lists, concurrently with reads of all kinds.

The lists are in tables with and without indexes. One list moves: each append deletes its item and puts it under another
key. Invariants: all responses have a serial order that agrees with real time (testbed.histories.transactions). A token
takes effect once, however often and through whichever router it is sent. The indexes match the items.
"""

import random
from collections.abc import Iterable
from typing import Any, NamedTuple

from simulation.base.index_rows import differences_in
from simulation.base.knobs import ROUTERS
from simulation.cluster.machine import newest_catalog
from simulation.workloads.base import Workload, concurrently, key_schema
from testbed.histories.transactions import Transaction, check_transactions
from testbed.workloads.port import ClientResponse, RequestOutcome

PLAIN, INDEXED = "shelf", "shared"
TRIES = 3
_APPEND = "SET l = list_append(if_not_exists(l, :none), :new), v = :v"


class ItemLocation(NamedTuple):
    table: str
    key: str

    @property
    def address(self) -> dict[str, Any]:
        key = {"k": {"S": self.key}}
        return {"TableName": self.table, "Key": {"g": {"S": self.key[:2]}, **key} if self.table == INDEXED else key}


# Chosen so that their hashes fall into all partitions. Two of them share an item collection.
FIXED_LISTS = {key: ItemLocation(PLAIN, key) for key in ("h0", "h1", "h2")} | {
    key: ItemLocation(INDEXED, key) for key in ("g0r0", "g0r1", "g1r0")
}
MOVING_LIST = "wanderer"
MOVING_LOCATIONS = (ItemLocation(PLAIN, "s0"), ItemLocation(INDEXED, "g2r0"), ItemLocation(PLAIN, "s1"))
ALL_LOCATIONS = (*FIXED_LISTS.values(), *MOVING_LOCATIONS)
_NAMES = {**{location: name for name, location in FIXED_LISTS.items()}, **dict.fromkeys(MOVING_LOCATIONS, MOVING_LIST)}


def _elements(item: dict[str, Any]) -> list[str]:
    return [element["S"] for element in item.get("l", {}).get("L", ())]


class _KnownList(NamedTuple):
    """The longest version of a list that any client has seen, and its location."""

    location: ItemLocation
    elements: list[str]

    def condition(self) -> tuple[str, dict[str, Any]]:
        """Return a condition expression, and its values, that holds only for this version of the list."""
        if self.elements:
            return "v = :seen", {":seen": {"S": self.elements[-1]}}
        return "attribute_not_exists(v)", {}


class Transactions(Workload):
    name = "transactions"
    # The highest applied index of each group at the time when the index backlog became empty.
    _fed_at: dict[int, int] | None = None

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._calls: list[Transaction] = []
        self._known = {
            name: _KnownList(location, [])
            for name, location in (*FIXED_LISTS.items(), (MOVING_LIST, MOVING_LOCATIONS[0]))
        }
        self._number = 0
        self._final: dict[str, list[str]] = {}

    async def setup(self) -> None:
        """Create a plain table and an indexed table, and put the first item of the list that moves between keys."""
        await self.make_table(PLAIN, ("k",))
        by_value = {"KeySchema": key_schema(("g", "v")), "Projection": {"ProjectionType": "KEYS_ONLY"}}
        moving = {"KeySchema": key_schema(("v",)), "Projection": {"ProjectionType": "ALL"}}
        await self.make_table(
            INDEXED,
            ("g", "k"),
            AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("g", "k", "v")],
            LocalSecondaryIndexes=[{"IndexName": "by-value-local", **by_value}],
            GlobalSecondaryIndexes=[{"IndexName": "by-value", **moving}],
        )
        first = MOVING_LOCATIONS[0]
        request = {
            "TableName": first.table,
            "Item": first.address["Key"],
            "ConditionExpression": "attribute_not_exists(k)",
        }
        await self.send_until("PutItem", request, lambda one: one.is_ok or one.outcome is RequestOutcome.FAILED)

    async def request(self, worker: int, rng: random.Random) -> None:
        chance = rng.random()
        if chance < 0.45:
            await self._transact_write(worker, rng)
        elif chance < 0.6:
            await self._update_item(worker, rng.choice(sorted(FIXED_LISTS)))
        elif chance < 0.75:
            await self._transact_get(worker, rng.sample(ALL_LOCATIONS, rng.randint(2, len(ALL_LOCATIONS))))
        elif chance < 0.9:
            await self._get_item(worker, rng.choice(ALL_LOCATIONS), is_strong=rng.random() < 0.7)
        elif chance < 0.96:
            await self._query(worker, is_strong=rng.random() < 0.7)
        else:
            await self._query_index(worker, rng)

    def _call(self, kind: str, **more: Any) -> Transaction:
        self._number += 1
        return Transaction(name=f"{kind} {self._number}", invoked_at=self.clients.now, **more)

    # ------------------------------------------------------------------ writes
    async def _transact_write(self, worker: int, rng: random.Random) -> None:
        call = self._call("transaction")
        names = rng.sample(sorted(self._known), rng.randint(1, 4))
        checked = names[-1] if len(names) > 1 and names[-1] != MOVING_LIST and rng.random() < 0.4 else ""
        actions = []
        for name in names:
            if name == MOVING_LIST:
                actions += self._move(call, rng)
            elif name == checked:
                actions.append(self._condition_check(call, name))
            else:
                actions.append(self._append(call, name, is_conditional=rng.random() < 0.2))
        rng.shuffle(actions)
        request: dict[str, Any] = {"TransactItems": actions, "ReturnConsumedCapacity": rng.choice(("NONE", "INDEXES"))}
        if self.tokens_stay_valid and rng.random() < 0.6:
            request["ClientRequestToken"] = call.name
            await self._send_with_token(worker, rng, call, request)
        else:
            response = await self.send(worker, "TransactWriteItems", request)
            self._record_tries(call, [(call.invoked_at, response)], request)

    def _append(self, call: Transaction, name: str, *, is_conditional: bool) -> dict[str, Any]:
        element = call.appends[name] = f"t{self._number}"
        update = {**FIXED_LISTS[name].address, "UpdateExpression": _APPEND}
        values = {":none": {"L": []}, ":new": {"L": [{"S": element}]}, ":v": {"S": element}}
        if is_conditional:
            update["ConditionExpression"], more = self._known[name].condition()
            values |= more
            call.reads[name] = self._known[name].elements
            update["ReturnValuesOnConditionCheckFailure"] = "ALL_OLD"
        return {"Update": {**update, "ExpressionAttributeValues": values}}

    def _condition_check(self, call: Transaction, name: str) -> dict[str, Any]:
        condition, values = self._known[name].condition()
        call.reads[name] = self._known[name].elements
        check = {**FIXED_LISTS[name].address, "ConditionExpression": condition, **_values(values)}
        return {"ConditionCheck": {**check, "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}}

    def _move(self, call: Transaction, rng: random.Random) -> list[dict[str, Any]]:
        """Return actions that delete the moving list's item, and put it elsewhere with one more element."""
        known = self._known[MOVING_LIST]
        condition, values = known.condition()
        target = rng.choice([location for location in MOVING_LOCATIONS if location != known.location])
        call.reads[MOVING_LIST] = known.elements
        element = call.appends[MOVING_LIST] = f"t{self._number}"
        elements = [{"S": one} for one in (*known.elements, element)]
        # A missing item also satisfies attribute_not_exists(v), so require that the item exists.
        delete = {
            **known.location.address,
            "ConditionExpression": f"attribute_exists(k) AND {condition}",
            **_values(values),
        }
        item = {**target.address["Key"], "l": {"L": elements}, "v": {"S": element}}
        put = {"TableName": target.table, "Item": item, "ConditionExpression": "attribute_not_exists(k)"}
        return [{"Delete": delete}, {"Put": put}]

    async def _send_with_token(
        self, worker: int, rng: random.Random, call: Transaction, request: dict[str, Any]
    ) -> None:
        """Send a transaction with a token until its outcome is known, and sometimes check that a resend is a no-op."""
        tries: list[tuple[float, ClientResponse]] = []

        async def send(number: int) -> None:
            began = self.clients.now
            tries.append((began, await self.send(worker + number, "TransactWriteItems", request)))

        await concurrently(send(number) for number in range(rng.choice((1, 1, 2))))
        while len(tries) < TRIES and all(response.outcome is RequestOutcome.UNKNOWN for _, response in tries):
            await send(len(tries))
        self._record_tries(call, tries, request)
        if not any(response.is_ok for _, response in tries) or rng.random() < 0.6:
            return
        again = await self.send(worker + 1, "TransactWriteItems", request)
        if again.outcome in (RequestOutcome.FAILED, RequestOutcome.ERROR):
            raise self.violation(f"{call.describe()} committed, but a retry with its token returned {again.code}")
        other = {**request, "ReturnItemCollectionMetrics": "SIZE"}
        mismatch = await self.send(worker, "TransactWriteItems", other)
        if mismatch.is_ok or ("ParameterMismatch" not in mismatch.code and mismatch.outcome is RequestOutcome.ERROR):
            raise self.violation(f"{call.describe()}: other parameters with its token returned {mismatch}")

    def _record_tries(
        self, call: Transaction, tries: Iterable[tuple[float, ClientResponse]], request: dict[str, Any]
    ) -> None:
        """Record the outcome of one transaction from the responses to all its attempts."""
        outcomes = set()
        for began, response in tries:
            outcomes.add(response.outcome)
            if response.outcome is RequestOutcome.ERROR:
                raise self.violation(f"{request} returned {response.code}")
            if response.outcome is RequestOutcome.FAILED:
                self._record_failed_conditions(began, response, request)
        if RequestOutcome.OK in outcomes:
            call.returned_at = self.clients.now
            for name, element in call.appends.items():
                if name in call.reads and name != MOVING_LIST:
                    self._update_known(FIXED_LISTS[name], [*call.reads[name], element])
        if outcomes & {RequestOutcome.OK, RequestOutcome.UNKNOWN}:
            self._calls.append(call)

    def _record_failed_conditions(self, began: float, response: ClientResponse, request: dict[str, Any]) -> None:
        """Record each item that a failed condition returned as a separate read."""
        for reason, action in zip(response.body["CancellationReasons"], request["TransactItems"], strict=True):
            ((_, given),) = action.items()
            if reason["Code"] not in ("None", "ConditionalCheckFailed", "TransactionConflict"):
                raise self.violation(f"{request} was cancelled: {response.body}")
            if reason["Code"] == "ConditionalCheckFailed" and "ReturnValuesOnConditionCheckFailure" in given:
                read = self._call("failed condition", is_single_read=True)
                read.invoked_at = began
                self._record_read(read, ItemLocation(given["TableName"], given["Key"]["k"]["S"]), reason.get("Item"))

    async def _update_item(self, worker: int, name: str) -> None:
        call = self._call("update")
        update = self._append(call, name, is_conditional=False)["Update"]
        response = await self.send(worker, "UpdateItem", {**update, "ReturnValues": "ALL_NEW"})
        if response.outcome is RequestOutcome.ERROR:
            raise self.violation(f"{update} returned {response.code}")
        if response.is_ok:
            elements = _elements(response.body["Attributes"])
            call.returned_at, call.reads = self.clients.now, {name: elements[:-1]}
            self._update_known(FIXED_LISTS[name], elements)
        if response.outcome is not RequestOutcome.REFUSED:
            self._calls.append(call)

    # ------------------------------------------------------------------ reads
    def _update_known(self, location: ItemLocation, elements: list[str]) -> None:
        if len(elements) >= len(self._known[_NAMES[location]].elements):
            self._known[_NAMES[location]] = _KnownList(location, elements)

    def _record_read(self, call: Transaction, location: ItemLocation, item: dict[str, Any] | None) -> None:
        """Record the read of one item.

        The moving list is stored at only one of MOVING_LOCATIONS at a time, so a missing item there is not recorded.
        """
        if item is None and location in MOVING_LOCATIONS:
            return
        elements = _elements(item or {})
        call.returned_at, call.reads = self.clients.now, {_NAMES[location]: elements}
        call.item = f"{location.table}/{location.key}"
        self._update_known(location, elements)
        self._calls.append(call)

    async def _get_item(self, worker: int, location: ItemLocation, *, is_strong: bool) -> None:
        call = self._call("get", is_single_read=True, is_eventual=not is_strong)
        response = await self.send(worker, "GetItem", {**location.address, "ConsistentRead": is_strong})
        if response.is_ok:
            self._record_read(call, location, response.body.get("Item"))

    async def _query(self, worker: int, *, is_strong: bool) -> None:
        """Query an item collection in one page, and record each item as a separate read."""
        locations = [location for location in FIXED_LISTS.values() if location.key[:2] == "g0"]
        calls = [self._call("query", is_single_read=True, is_eventual=not is_strong) for _ in locations]
        request = {
            "TableName": INDEXED,
            "KeyConditionExpression": "g = :g",
            "ExpressionAttributeValues": {":g": {"S": "g0"}},
            "ConsistentRead": is_strong,
        }
        response = await self.send(worker, "Query", request)
        if response.is_ok:
            found = {item["k"]["S"]: item for item in response.body["Items"]}
            for call, location in zip(calls, locations, strict=True):
                self._record_read(call, location, found.get(location.key))

    async def _query_index(self, worker: int, rng: random.Random) -> None:
        known = self._known[rng.choice([name for name, location in FIXED_LISTS.items() if location.table == INDEXED])]
        if not known.elements:
            return
        call = self._call("index", is_single_read=True, is_eventual=True)
        request = {
            "TableName": INDEXED,
            "IndexName": "by-value",
            "KeyConditionExpression": "v = :v",
            "ExpressionAttributeValues": {":v": {"S": known.elements[-1]}},
        }
        response = await self.send(worker, "Query", request)
        for item in response.body.get("Items", ()):
            # Record a read for each item, because one transaction may have written the value to several items.
            call = self._call("index", is_single_read=True, is_eventual=True)
            self._record_read(call, ItemLocation(INDEXED, item["k"]["S"]), item)

    async def _transact_get(self, worker: int, locations: list[ItemLocation]) -> bool:
        """Read several items atomically. If `locations` covers MOVING_LOCATIONS, exactly one of those must exist."""
        call = self._call("get together")
        request = {"TransactItems": [{"Get": location.address} for location in locations]}
        response = await self.send(worker, "TransactGetItems", request)
        if response.outcome is RequestOutcome.ERROR:
            raise self.violation(f"{request} returned {response.code}")
        if not response.is_ok:
            return False
        found = dict(zip(locations, (one.get("Item") for one in response.body["Responses"]), strict=True))
        found_at = [location for location in MOVING_LOCATIONS if found.get(location) is not None]
        if len(found_at) > 1 or (not found_at and set(MOVING_LOCATIONS) <= found.keys()):
            raise self.violation(f"{call.describe()}: the moving list is at {found_at}")
        call.returned_at = self.clients.now
        for location, item in found.items():
            if item is not None or location not in MOVING_LOCATIONS:
                elements = call.reads[_NAMES[location]] = _elements(item or {})
                self._update_known(location, elements)
        self._calls.append(call)
        return True

    # ------------------------------------------------------------------ final checks
    def pending_work(self) -> str:
        """Describe index changes that some replica has not yet applied, or return an empty string."""
        replicas = [pair for process in self.context.processes() for pair in process.host.replicas.items()]
        for group_id, replica in replicas:
            if replica.index_backlog:
                self._fed_at = None
                return f"group {group_id} has {replica.index_backlog} changes to feed"
        # Background jobs may keep writing, so the replicas may never all be at the same index.
        if self._fed_at is None:
            self._fed_at = dict(sorted((group_id, replica.state.applied_index) for group_id, replica in replicas))
        for group_id, replica in replicas:
            if replica.state.applied_index < self._fed_at.get(group_id, 0):
                return f"a replica of group {group_id} has not applied the last changes"
        return ""

    async def finish(self) -> None:
        """Check through every router that no fixed list is still locked, and then read the final lists."""
        for router_id in ROUTERS:
            closing = {"UpdateExpression": "SET closer = :by", "ExpressionAttributeValues": {":by": {"S": router_id}}}
            request = {
                "TransactItems": [{"Update": {**location.address, **closing}} for location in FIXED_LISTS.values()]
            }
            await self.send_until_ok(router_id, "TransactWriteItems", request)
        while not await self._transact_get(0, list(ALL_LOCATIONS)):
            pass
        self._final = {name: list(elements) for name, elements in self._calls[-1].reads.items()}
        # The replicas must also apply the writes above.
        self._fed_at = None
        while self.pending_work():
            await self.pause()

    def check(self) -> None:
        wrong = check_transactions(self._calls, self._final)
        if wrong:
            raise self.violation(wrong)
        catalog = newest_catalog(self.context.machines.values())
        assert catalog is not None, "at rest there is one"
        table = next(table for table in catalog.tables if table.name == INDEXED)
        differences = differences_in(table, self.context.states())
        if differences:
            raise self.violation("; ".join(differences))


def _values(values: dict[str, Any]) -> dict[str, Any]:
    """Return the ExpressionAttributeValues parameter, or nothing if `values` is empty, which DynamoDB would reject."""
    return {"ExpressionAttributeValues": values} if values else {}
