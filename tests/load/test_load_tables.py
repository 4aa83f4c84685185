"""A run that ends before it began leaves no table behind, and never removes one that it has not made."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

import pytest

from testbed.load import runner
from testbed.load.drivers.base import CallFailed
from testbed.load.planning import workload_of
from testbed.load.runner import LoadPlan, Run, RunFailed

pytestmark = pytest.mark.unit


class SlowTables:
    """A driver to a database whose tables stay CREATING until somebody has tried to delete them."""

    def __init__(self, *, is_there: bool = False, answers: bool = True) -> None:
        self.status = "CREATING" if is_there else ""
        self.asked: asyncio.Event = asyncio.Event()
        self._answers = answers

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        if action == "CreateTable":
            self.asked.set()
            # Whoever is interrupted is so here, before the answer.
            await asyncio.sleep(0.05)
            self.status = "CREATING"
            if not self._answers:
                raise CallFailed("no answer: timed out", is_unknown=True)
            return {}
        if not self.status:
            raise CallFailed("ResourceNotFoundException", is_unknown=False)
        if action == "DescribeTable":
            self.asked.set()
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


@pytest.mark.parametrize("how", ["interrupted", "timed out", "interrupted, no answer"])
@pytest.mark.parametrize("is_there", [False, True])
def test_a_table_that_is_still_being_made_is_removed_when_it_is_ours(
    monkeypatch: pytest.MonkeyPatch, how: str, is_there: bool
) -> None:
    async def run() -> str:
        driver = SlowTables(is_there=is_there, answers="no answer" not in how)

        async def make_driver(*_: Any, **__: Any) -> SlowTables:
            return driver

        monkeypatch.setattr(runner, "make_driver", make_driver)
        task = asyncio.create_task(Run(plan(), print).run())
        if how == "timed out":
            monkeypatch.setattr("testbed.load.tables.ACTIVE_TIMEOUT_S", 0.0)
            with pytest.raises(RunFailed, match="still CREATING"):
                await task
        else:
            await driver.asked.wait()
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
        return driver.status

    assert asyncio.run(run()) == ("CREATING" if is_there else "")
