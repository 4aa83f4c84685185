"""The capacity history in a real cluster: durability, pruning, encryption, and no writes while idle."""

import asyncio
import json
import secrets
from functools import partial

import pytest
from in_process_cli import run_on
from inside_cluster import worker_view
from plaintext_search import search
from table_builder import GlobalIndex, create_table

from local.clients.status_probe import NodeProbe
from local.reset.changes import position_of
from services.capacity.history import read_keys, read_minutes
from services.capacity.minutes import HOUR_MS
from services.capacity.rankings import merged_keys
from services.capacity.records import name_at
from services.capacity.table import TABLE, find_table
from services.reset import ResetRequest, reset
from testbed.harness.waiting import wait_until
from topology.catalog.capacity import account_id

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("router/capacity", "services/auto_scaling", "services/capacity", "services/cloudwatch"),
]

REGION = "us-east-1"
SETTINGS = {"partitions": {"count": 2}, "capacity": {"save_interval_ms": 100}}
until = partial(wait_until, timeout_s=60)


def create(db, name, **members):
    create_table(db, name, "pk", GlobalIndex("groups", "group", "KEYS_ONLY"), **members)


def write(db, name, keys):
    for key in keys:
        db.put_item(TableName=name, Item={"pk": {"S": key}, "group": {"S": "g"}})


def run_inside(cluster, work):
    """The result of `work` in a process that has counted nothing itself."""

    async def main():
        async with worker_view(cluster) as internals:
            await internals.confirm()
            return await work(internals)

    return asyncio.run(main())


def saved(cluster, name, ranking="writes", region=REGION):
    """The number of stored events, and the stored weight of each key."""

    async def read(internals):
        scope = internals, internals.copy.tables.find(region, name), None, 0, internals.clock.wall_ms() + HOUR_MS
        keys = merged_keys(await read_keys(*scope)).keys.get(ranking, [])
        events = sum(minute.writes.events + minute.reads.events for minute in await read_minutes(*scope))
        return events, {key.attributes["pk"]["S"]: key.weight for key in keys}

    return run_inside(cluster, read)


def stored_items(cluster):
    async def scan(internals):
        if find_table(internals) is None:
            return set()
        page = await internals.client.call("Scan", TableName=TABLE, ConsistentRead=True)
        return {(int(item["id"]["N"]), item["name"]["S"]) for item in page["Items"]}

    return run_inside(cluster, scan)


def stored_ids(cluster):
    return {resource_id for resource_id, _ in stored_items(cluster) if resource_id > 0}


def insert_items(cluster, items):
    async def put(internals):
        for resource_id, name in items:
            await internals.client.call(
                "PutItem", TableName=TABLE, Item={"id": {"N": str(resource_id)}, "name": {"S": name}}
            )

    run_inside(cluster, put)


def reset_cluster(cluster):
    run_inside(cluster, lambda internals: reset(internals, ResetRequest(keeps_backups=False), lambda: None))


async def current_account(internals):
    return account_id(internals.copy.catalog)


def ids_of(cluster, name):
    async def find(internals):
        table = internals.copy.tables.find(REGION, name)
        return table.table_id, table.indexes[0].index_id

    return run_inside(cluster, find)


@pytest.fixture(scope="module")
def cluster(make_cluster):
    return make_cluster(routers=2, overrides=SETTINGS | {"limits": {"tables_max": 2}})


@pytest.fixture
def db(cluster):
    yield cluster.dynamodb(retries=True)
    reset_cluster(cluster)


def test_usage_history_covers_all_routers_and_is_not_written_while_idle(cluster, db):
    create(db, "orders")
    write(db, "orders", "aab")
    write(cluster.dynamodb(router=1), "orders", "ac")
    until(lambda: saved(cluster, "orders") == (5, {"a": 3, "b": 1, "c": 1}), what="both routers have saved")
    create(db, "capacity")
    assert db.list_tables()["TableNames"] == ["capacity", "orders"]
    assert "worker_started" not in cluster.log_text("r1") + cluster.log_text("r2")

    # Nothing is written any more, however many save intervals pass.
    with NodeProbe(cluster.settings.nodes, cluster.cluster_id, None) as probe:
        positions = []

        def is_idle():
            positions.append(position_of([node.status for node in probe.query() if node.status is not None]))
            return positions[-1] is not None and positions[-10:] == positions[-1:] * 10

        until(is_idle, what="the logs no longer grow")


def test_history_survives_a_killed_router_and_a_restart(cluster, db):
    create(db, "orders")
    write(db, "orders", "aa")
    until(lambda: saved(cluster, "orders") == (2, {"a": 2}), what="the router has saved")
    cluster.kill("r1")
    cluster.start()
    write(db, "orders", "ab")
    until(lambda: saved(cluster, "orders") == (4, {"a": 3, "b": 1}), what="its successor has saved")
    cluster.stop()
    cluster.start()
    assert saved(cluster, "orders") == (4, {"a": 3, "b": 1})


def test_expired_history_and_history_of_deleted_tables_and_indexes_are_pruned(cluster, db):
    create(db, "orders")
    table_id, index_id = ids_of(cluster, "orders")
    write(db, "orders", "a")
    until(lambda: stored_ids(cluster) == {table_id, index_id}, what="the table and the index have a history")

    # A router sweeps after its first save. Id 0 stands for a table that was deleted while no router was running.
    kept = {(table_id, "buckets-writes"), (table_id + 1000, "buckets-writes")}
    # The metrics without a table have another id after each reset. The last one is ahead of this catalog.
    account = run_inside(cluster, current_account)
    kept |= {(account, "buckets-writes"), (account - 9, "buckets-writes")}
    obsolete = {(0, "buckets-reads"), *((table_id, f"{name_at('keys', minute * 60_000)}/old") for minute in range(30))}
    obsolete.add((account + 1, "buckets-writes"))
    insert_items(cluster, kept | obsolete)
    cluster.terminate("r1")
    cluster.start()
    write(db, "orders", "a")
    until(lambda: not stored_items(cluster) & obsolete, what="the sweep has ended")
    assert kept <= stored_items(cluster)
    until(lambda: saved(cluster, "orders") == (2, {"a": 2}), what="the recent history is complete")

    db.update_table(TableName="orders", GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "groups"}}])
    until(lambda: index_id not in stored_ids(cluster), what="the index's items are gone")
    reset_cluster(cluster)
    until(lambda: stored_ids(cluster) == {table_id + 1000}, what="the table's items are gone")


def test_hot_keys_of_an_encrypted_table_are_never_left_on_disk_in_plaintext(make_cluster):
    # The limit does not apply to the two internal tables.
    cluster = make_cluster(overrides=SETTINGS | {"limits": {"tables_max": 1}})
    db, encrypted = cluster.dynamodb(retries=True), {"SSESpecification": {"Enabled": True, "SSEType": "KMS"}}
    other = cluster.dynamodb(retries=True, region="us-west-1")
    before, after, created = (secrets.token_hex(12) for _ in range(3))
    labels = {before.encode(): "before", after.encode(): "after", created.encode(): "created"}

    def read(client, name, key):
        """The item does not exist, so only the history can contain its key."""
        client.get_item(TableName=name, Key={"pk": {"S": key}})
        until(lambda: key in saved(cluster, name, "reads", client.meta.region_name)[1], what="the key is saved")

    create(db, "converted")
    read(db, "converted", before)
    assert search(cluster.data, labels).keys() == {"before"}

    db.update_table(TableName="converted", **encrypted)
    read(db, "converted", after)
    create(other, "created", **encrypted)
    read(other, "created", created)
    until(
        lambda: db.describe_table(TableName="converted")["Table"]["SSEDescription"]["Status"] == "ENABLED", what="done"
    )
    assert not search(cluster.data, labels)
    assert saved(cluster, "converted", "reads")[1].keys() == {before, after}
    report = json.loads(run_on(cluster, "encryption", "status", "--json").out)
    assert [table["state"] for table in report["tables"]] == ["encrypted"] * 2
