"""A copy of the catalog that receives only changes equals the catalog, however many it has missed."""

from random import Random

import pytest
from changing_catalog import ChangingCatalog, records_of

from router.routing.catalog_copy import CatalogCopy
from topology.catalog.records import LOGGED_UPDATES_MAX, ChangesDoNotFit
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

KEY = pb.KeyAttribute(name="k", type=pb.KEY_S)


class Catalog:
    def __init__(self):
        self.state = ChangingCatalog().state
        self.records = self.state.records
        self.records.end_update()

    def apply(self, **command):
        result = self.state.apply(pb.CatalogCommand(**command))
        self.records.end_update()
        return result

    def create(self, name, consumer=""):
        streams = [{"created_at_ms": self.records.version, "consumer": consumer, "view": {"new_image": True}}]
        table = {"name": name, "region": "eu", "partition_key": KEY, "tables_max": 9999, "streams": streams}
        return self.apply(create_table=table).table.table_id

    def change_at_random(self, random):
        tables, streams = list(self.records.tables.by_id.values()), list(self.records.streams.by_id.values())
        draw = random.random()
        if draw < 0.25 or not tables:
            self.create(random.choice("abcd"), random.choice(["", "", "reader"]))
        elif draw < 0.27:
            kept = {table.table_id: table.revision for table in tables}
            self.apply(reset={"number": self.records.head.resets + 1, "kept": kept, "has_one_router": True})
        elif draw < 0.55 and streams:
            stream = random.choice(streams)
            self.apply(advance_stream={"stream_id": stream.stream_id, "left": stream.state, "now_ms": 1})
        elif (table := random.choice(tables)).state == pb.TABLE_CREATING:
            self.apply(activate_table={"table_id": table.table_id})
        elif table.state == pb.TABLE_ACTIVE:
            self.apply(delete_table={"name": table.name, "region": "eu"})
        else:
            self.apply(forget_table={"table_id": table.table_id})


def view_of(copy):
    index, tables = copy.stream_index, copy.tables
    is_labelled = [index.last_created_at_ms(name) > 0 for name in "abcd"]
    return tables.by_id, tables.by_name, tables.active, list(index.readable.items()), index.hidden, is_labelled


@pytest.mark.parametrize("seed", range(5))
def test_a_router_that_misses_changes_ends_up_like_one_that_gets_the_whole_catalog(seed):
    random, catalog, relay, router = Random(seed), Catalog(), records_of(pb.Catalog()), CatalogCopy()
    for _ in range(300):
        catalog.change_at_random(random)
        if random.random() < 0.5:
            relay.load(catalog.records.update_for(relay.version))
            relay.end_update()
        if random.random() < 0.3:
            source = random.choice([relay, catalog.records])
            if router.replace(source.update_for(max(0, router.version - random.randrange(3)))):
                fresh = CatalogCopy()
                fresh.replace(source.whole())
                assert (router.records.whole(), view_of(router)) == (source.whole(), view_of(fresh))


def test_an_update_holds_only_the_changed_table_and_stream():
    catalog = Catalog()
    for number in range(50):
        catalog.create(f"old{number}")
    version = catalog.records.version
    catalog.create("new")
    update = catalog.records.update_for(version)
    assert ([one.name for one in update.tables], [one.table_name for one in update.streams]) == (["new"], ["new"])


def test_a_copy_that_is_further_behind_than_the_log_gets_the_whole_catalog():
    catalog = Catalog()
    for number in range(LOGGED_UPDATES_MAX + 1):
        catalog.apply(set_index_delay={"index_delay_ms": number + 1})
    assert [catalog.records.update_for(version).HasField("changes") for version in (1, 2)] == [False, True]


@pytest.mark.parametrize("own_change", ["lost", None], ids=["has a change that was lost", "has missed a change"])
def test_changes_to_another_state_are_refused_and_change_nothing(own_change):
    catalog, other = Catalog(), Catalog()
    catalog.create("first")
    if own_change:
        other.create(own_change)
    copy = records_of(other.records.whole())
    catalog.create("second")
    with pytest.raises(ChangesDoNotFit):
        copy.load(catalog.records.update_for(2))
    assert copy.whole() == other.records.whole()
    copy.load(catalog.records.whole())
    assert [table.name for table in copy.tables.by_id.values()] == ["first", "second"]


def test_a_selection_follows_the_changes():
    def is_creating(table):
        return table.state == pb.TABLE_CREATING

    catalog = Catalog()
    first = catalog.create("first")
    creating = catalog.records.tables.where(is_creating)
    second = catalog.create("second")
    assert list(creating) == [first, second]
    catalog.apply(activate_table={"table_id": first})
    assert list(creating) == [second]
