"""The throttling switches in the catalog, the arguments of `trizone throttle`, and the pace of backfills."""

from __future__ import annotations

from typing import Any

import orjson
import pytest

from cli.throttle import check_budget, parse_words
from dynamo.errors import DynamoError
from local.base.errors import CommandError
from local.clients.throttling import summary_line, summary_of
from node.indexing.backfill_pace import CHECK_S, BackfillDebts, backfill_rates
from server.admin.throttling import routers_behind
from services.capacity.switch_api import checked_request
from topology.catalog.state_machine import CatalogState
from topology.catalog.tables import tables_of
from topology.catalog.throttling import Switch, Switches
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2 as pb
from wire import data_pb2
from wire.levels import CAPACITY_LEVEL

pytestmark = pytest.mark.unit

FIRST, SECOND, INDEX = 1, 2, 3
KEY = pb.KeyAttribute(name="id", type=pb.KEY_S)


def catalog_with(index_state: pb.IndexState, state: pb.TableState = pb.TABLE_ACTIVE) -> pb.Catalog:
    settings = orjson.dumps({"ProvisionedThroughput": {"WriteCapacityUnits": 10}})
    index = pb.Index(
        index_id=INDEX, name="ix", kind=pb.INDEX_GLOBAL, partition_keys=[KEY], state=index_state, settings_json=settings
    )
    tables = [
        pb.Table(table_id=FIRST, name="first", region="eu", state=state, partition_key=KEY, indexes=[index]),
        pb.Table(table_id=SECOND, name="second", region="eu", state=pb.TABLE_DELETING, partition_key=KEY),
    ]
    return pb.Catalog(version=1, tables=tables, partitions=[pb.Partition(id=number) for number in range(3)])


class Catalog:
    def __init__(self, *, setting: bool = False) -> None:
        self.state, self.setting = CatalogState(), setting
        self.state.restore(catalog_with(pb.INDEX_DELETING).SerializeToString())

    def set(self, table_id: int = 0, *, keeps_tables: bool = False, **entry: Any) -> pb.CatalogOutcome:
        wanted = pb.Throttling(**{"table_id": table_id, "since_ms": self.state.version, **entry})
        command = pb.SetThrottling(entry=wanted, setting=self.setting, keeps_tables=keeps_tables)
        return self.state.apply(pb.CatalogCommand(set_throttling=command)).outcome

    def of(self, table_id: int) -> Switch | None:
        catalog = self.state.catalog
        return Switches(catalog, setting=self.setting).of(tables_of(catalog).by_id[table_id])


COMMANDS: list[dict[str, Any]] = [
    *(
        {"table_id": table_id, **state}
        for table_id in (0, FIRST)
        for state in ({"is_on": True}, {}, {"inherits": True})
    ),
    {"table_id": FIRST, "is_on": True, "left": 5, "is_frozen": True},
    {"is_on": True, "keeps_tables": True},
]


@pytest.mark.parametrize("setting", [False, True])
def test_a_number_never_falls_and_grows_whenever_a_switch_changes(setting: bool) -> None:
    count = len(COMMANDS)
    for sequence in range(count**3):
        catalog = Catalog(setting=setting)
        before, highest = catalog.of(FIRST), 0 if setting else -1
        for place in range(3):
            catalog.set(**COMMANDS[sequence // count**place % count])
            after = catalog.of(FIRST)
            if after is not None and after != before:
                assert after.number > highest, (sequence, place)
                highest = after.number
            before = after


@pytest.mark.parametrize("setting", [False, True])
def test_turning_all_tables_on_thaws_a_frozen_one_and_restarts_no_other(setting: bool) -> None:
    catalog = Catalog(setting=setting)
    if not setting:
        catalog.set(is_on=True)
    untouched = catalog.of(SECOND)
    catalog.set(FIRST, is_on=True, left=5, is_frozen=True)
    catalog.set(is_on=True)
    thawed = catalog.of(FIRST)
    assert thawed is not None
    assert (thawed.left, thawed.is_frozen) == (None, False)
    catalog.set(SECOND, is_on=True)
    catalog.set(is_on=True)
    assert (catalog.of(FIRST), catalog.of(SECOND)) == (thawed, untouched)
    catalog.set()
    assert (catalog.of(FIRST), catalog.of(SECOND)) == (None, None)


def test_a_retry_does_not_refill_but_a_new_command_does() -> None:
    catalog, switches = Catalog(), []
    for since_ms in (7, 7, 8):
        catalog.set(FIRST, is_on=True, left=5, is_frozen=True, since_ms=since_ms)
        switches.append(catalog.of(FIRST))
    assert switches == [Switch(2, 7, 5, True), Switch(2, 7, 5, True), Switch(3, 8, 5, True)]


def test_a_switch_goes_with_its_table_or_index() -> None:
    catalog = Catalog(setting=True)
    catalog.set(FIRST, is_on=True, left=5, index_id=INDEX)
    catalog.set(SECOND)
    catalog.state.apply(pb.CatalogCommand(forget_table=pb.ForgetTable(table_id=SECOND)))
    catalog.state.apply(pb.CatalogCommand(forget_index=pb.ForgetIndex(table_id=FIRST, index_id=INDEX)))
    assert [entry.table_id for entry in catalog.state.catalog.throttling] == [FIRST]
    assert catalog.of(FIRST) == Switch(catalog.state.version, 1)
    assert catalog.set(SECOND) == catalog.set(FIRST, index_id=INDEX) == pb.CATALOG_TABLE_NOT_FOUND


@pytest.mark.parametrize(
    ("words", "has_left", "expected"),
    [
        ([], False, (None, None)),
        (["off"], False, ("off", None)),
        (["off", "off"], False, ("off", "off")),
        (["off"], True, ("on", "off")),
        (["on", "Orders"], True, ("on", "Orders")),
    ],
)
def test_the_words_of_the_command(words: list[str], has_left: bool, expected: object) -> None:
    assert parse_words(words, has_left=has_left, is_setting=False) == expected


@pytest.mark.parametrize("words", [["Orders"], ["Orders", "on"], ["on", "a", "b"]])
def test_other_words_are_refused(words: list[str]) -> None:
    with pytest.raises(CommandError, match="expected on or off"):
        parse_words(words, has_left=False, is_setting=False)


@pytest.mark.parametrize("left", [-1.0, float("nan"), float("inf"), 1e10])
def test_impossible_units_are_refused(left: float) -> None:
    with pytest.raises(CommandError, match="--left must be a number from 0"):
        check_budget("Orders", left, frozen=False, index=None)
    with pytest.raises(DynamoError, match="left must be a number from 0"):
        checked_request({"state": "on", "table": "Orders", "left": left})


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ({"state": "maybe"}, "state must be"),
        ({"tabel": "Orders"}, "unknown member 'tabel'"),
        ({"table": "Orders", "left": True}, "left must be of type"),
        ({"table": "Orders", "index": "ix"}, "index requires left"),
        ({"left": 1}, "left requires a table"),
    ],
)
def test_a_wrong_request_is_refused(members: dict[str, Any], message: str) -> None:
    with pytest.raises(DynamoError, match=message):
        checked_request({"state": "on"} | members)


def test_a_router_has_confirmed_when_one_node_has_heard_from_it_even_if_its_worker_is_silent() -> None:
    def status(*routers: tuple[str, int]) -> data_pb2.NodeStatus:
        return data_pb2.NodeStatus(
            routers=[data_pb2.RouterVersion(router_id=name, catalog_version=version) for name, version in routers]
        )

    assert routers_behind([status(("r1", 4), ("r2", 5), ("r2", 0)), status(("r1", 5), ("d1", 4))], 5) == ["d1"]


def test_the_status_mentions_throttling_only_when_it_is_on() -> None:
    node = data_pb2.NodeStatus(cluster_level=CAPACITY_LEVEL, throttling=[pb.Throttling(table_id=FIRST)])
    assert summary_of([node], setting=False) is None
    summary = summary_of([node], setting=True)
    assert summary is not None
    assert summary_line(summary, "x") == "throttling is on for all but 1 table; for details: x"


def test_only_a_new_index_of_a_throttled_table_is_paced() -> None:
    on, catalog = CapacitySettings(throttling=True), catalog_with(pb.INDEX_BACKFILLING)
    assert backfill_rates(catalog, on) == {INDEX: 5}
    assert backfill_rates(catalog, CapacitySettings()) == {}
    assert backfill_rates(catalog_with(pb.INDEX_BACKFILLING, pb.TABLE_CREATING), on) == {}
    catalog.throttling.add(table_id=FIRST, is_on=True, left=1, is_frozen=True)
    assert backfill_rates(catalog, on) == {}


def test_a_backfill_waits_for_its_units_and_notices_a_new_rate() -> None:
    rates = {INDEX: 2.0}
    debts = BackfillDebts(rates.get)
    debts.units[INDEX] = 10
    assert [debts.repay(now) for now in (100, 104.5, 105)] == [False, False, True]
    debts.units[INDEX] = 400
    assert not debts.repay(200)
    assert debts.next_event_at == 200 + CHECK_S
    rates.clear()
    assert debts.repay(debts.next_event_at)
