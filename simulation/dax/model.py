"""A model of the database for DAX runs: one table, the leadership record and the attribute lists.

Invariant: each request takes effect atomically or not at all. A write with an unknown outcome may take effect seconds
after it returned an error, even if its process has died.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from dax.attribute_lists import Names
from dax.cache.record import Record
from dax.operations.tables import ItemKey, TableCall
from dynamo.errors import DynamoError, internal_server_error, service_unavailable
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.values import Item
from runtime.json_type import Json
from simulation.base.clock import DriftingClock
from simulation.base.dax_plan import DaxPlan
from simulation.base.incarnation import Incarnation
from simulation.base.world import World
from simulation.cluster.router import REGION
from simulation.dax.database import TABLE, Host
from simulation.dax.history import ABSENT
from topology.catalog.tables import TableInfo
from topology.settings.cluster import ClusterSettings
from wire import catalog_pb2

_SLOW_S = 0.8
LATE_S_MAX = 6.0
_TABLE_INFO = TableInfo(
    table_id=7,
    name=TABLE,
    region=REGION,
    state=catalog_pb2.TABLE_ACTIVE,
    key_schema=KeySchema(KeyAttribute("k", "S"), None),
    created_at_ms=0,
    uuid="",
    settings={},
    settings_json=b"{}",
)


@dataclass(slots=True)
class Conditions:
    """The end time of each kind of database fault. The dictionaries are keyed by node id."""

    slow_until_s: float = 0.0
    flaky_until_s: float = 0.0
    late_until_s: float = 0.0
    cut_until_s: dict[str, float] = field(default_factory=dict)
    read_only_until_s: dict[str, float] = field(default_factory=dict)
    # A lasting extra delay in each direction.
    delay_s: dict[str, float] = field(default_factory=dict)


class ModelDatabase:
    """Implements simulation.dax.database.Database."""

    table = _TABLE_INFO
    has_transactions = True

    def __init__(
        self,
        world: World,
        plan: DaxPlan,
        settings: ClusterSettings,
        conditions: Conditions,
        applied: Callable[[str, str], None],
    ) -> None:
        self.settings = settings
        self.conditions = conditions
        self.record = Record()
        self.lists: dict[int, Names] = {}
        # All versions of each item, oldest first.
        self.items: defaultdict[str, list[Item | None]] = defaultdict(lambda: [None])
        self.rng = world.random_stream("dax/database")
        self.world = world
        self._plan = plan
        self._applied = applied
        self._timeout_s = settings.timeouts.operation_ms / 1000

    def start(self) -> None:
        """Do nothing: the model's table exists from the start."""

    def start_process(self, node_id: str) -> Host:
        clock = DriftingClock(self.world, self.rng, self._plan.clock_drift)
        life = Incarnation(node_id, self.world, self.rng, clock)
        return Host(life, clock, _ModelRecord(self, life), _ModelTables(self, life), _ModelLists(self, life))

    def end_process(self, host: Host) -> None:
        host.life.die()

    def put(self, item: Item) -> None:
        self.store(item["k"]["S"], item)

    def begin_faults(self) -> None:
        """Do nothing: simulation.dax.faults injects the faults through `conditions`."""

    def end_faults(self) -> None:
        """Do nothing: the model's faults expire automatically."""

    def store(self, key: str, item: Item | None) -> None:
        self.items[key].append(item)
        self._applied(key, item["v"]["S"] if item else ABSENT)

    def is_flaky(self, probability: float) -> bool:
        """Return True with the given probability while the database is flaky, and False at other times."""
        return self.world.now < self.conditions.flaky_until_s and self.rng.random() < probability

    def maybe_later(self, effect: Callable[[], object]) -> None:
        """Simulate a write with an unknown outcome, which usually takes effect after a random delay."""

        def apply() -> None:
            _outcome_of(effect)

        if self.rng.random() < 0.8:
            self.world.at(self.rng.uniform(0.0, self.rng.choice((0.05, 1.0, LATE_S_MAX))), apply)

    async def request[Result](
        self, life: Incarnation, effect: Callable[[], Result], *, is_write: bool = False
    ) -> Result:
        """Run `effect` in the database on behalf of a process. Raises DynamoError."""
        response: asyncio.Future[Result | DynamoError] = asyncio.get_running_loop().create_future()

        def respond(delay_s: float, outcome: Result | DynamoError) -> None:
            life.later(delay_s, lambda: None if response.done() else response.set_result(outcome))

        extra_s = self.conditions.delay_s.get(life.name, 0.0)
        there_s, back_s = self._latency_s() + extra_s, self._latency_s() + extra_s
        timeout = internal_server_error() if is_write else service_unavailable()
        if not life.is_alive or self.world.now < self.conditions.cut_until_s.get(life.name, 0.0):
            respond(*self.rng.choice(((0.001, service_unavailable()), (self._timeout_s, timeout))))
        elif self.is_flaky(0.1):
            respond(there_s + back_s, service_unavailable())
        elif self.is_flaky(0.3):
            respond(self.rng.uniform(0.0, self._timeout_s), timeout)
            if is_write:
                self.maybe_later(effect)
        else:
            if is_write and self.world.now < self.conditions.late_until_s:
                there_s = self.rng.uniform(0.0, LATE_S_MAX)
            self.world.at(there_s, lambda: respond(back_s, _outcome_of(effect)))
            if there_s + back_s > self._timeout_s:
                respond(self._timeout_s, timeout)
        if isinstance(outcome := await response, DynamoError):
            raise outcome
        return outcome

    def _latency_s(self) -> float:
        if self.world.now < self.conditions.slow_until_s and self.rng.random() < 0.5:
            return self.rng.uniform(0.0, self.rng.choice((_SLOW_S, _SLOW_S, LATE_S_MAX)))
        return self._plan.database_latency_s * self.rng.uniform(0.1, 1.9)


def _outcome_of[Result](effect: Callable[[], Result]) -> Result | DynamoError:
    try:
        return effect()
    except DynamoError as error:
        return error


@dataclass(frozen=True, slots=True)
class _Client:
    database: ModelDatabase
    life: Incarnation


class _ModelRecord(_Client):
    """Implements dax.cache.record.RecordStore."""

    async def read(self) -> Record:
        return await self.database.request(self.life, lambda: self.database.record)

    async def write(self, record: Record) -> bool:
        def store() -> bool:
            if self.database.world.now < self.database.conditions.read_only_until_s.get(self.life.name, 0.0):
                raise service_unavailable()
            if record.revision != self.database.record.revision + 1:
                return False
            self.database.world.trace_event("the leadership record is now {}", record)
            self.database.record = record
            return True

        return await self.database.request(self.life, store, is_write=True)


class _ModelLists(_Client):
    """Implements dax.attribute_lists.ListStore."""

    async def get(self, list_id: int, *, is_strong: bool) -> Names | None:
        names = await self.database.request(self.life, lambda: self.database.lists.get(list_id))
        return names if is_strong or self.database.rng.random() < 0.8 else None

    async def add(self, list_id: int, names: Names) -> bool:
        def store() -> bool:
            is_new = list_id not in self.database.lists
            self.database.lists.setdefault(list_id, names)
            return is_new

        return await self.database.request(self.life, store, is_write=True)

    async def count(self) -> int:
        return await self.database.request(self.life, lambda: len(self.database.lists))


class _ModelTables(_Client):
    """Implements dax.operations.tables.Tables for the requests of simulation.dax.clients."""

    async def check(self, _call: TableCall) -> Mapping[str, TableInfo]:
        return {TABLE: _TABLE_INFO}

    def current(self, table: TableInfo) -> TableInfo | None:
        return table

    async def load(self, keys: Sequence[ItemKey], *, is_strong: bool) -> dict[bytes, Item | None]:
        database = self.database

        def read(key: ItemKey) -> Item | None:
            return database.rng.choice(database.items[key.attributes["k"]["S"]][-1 if is_strong else -3 :])

        read_keys = [keys[0], *(key for key in keys[1:] if not database.is_flaky(0.2))]
        return await database.request(self.life, lambda: {key.cache_key: read(key) for key in read_keys})

    async def run(self, call: TableCall) -> Json:
        if call.operation == "BatchWriteItem":
            return await self._write_batch(call.request["RequestItems"][TABLE])
        actions = [action for one in call.request.get("TransactItems", ()) for action in one.values()]
        await self.database.request(self.life, partial(self._write, actions or [call.request]), is_write=True)
        return {}

    async def update_returning_item(self, call: TableCall) -> Json:
        items = await self.database.request(self.life, partial(self._write, [call.request]), is_write=True)
        return {"Attributes": items[0]}

    async def _write_batch(self, requests: list[Json]) -> Json:
        unprocessed = [one for one in requests[1:] if self.database.is_flaky(0.3)]

        def write() -> None:
            self._write([action for one in requests if one not in unprocessed for action in one.values()])
            for one in unprocessed:
                self.database.maybe_later(partial(self._write, list(one.values())))

        await self.database.request(self.life, write, is_write=True)
        return {"UnprocessedItems": {TABLE: unprocessed} if unprocessed else {}}

    def _write(self, actions: list[Json]) -> list[Item | None]:
        """Apply all actions or none. Any condition is treated as "the item does not exist"."""
        changes: dict[str, Item | None] = {}
        for action in actions:
            key = (action.get("Item") or action["Key"])["k"]["S"]
            old = self.database.items[key][-1]
            if old is not None and "ConditionExpression" in action:
                raise DynamoError("ConditionalCheckFailedException", "The conditional request failed")
            changes[key] = action.get("Item")
            if "UpdateExpression" in action:
                changes[key] = (old or action["Key"]) | {"v": action["ExpressionAttributeValues"][":v"]}
        for key, item in changes.items():
            self.database.store(key, item)
        return list(changes.values())
