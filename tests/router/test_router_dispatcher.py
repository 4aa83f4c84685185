"""The dispatcher's timer: often while operations are under way, seldom while none is; and the time it tells clients."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path
from typing import Any

import pytest

from router import limits
from router.routing.pending import Failure, Pending
from runtime.clock import SystemClock
from runtime.tasks import TaskOwner
from server.core import build_core
from services.archive.locations import stores_of
from topology.settings.cluster import load_settings
from wire import data_pb2

pytestmark = pytest.mark.unit

CONFIG = Path(__file__).parents[2] / "cluster.yaml"


class _Ignored(Pending):
    def complete(self, result: data_pb2.Result) -> None:
        pass

    def give_up(self, failure: Failure) -> None:
        pass


def test_an_idle_router_is_woken_seldom_and_the_next_operation_ends_that(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> list[float]:
        loop = asyncio.get_running_loop()
        waits: list[float] = []
        call_later = loop.call_later

        def recorded(delay_s: float, *call: Any) -> asyncio.TimerHandle:
            waits.append(delay_s)
            return call_later(delay_s, *call)

        monkeypatch.setattr(loop, "call_later", recorded)
        settings = load_settings(CONFIG.read_text(), str(CONFIG))
        tasks = TaskOwner()
        dispatcher = build_core(
            settings,
            settings.routers[0].id,
            "cluster",
            tasks,
            clock=SystemClock(),
            rng=random.Random(1),
            stores=stores_of(settings, Path()),
        ).dispatcher
        dispatcher._tick()
        dispatcher.submit(_Ignored(data_pb2.GET_STRONG, partition=1))
        dispatcher._tick()
        # On a busy machine, a timer can fire during the await below, and set another.
        seen = list(waits)
        dispatcher.close()
        await tasks.close()
        return seen

    assert asyncio.run(scenario()) == [wait / 1000 for wait in (limits.IDLE_TICK_MS, limits.TICK_MS, limits.TICK_MS)]


def test_clients_are_told_the_newest_time_though_some_nodes_say_nothing_for_hours() -> None:
    """Dated by the oldest, every write would look as if it might be forgotten."""

    async def scenario() -> list[int]:
        settings = load_settings(CONFIG.read_text(), str(CONFIG))
        tasks = TaskOwner()
        dispatcher = build_core(
            settings,
            settings.routers[0].id,
            "cluster",
            tasks,
            clock=SystemClock(),
            rng=random.Random(1),
            stores=stores_of(settings, Path()),
        ).dispatcher
        told = [dispatcher.cluster_time]
        dispatcher.link_up("n1", 10)
        dispatcher.link_up("n2", 11)
        dispatcher.frame_received("n1", data_pb2.NodeFrame(hybrid_time=500))
        told.append(dispatcher.cluster_time)
        dispatcher.link_down("n1")
        told.append(dispatcher.cluster_time)
        dispatcher.close()
        await tasks.close()
        return told

    assert asyncio.run(scenario()) == [0, 500, 11]
