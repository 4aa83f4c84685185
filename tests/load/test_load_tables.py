"""A run that stops during setup deletes its table, but never deletes or overwrites what it did not create."""

import asyncio
from collections.abc import Mapping
from typing import Any
from unittest.mock import AsyncMock

import pytest

from load import runner
from load.drivers.base import CallFailed
from load.generator import Generator, Table, is_load_item
from load.planning import workload_of
from load.runner import LoadPlan, Run, RunFailed
from load.values import Values
from load.workload import names

pytestmark = pytest.mark.unit


class SlowTables:
    """A fake driver whose table stays CREATING until the first attempt to delete it."""

    def __init__(self, *, table_exists: bool = False, responds: bool = True) -> None:
        self.status = "CREATING" if table_exists else ""
        self.called: asyncio.Event = asyncio.Event()
        self._responds = responds

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        if action == "CreateTable":
            self.called.set()
            # The interruption arrives here, before the response.
            await asyncio.sleep(0.05)
            self.status = "CREATING"
            if not self._responds:
                raise CallFailed("no response: timed out", is_unknown=True)
            return {}
        if not self.status:
            raise CallFailed("ResourceNotFoundException", is_unknown=False)
        if action == "DescribeTable":
            self.called.set()
            return {"Table": {"TableStatus": self.status}}
        assert action == "DeleteTable"
        if self.status == "CREATING":
            self.status = "ACTIVE"
            raise CallFailed("ResourceInUseException", is_unknown=False)
        self.status = ""
        return {}

    async def close(self) -> None:
        pass


def plan() -> LoadPlan:
    return LoadPlan(
        workload=workload_of("mixed"),
        table="load-test",
        keep_table=False,
        via="http",
        endpoints=(),
        region="us-east-1",
        sign=False,
        seed=1,
        workers=1,
        clients=1,
        rate=None,
        warmup_s=0.0,
        seconds=1.0,
        verify=False,
        command="",
    )


@pytest.mark.parametrize("ending", ["interrupted", "timed out", "interrupted, no response"])
@pytest.mark.parametrize("table_exists", [False, True])
def test_aborted_setup_deletes_the_table_it_was_creating_but_not_a_preexisting_one(
    monkeypatch: pytest.MonkeyPatch, ending: str, table_exists: bool
) -> None:
    async def run() -> str:
        driver = SlowTables(table_exists=table_exists, responds="no response" not in ending)

        async def make_driver(*_: Any, **__: Any) -> SlowTables:
            return driver

        monkeypatch.setattr(runner, "make_driver", make_driver)
        task = asyncio.create_task(Run(plan(), print).run())
        if ending == "timed out":
            monkeypatch.setattr("load.tables.ACTIVE_TIMEOUT_S", 0.0)
            with pytest.raises(RunFailed, match="still CREATING"):
                await task
        else:
            await driver.called.wait()
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
        return driver.status

    assert asyncio.run(run()) == ("CREATING" if table_exists else "")


def item_of(name):
    workload = workload_of(name)
    generator = Generator(workload, Table("T", workload), Values(workload.fields.bytes, 1), 1, worker=0, workers=1)
    return next(generator.load(iter([7]), once=True)).body["Item"]


@pytest.mark.parametrize("name", names())
def test_item_counts_as_a_load_tests_only_while_nothing_else_has_changed_it(name):
    item = item_of(name)
    assert is_load_item(item)
    for change in ({"email": {"S": "a@example.com"}}, {"field0": {"S": "mine"}}, {"field0": {"N": "1"}}):
        assert not is_load_item(item | change)
    assert not is_load_item({"pk": item["pk"], "rev": {"N": "3"}, "balance": {"N": "20"}})


def test_table_with_another_item_on_any_page_is_refused_before_any_write(monkeypatch):
    table = Table("load-test", workload_of("mixed"))
    description = {"Table": table.create_request() | {"TableStatus": "ACTIVE"}}
    pages = [
        {"Items": [item_of("mixed")], "LastEvaluatedKey": table.key(7)},
        CallFailed("no response: timed out", is_unknown=True),
        {"Items": [table.key(1) | {"email": {"S": "a@example.com"}}]},
    ]

    class UsersTable(SlowTables):
        async def call(self, client, action, request):
            response = description if action == "DescribeTable" else pages.pop(0)
            assert action in ("DescribeTable", "Scan")
            if isinstance(response, CallFailed):
                raise response
            return response

    monkeypatch.setattr(runner, "make_driver", AsyncMock(return_value=UsersTable()))
    with pytest.raises(RunFailed, match=r"no load test wrote, such as 'user1'.*omit --table"):
        asyncio.run(Run(plan(), print).run())
