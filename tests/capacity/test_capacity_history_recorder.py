"""When the recorder saves, retries and goes idle, in virtual time and with a fake of the hidden table."""

import asyncio
import random
from types import SimpleNamespace

import pytest
from jumping_clock import run_jumping

from dynamo.errors import DynamoError, service_unavailable
from router.capacity.meter import Meter
from router.routing.catalog_copy import CatalogCopy
from runtime.tasks import TaskOwner
from services.capacity.history import read_keys, read_minutes, save_now
from services.capacity.recorder import LAST_SAVE_S_MAX, Recorder
from services.capacity.tallies import account_table
from topology.catalog.founding import bootstrap_catalog
from topology.catalog.tables import CAPACITY_TABLE, SYSTEM_REGION
from topology.settings.loader import load_settings
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

START_MS = 1_800_000_000_000
KEY = pb.KeyAttribute(name="pk", type=pb.KEY_S)


class Process:
    """The parts of a `Cluster` that the recorder uses."""

    def __init__(self):
        self.settings = load_settings("", "cluster.yaml")
        self.catalog = bootstrap_catalog(self.settings, "c")
        self.catalog.next_table_id = 3
        add, active = self.catalog.tables.add, {"state": pb.TABLE_ACTIVE, "partition_key": KEY}
        self.table = add(table_id=1, region="eu", name="t", **active)
        self.hidden = add(table_id=2, region=SYSTEM_REGION, name=CAPACITY_TABLE, **active)
        self.copy = CatalogCopy()
        self.publish()
        now_s = asyncio.get_running_loop().time
        self.clock = SimpleNamespace(monotonic=now_s, wall_ms=lambda: START_MS + int(now_s() * 1000))
        self.steady_clock, self.client, self.services = self.clock, self, SimpleNamespace(new_uuid=lambda: "me")
        self.items, self.puts = {}, 0
        self.refuses = self.hangs = False
        self.meter = Meter(self.copy, self.settings.capacity, random.random)
        self.reaches_majority = lambda: True
        self.recorder = Recorder(self, TaskOwner())
        self.recorder.start()
        self.part = {Recorder: self.recorder}.get

    def publish(self):
        self.catalog.version += 1
        for table in self.catalog.tables:
            table.revision += 1
        self.copy.replace(pb.Catalog.FromString(self.catalog.SerializeToString()))

    async def offload(self, work, *arguments):
        return work(*arguments)

    async def call(self, operation, **request):
        if operation != "PutItem":
            values = request.get("ExpressionAttributeValues", {})
            first, last = (values.get(name, {"S": ""})["S"] for name in (":first", ":last"))
            return {"Items": [item for name, item in self.items.items() if first <= name <= last]}
        self.puts += 1
        if self.hangs:
            await asyncio.Event().wait()
        if self.refuses:
            raise service_unavailable()
        self.items[request["Item"]["name"]["S"]] = request["Item"]
        return {}

    def write(self, units=1.0):
        key = self.copy.tables.by_id[1].key_schema.item_key_of_item({"pk": {"S": "secret"}})
        self.meter.usage(table_id=1, resource_id=1, is_write=True).add(1, key, b"", units)

    def stored(self):
        return sorted(name.partition("/")[0] for name in self.items)

    async def units(self):
        minutes = await read_minutes(self, self.copy.tables.by_id[1], None, 0, 2 * START_MS)
        return [minute.writes.units for minute in minutes]


def run_until_idle(scenario):
    """An hour after the scenario, no timer may be left."""

    async def main():
        await scenario()
        await asyncio.sleep(3600)
        loop = asyncio.get_running_loop()
        assert not [timer for timer in loop._scheduled if not timer.cancelled()]

    run_jumping(main())


def test_saving_usage_history_neither_loses_nor_duplicates_consumed_capacity():
    async def scenario():
        process = Process()
        for pause_s, units in ((0.2, 1.0), (0.7, 2.0), (0.2, 4.0)):
            await asyncio.sleep(pause_s)
            process.write(units)
        assert (await process.units(), process.stored()) == ([{0: 3.0, 1: 4.0}], [])
        await asyncio.sleep(5)
        assert (await process.units(), process.stored()) == ([{0: 3.0, 1: 4.0}], ["keys", "numbers"])
        process.write()
        assert await process.units() == [{0: 3.0, 1: 4.0, 6: 1.0}]
        await asyncio.sleep(60)
        process.write()
        await asyncio.sleep(600)
        assert (await process.units(), process.puts) == ([{0: 3.0, 1: 4.0, 6: 1.0}, {6: 1.0}], 6)

    run_until_idle(scenario)


def test_latency_and_error_metrics_are_saved_even_if_no_capacity_was_consumed():
    async def scenario():
        process = Process()

        async def requests(table):
            return [minute.requests for minute in await read_minutes(process, table, None, 0, 2 * START_MS)]

        for latency_ms in (4.0, 2.0, 9.0):
            process.meter.sample(1, "SuccessfulRequestLatency", "Scan", latency_ms)
        process.meter.sample(-1, "UserErrors", "eu", 1.0)
        await asyncio.sleep(6)
        assert process.stored() == ["numbers", "numbers"]
        process.items.clear()
        assert await requests(process.copy.tables.by_id[1]) == [{("SuccessfulRequestLatency", "Scan"): (3, 15, 2, 9)}]
        assert await requests(account_table(process.catalog)) == [{("UserErrors", "eu"): (1, 1, 1, 1)}]
        process.catalog.resets += 1
        assert await requests(account_table(process.catalog)) == []

    run_until_idle(scenario)


def test_failed_saves_are_retried_with_backoff_and_lose_nothing():
    async def scenario():
        process = Process()
        process.refuses = True
        process.write()
        await asyncio.sleep(600)
        assert process.puts < 15
        process.refuses = False
        await asyncio.sleep(61)
        assert process.stored() == ["keys", "numbers"]

    run_until_idle(scenario)


def test_stopping_saves_pending_counts_but_times_out_if_the_cluster_hangs():
    async def scenario():
        served, hung = Process(), Process()
        hung.hangs = True
        for process in (served, hung):
            process.write()
            await process.recorder.stop()
        assert (served.stored(), hung.stored()) == (["keys", "numbers"], [])
        assert asyncio.get_running_loop().time() == pytest.approx(LAST_SAVE_S_MAX)

    run_until_idle(scenario)


@pytest.mark.parametrize("fault", ["refuses", "hangs"])
def test_save_now_reports_whether_the_save_succeeded(fault):
    async def scenario():
        process = Process()
        process.write()
        setattr(process, fault, True)
        assert await save_now(process) is False
        setattr(process, fault, False)
        assert await save_now(process) is True

    run_until_idle(scenario)


def test_capacity_usage_of_a_deleted_table_is_not_saved():
    async def scenario():
        process = Process()
        process.write()
        process.table.state = pb.TABLE_DELETING
        process.publish()
        await asyncio.sleep(20)
        assert process.puts == 0

    run_until_idle(scenario)


def test_hot_keys_of_encrypted_tables_are_saved_only_to_an_encrypted_history_table():
    async def scenario():
        process = Process()
        process.table.encryption, process.hidden.encryption = pb.ENCRYPTED, pb.ENCRYPTION_STARTING
        process.publish()
        process.write()
        await asyncio.sleep(20)
        assert process.stored() == ["numbers"]
        process.hidden.encryption = pb.ENCRYPTION_REINDEXING
        process.publish()
        await asyncio.sleep(20)
        assert process.stored() == ["keys", "numbers"]

    run_until_idle(scenario)


def test_capacity_history_is_readable_while_the_kms_key_is_disabled():
    async def scenario():
        process = Process()
        process.write()
        process.table.key_problem.code = "DisabledException"
        process.publish()
        assert await process.units() == [{0: 1.0}]
        with pytest.raises(DynamoError, match="Disabled"):
            await read_keys(process, process.copy.tables.by_id[1], None, 0, 2 * START_MS)

    run_until_idle(scenario)
