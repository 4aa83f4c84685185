"""The throttling switches in the catalog, the arguments of `trizone throttle`, and the pace of backfills."""

from itertools import product
from typing import Any

import orjson
import pytest
from changing_catalog import records_of
from refusals import refusal

from cli.throttle import check_budget, parse_words
from console.throttling import routers_behind
from local.clients.throttling import summary_line, summary_of
from node.indexing.backfill_pace import CHECK_S, BackfillDebts, backfill_rates
from services.capacity.switch_api import checked_request
from topology.catalog.state_machine import CatalogState
from topology.catalog.tables import tables_of
from topology.catalog.throttling import Switch, Switches
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2 as pb
from wire import data_pb2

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
def test_throttling_setting_gets_a_higher_version_on_every_change(setting: bool) -> None:
    for sequence in product(COMMANDS, repeat=3):
        catalog = Catalog(setting=setting)
        before, highest = catalog.of(FIRST), 0 if setting else -1
        for command in sequence:
            catalog.set(**command)
            after = catalog.of(FIRST)
            if after is not None and after != before:
                assert after.number > highest, (sequence, command)
                highest = after.number
            before = after


@pytest.mark.parametrize("setting", [False, True])
def test_turning_throttling_on_globally_lets_frozen_token_buckets_refill(setting: bool) -> None:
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


def test_throttle_command_is_idempotent_when_retried() -> None:
    catalog, switches = Catalog(), []
    for since_ms in (7, 7, 8):
        catalog.set(FIRST, is_on=True, left=5, is_frozen=True, since_ms=since_ms)
        switches.append(catalog.of(FIRST))
    first = Switch(number=2, since_ms=7, left=5, is_frozen=True)
    assert switches == [first, first, first._replace(number=3, since_ms=8)]


def test_deleting_a_table_or_index_deletes_its_throttling_setting() -> None:
    catalog = Catalog(setting=True)
    catalog.set(FIRST, is_on=True, left=5, index_id=INDEX)
    catalog.set(SECOND)
    catalog.state.apply(pb.CatalogCommand(forget_table=pb.ForgetTable(table_id=SECOND)))
    catalog.state.apply(pb.CatalogCommand(forget_index=pb.ForgetIndex(table_id=FIRST, index_id=INDEX)))
    assert [entry.table_id for entry in catalog.state.catalog.throttling] == [FIRST]
    assert catalog.of(FIRST) == Switch(number=catalog.state.version, since_ms=1)
    assert catalog.set(SECOND) == catalog.set(FIRST, index_id=INDEX) == pb.CATALOG_TABLE_NOT_FOUND


@pytest.mark.parametrize(
    ("arguments", "has_left", "expected"),
    [
        ([], False, (None, None)),
        (["off"], False, ("off", None)),
        (["off", "off"], False, ("off", "off")),
        (["off"], True, ("on", "off")),
        (["on", "Orders"], True, ("on", "Orders")),
    ],
)
def test_throttle_arguments_are_parsed_into_on_or_off_and_a_table_name(
    arguments: list[str], has_left: bool, expected: object
) -> None:
    assert parse_words(arguments, has_left=has_left, is_setting=False) == expected


@pytest.mark.parametrize("arguments", [["Orders"], ["Orders", "on"], ["on", "a", "b"]])
def test_invalid_throttle_arguments_are_rejected(arguments: list[str]) -> None:
    assert "expected on or off" in refusal(parse_words, arguments, has_left=False, is_setting=False).message


@pytest.mark.parametrize("left", [-1.0, float("nan"), float("inf"), 1e10])
def test_throttle_command_rejects_an_invalid_amount_of_remaining_capacity(left: float) -> None:
    assert "--left must be a number from 0" in refusal(check_budget, "Orders", left, frozen=False, index=None).message
    request = {"state": "on", "table": "Orders", "left": left}
    assert "left must be a number from 0" in refusal(checked_request, request).message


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
def test_invalid_throttle_request_is_rejected(members: dict[str, Any], message: str) -> None:
    assert message in refusal(checked_request, {"state": "on"} | members).message


def test_router_has_the_latest_catalog_if_any_node_says_so() -> None:
    def status(*routers: tuple[str, int]) -> data_pb2.NodeStatus:
        return data_pb2.NodeStatus(
            routers=[data_pb2.RouterVersion(router_id=name, catalog_version=version) for name, version in routers]
        )

    assert routers_behind([status(("r1", 4), ("r2", 5), ("r2", 0)), status(("r1", 5), ("d1", 4))], 5) == ["d1"]


def test_the_status_mentions_throttling_only_when_it_is_on() -> None:
    node = data_pb2.NodeStatus(catalog_version=1, throttling=[pb.Throttling(table_id=FIRST)])
    assert summary_of([node], setting=False) is None
    assert summary_of([], setting=True) is None
    summary = summary_of([node], setting=True)
    assert summary is not None
    assert summary_line(summary, "x") == "throttling is on for all but 1 table; for details: x"


def test_backfill_of_an_added_index_is_rate_limited_when_throttling_is_on() -> None:
    on, catalog = CapacitySettings(throttling=True), catalog_with(pb.INDEX_BACKFILLING)
    assert backfill_rates(records_of(catalog), on) == {INDEX: 5}
    assert backfill_rates(records_of(catalog), CapacitySettings()) == {}
    assert backfill_rates(records_of(catalog_with(pb.INDEX_BACKFILLING, pb.TABLE_CREATING)), on) == {}
    catalog.throttling.add(table_id=FIRST, is_on=True, left=1, is_frozen=True)
    assert backfill_rates(records_of(catalog), on) == {}


def test_backfill_pauses_while_it_is_over_its_write_capacity_budget() -> None:
    rates = {INDEX: 2.0}
    debts = BackfillDebts(rates.get)
    debts.units[INDEX] = 10
    assert [debts.repay(now) for now in (100, 104.5, 105)] == [False, False, True]
    debts.units[INDEX] = 400
    assert not debts.repay(200)
    assert debts.next_event_at == 200 + CHECK_S
    rates.clear()
    assert debts.repay(debts.next_event_at)
