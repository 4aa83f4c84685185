"""The effects of one write on the indexes of its table, and a property test that effects add up to the index rows."""

from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from property_tests import examples

from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.records import encode_record
from dynamo.values import Item, item_size
from node.indexing import changes
from node.indexing.changes import (
    CollectionTooLarge,
    Effects,
    ItemVersion,
    changes_of,
    collection_bytes,
    effects_of_changes,
    put_of,
)
from wire import log_pb2

pytestmark = pytest.mark.unit

TABLE_KEY = KeySchema(KeyAttribute("p", "S"), KeyAttribute("s", "S"))
KEY: Item = {"p": {"S": "a"}, "s": {"S": "b"}}
ITEM_KEY = TABLE_KEY.item_key_of_key(KEY)
LOCAL = IndexDefinition(
    11, "local", IndexKind.LOCAL, TABLE_KEY, (KeyAttribute("p", "S"),), (KeyAttribute("l", "N"),), included=("x",)
)
GLOBAL = IndexDefinition(
    12, "global", IndexKind.GLOBAL, TABLE_KEY, (KeyAttribute("g", "S"),), (KeyAttribute("l", "N"),), included=("x",)
)
KEYS_ONLY = IndexDefinition(13, "keys", IndexKind.GLOBAL, TABLE_KEY, (KeyAttribute("g", "S"),), (), included=())
PROJECT_ALL = IndexDefinition(14, "all", IndexKind.GLOBAL, TABLE_KEY, (KeyAttribute("g", "S"),), (), included=None)
SIZES = IndexDefinition(15, "", IndexKind.COLLECTION_SIZES, TABLE_KEY, (), (), included=None)
TARGET = 3


def item(**attributes: object) -> Item:
    """Return an item of the table. `l=1` adds a number attribute, and `x="t"` adds a string."""
    new_item: Item = dict(KEY)
    # Sort the attributes, because an entry is not rewritten when only their order changes.
    for name, value in sorted(attributes.items()):
        new_item[name] = {"S": value} if isinstance(value, str) else {"N": str(value)}
    return new_item


def version(table_item: Item | None) -> ItemVersion | None:
    return ItemVersion(table_item, item_size(table_item)) if table_item is not None else None


def effects(indexes: Sequence[IndexDefinition], old: Item | None, new: Item | None, before: int = 0) -> Effects:
    return effects_of_changes(
        changes_of(indexes, ITEM_KEY, version(old), version(new)),
        locate=lambda _hash: TARGET,
        collection_bytes_before=lambda _index, _key: before,
    )


def key_in(index: IndexDefinition, table_item: Item) -> bytes:
    key = index.entry_key(table_item, ITEM_KEY)
    assert key is not None
    return key


def deletion(index: IndexDefinition, table_item: Item) -> log_pb2.IndexChange:
    return log_pb2.IndexChange(index_id=index.index_id, key=key_in(index, table_item), deleted=True, target=TARGET)


def put(index: IndexDefinition, table_item: Item) -> log_pb2.IndexChange:
    record = encode_record(index.projected(table_item))
    return log_pb2.IndexChange(index_id=index.index_id, key=key_in(index, table_item), item=record, target=TARGET)


INDEXED, REKEYED = item(g="g", l=1), item(g="h", l=1)
CASES = [
    pytest.param(GLOBAL, None, INDEXED, [put(GLOBAL, INDEXED)], id="new item"),
    pytest.param(GLOBAL, INDEXED, None, [deletion(GLOBAL, INDEXED)], id="deleted item"),
    pytest.param(GLOBAL, None, item(g="g"), [], id="missing key attribute"),
    pytest.param(GLOBAL, INDEXED, item(g="g"), [deletion(GLOBAL, INDEXED)], id="removed key attribute"),
    pytest.param(GLOBAL, item(l=1), INDEXED, [put(GLOBAL, INDEXED)], id="added key attribute"),
    pytest.param(GLOBAL, INDEXED, REKEYED, [deletion(GLOBAL, INDEXED), put(GLOBAL, REKEYED)], id="changed key"),
    pytest.param(
        GLOBAL, INDEXED, item(g="g", l=1, x="t"), [put(GLOBAL, item(g="g", l=1, x="t"))], id="projected change"
    ),
    pytest.param(GLOBAL, INDEXED, item(g="g", l=1, y="t"), [], id="unprojected change"),
    pytest.param(KEYS_ONLY, item(g="g", x="1"), item(g="g", x="2"), [], id="KEYS_ONLY ignores other attributes"),
    pytest.param(
        PROJECT_ALL, item(g="g"), item(g="g", y="2"), [put(PROJECT_ALL, item(g="g", y="2"))], id="ALL projection"
    ),
    pytest.param(GLOBAL, None, item(g=5, l=1), [], id="key attribute of the wrong type"),
    pytest.param(GLOBAL, None, item(g="", l=1), [], id="empty key attribute"),
    pytest.param(GLOBAL, None, item(g="g" * 2049, l=1), [], id="oversized key attribute"),
]


@pytest.mark.parametrize(("index", "old", "new", "expected"), CASES)
def test_write_updates_a_gsi_only_if_the_index_key_or_projected_attributes_change(
    index: IndexDefinition, old: Item | None, new: Item | None, expected: list[log_pb2.IndexChange]
) -> None:
    assert effects([index], old, new).changes == expected


def local_put(table_item: Item) -> log_pb2.LocalWrite:
    value = item_size(LOCAL.projected(table_item)).to_bytes(4, "big") + ITEM_KEY
    return log_pb2.LocalWrite(index_id=11, key=key_in(LOCAL, table_item), value=value)


def local_deletion(table_item: Item) -> log_pb2.LocalWrite:
    return log_pb2.LocalWrite(index_id=11, key=key_in(LOCAL, table_item), deleted=True)


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        pytest.param(None, item(l=1), [local_put(item(l=1))], id="put"),
        pytest.param(item(l=1), None, [local_deletion(item(l=1))], id="deleted"),
        pytest.param(item(l=1), item(l=2), [local_deletion(item(l=1)), local_put(item(l=2))], id="moved"),
        pytest.param(item(l=1), item(l=1, x="tt"), [local_put(item(l=1, x="tt"))], id="another size"),
        pytest.param(item(l=1, x="a"), item(l=1, x="b"), [], id="same size, so the row is unchanged"),
        pytest.param(item(l=1), item(l=1, y="tt"), [], id="not projected"),
        pytest.param(None, item(), [], id="not in the index"),
    ],
)
def test_lsi_row_is_rewritten_only_if_its_key_or_size_changes(
    old: Item | None, new: Item | None, expected: list[log_pb2.LocalWrite]
) -> None:
    assert effects([LOCAL], old, new).local_writes == expected


BIG = "x" * 1500


@pytest.mark.parametrize(
    ("index", "old", "new", "units"),
    [
        pytest.param(GLOBAL, None, INDEXED, 1, id="insert"),
        pytest.param(GLOBAL, INDEXED, None, 1, id="delete"),
        pytest.param(GLOBAL, INDEXED, item(g="h", l=1), 2, id="key change"),
        pytest.param(GLOBAL, INDEXED, item(g="g", l=1, x="t"), 1, id="projected change"),
        pytest.param(GLOBAL, INDEXED, item(g="g", l=1, y=BIG), 0, id="unchanged"),
        pytest.param(GLOBAL, None, item(g="g", l=1, x=BIG), 2, id="insert of a projected entry over 1 KB"),
        pytest.param(GLOBAL, None, item(g="g", l=1, y=BIG), 1, id="the item's own size does not count"),
        pytest.param(GLOBAL, item(g="g", l=1, x=BIG), item(g="h", l=1), 3, id="both sizes of a key change"),
        pytest.param(GLOBAL, item(g="g", l=1, x=BIG), item(g="g", l=1), 2, id="the larger size of a change"),
        pytest.param(LOCAL, item(l=1, x="a"), item(l=1, x="b"), 1, id="local: a change of equal size counts"),
        pytest.param(LOCAL, item(l=1), item(l=2), 2, id="local: key change"),
        pytest.param(LOCAL, None, item(), 0, id="not in the index"),
    ],
)
def test_index_write_cost_depends_on_the_number_and_size_of_changed_entries(
    index: IndexDefinition, old: Item | None, new: Item | None, units: int
) -> None:
    expected = [(index.index_id, units)] if units else []
    assert [(usage.index_id, usage.units) for usage in effects([index], old, new).units] == expected


def size_rows(found: Effects) -> list[tuple[bytes, bool, int]]:
    return [
        (write.key, write.deleted, 0 if write.deleted else collection_bytes(write.value))
        for write in found.local_writes
        if write.index_id == SIZES.index_id
    ]


COLLECTION = TABLE_KEY.item_key_of_key(KEY)[:-1]


def test_item_collection_size_grows_by_the_item_and_its_lsi_entries() -> None:
    new = item(l=1, x="t", y="not projected")
    found = effects([LOCAL, SIZES], None, new, before=1000)
    total = 1000 + item_size(new) + item_size(LOCAL.projected(new))
    assert found.collection == (15, COLLECTION, total)
    assert size_rows(found) == [(COLLECTION, False, total)]


def test_deleting_the_last_item_of_an_item_collection_deletes_its_size_counter() -> None:
    old = item(l=1)
    found = effects([LOCAL, SIZES], old, None, before=item_size(old) + item_size(LOCAL.projected(old)))
    assert found.collection == (15, COLLECTION, 0)
    assert size_rows(found) == [(COLLECTION, True, 0)]


def test_item_collection_at_its_size_limit_may_shrink_but_not_grow(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(changes, "ITEM_COLLECTION_BYTES_MAX", 100)
    assert effects([LOCAL, SIZES], item(x="tt"), item(x="t"), before=200).collection == (15, COLLECTION, 199)
    assert effects([LOCAL, SIZES], item(x="tt"), item(x="uu"), before=200).collection == (15, COLLECTION, 200)
    with pytest.raises(CollectionTooLarge):
        effects([LOCAL, SIZES], item(x="t"), item(x="tt"), before=100)
    grown = item_size(item())
    assert effects([LOCAL, SIZES], None, item(), before=100 - grown).collection == (15, COLLECTION, 100)


def test_backfill_skips_items_without_the_index_key() -> None:
    present = version(INDEXED)
    absent = version(item(g="g"))
    assert present is not None
    assert absent is not None
    assert put_of(GLOBAL, ITEM_KEY, present, lambda _hash: TARGET) == put(GLOBAL, INDEXED)
    assert put_of(GLOBAL, ITEM_KEY, absent, lambda _hash: TARGET) is None


# ---------------------------------------------------------------------------------------------- property
_ITEMS = st.none() | st.fixed_dictionaries(
    {},
    optional={
        "g": st.sampled_from(["g", "h", "", 5]),
        "l": st.sampled_from([1, 2, "not a number"]),
        "x": st.sampled_from(["t", "tt", "u"]),
        "y": st.sampled_from(["t", "tt"]),
    },
).map(lambda attributes: item(**attributes))


@given(versions=st.lists(_ITEMS, max_size=12))
@settings(max_examples=examples(200))
def test_index_rows_match_the_final_item_after_any_sequence_of_writes(versions: list[Item | None]) -> None:
    indexes = [LOCAL, GLOBAL, KEYS_ONLY, PROJECT_ALL, SIZES]
    rows: dict[tuple[int, bytes], bytes] = {}
    old: Item | None = None
    for new in versions:
        if old is None and new is None:
            continue
        total = collection_bytes(rows.get((SIZES.index_id, COLLECTION)) or None)
        found = effects(indexes, old, new, before=total)
        for local in found.local_writes:
            rows[local.index_id, local.key] = local.value if not local.deleted else b""
        for change in found.changes:
            rows[change.index_id, change.key] = change.item if not change.deleted else b""
        old = new
    expected: dict[tuple[int, bytes], bytes] = {}
    if old is not None:
        size = item_size(old)
        for index in (LOCAL, GLOBAL, KEYS_ONLY, PROJECT_ALL):
            key = index.entry_key(old, ITEM_KEY)
            if key is not None and index is LOCAL:
                expected[index.index_id, key] = item_size(LOCAL.projected(old)).to_bytes(4, "big") + ITEM_KEY
                size += item_size(LOCAL.projected(old))
            elif key is not None:
                expected[index.index_id, key] = encode_record(index.projected(old))
        expected[SIZES.index_id, COLLECTION] = size.to_bytes(8, "big")
    assert {row_key: value for row_key, value in rows.items() if value} == expected
