"""Attribute lists: an id always means the same names."""

import asyncio
from functools import wraps

import pytest
from dax_operations_bench import on_bench
from refusals import refused
from structlog.testing import capture_logs

from dax.attribute_lists import ID_MAX, LIST_BYTES_MAX, AttributeLists, MemoryListStore, candidate_id
from dynamo.errors import service_unavailable

pytestmark = pytest.mark.unit

LISTS_MAX = 100


def on_own_loop(test):
    return wraps(test)(lambda: asyncio.run(test()))


def test_id_of_an_attribute_list_is_a_stable_hash():
    assert candidate_id(("price", "stock"), 0) == 2449613261259783


@pytest.mark.parametrize("is_stored", [True, False], ids=["stored", "memory"])
@on_bench()
async def test_attribute_list_ids_are_the_same_on_all_nodes_and_after_a_restart(bench, is_stored):
    store = bench.store if is_stored else MemoryListStore()
    lists = [("a", "b"), ("b", "a"), ("a,b",), ('"é\0😀',), tuple(f"{number:07}" for number in range(40_000))]
    ids = await asyncio.gather(*[AttributeLists(store, LISTS_MAX).ids_of(lists) for _ in range(3)])
    assert ids[0] == ids[1] == ids[2]
    assert len(set(ids[0].values())) == await store.count() == len(lists)
    restarted = AttributeLists(store, LISTS_MAX)
    for names, list_id in ids[0].items():
        assert 2 <= list_id <= ID_MAX
        assert await restarted.names_of(list_id) == names
    assert (await restarted.id_of(()), await restarted.names_of(1)) == (1, ())


@on_bench()
async def test_list_of_attribute_names_over_the_size_limit_is_refused(bench):
    names = tuple(f'{number}"' + "x" * 58_000 for number in range(7))
    largest = (*names, "y" * (LIST_BYTES_MAX - 7 * 58_006 - 4))
    assert await AttributeLists(bench.store, LISTS_MAX).names_of(await bench.lists.id_of(largest)) == largest
    with refused("LimitExceededException"):
        await bench.lists.id_of((*largest, "z"))
    with refused() as error:
        await bench.lists.id_of((*largest, "z" * 5000))
    assert error.message.startswith("Item size has exceeded")


@on_own_loop
async def test_attribute_list_id_never_changes_meaning_even_after_data_loss():
    old_id = await AttributeLists(MemoryListStore(), LISTS_MAX).id_of(("price",))
    lists = AttributeLists(MemoryListStore(), LISTS_MAX)
    await lists.id_of(("stock",))
    for unknown in (old_id, 0, -1, 2**70):
        with refused("ValidationException"):
            await lists.names_of(unknown)
    assert await lists.id_of(("price",)) == old_id


@on_own_loop
async def test_attribute_list_gets_a_different_id_on_a_hash_collision():
    store = MemoryListStore()
    taken = candidate_id(("a",), 0)
    store.lists[taken] = ("other",)
    lists = AttributeLists(store, LISTS_MAX)
    assert await lists.id_of(("a",)) == await AttributeLists(store, LISTS_MAX).id_of(("a",)) != taken
    assert await lists.names_of(taken) == ("other",)


@on_own_loop
async def test_registering_attribute_names_fails_if_they_cannot_be_stored():
    class FailingStore(MemoryListStore):
        async def add(self, _list_id, _names):
            raise service_unavailable()

    lists = AttributeLists(FailingStore(), LISTS_MAX)
    for _ in range(2):
        with refused("ServiceUnavailable"):
            await lists.ids_of([("a",), ("b",)])


@on_own_loop
async def test_attribute_list_lookup_is_not_affected_by_replica_lag():
    class LaggingStore(MemoryListStore):
        async def get(self, list_id, *, is_strong):
            return self.lists.get(list_id) if is_strong else None

    store = LaggingStore()
    list_id = await AttributeLists(store, lists_max=1).id_of(("a",))
    assert await AttributeLists(store, lists_max=1).names_of(list_id) == ("a",)
    for lists_max in (1, LISTS_MAX):
        assert await AttributeLists(store, lists_max).id_of(("a",)) == list_id


@on_own_loop
async def test_attribute_list_quota_is_shared_by_all_dax_nodes():
    store = MemoryListStore()
    first, second = AttributeLists(store, lists_max=5), AttributeLists(store, lists_max=5)
    with capture_logs() as events:
        for name in "abcde":
            await first.id_of((name,))
    assert [(event["event"], event["count"]) for event in events] == [("attribute_lists_near_limit", 4)]
    with refused("LimitExceededException", "dax.attribute_lists_max (5)"):
        await second.id_of(("f",))
    assert await second.id_of(("a",)) == await first.id_of(("a",))
    assert first.count == second.count == 5


@on_own_loop
async def test_least_recently_used_attribute_list_is_evicted_from_memory():
    store = MemoryListStore()
    lists = AttributeLists(store, LISTS_MAX, remembered_bytes_max=800)
    ids = {name: await lists.id_of((name,)) for name in "abac"}
    store.lists.clear()
    assert [await lists.names_of(ids[name]) for name in "ac"] == [("a",), ("c",)]
    with refused():
        await lists.names_of(ids["b"])
