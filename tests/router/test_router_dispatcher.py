"""The dispatcher's tick interval, and the cluster time that it reports to clients."""

import asyncio
import random
from pathlib import Path
from typing import Any

import pytest

from router import limits
from router.routing.dispatcher import Dispatcher
from router.routing.pending import Failure, Pending
from runtime.clock import SystemClock
from runtime.tasks import TaskOwner
from server.core import build_core
from services.archive.locations import stores_of
from topology.settings.loader import load_settings
from wire import data_pb2

pytestmark = pytest.mark.unit

CONFIG = Path(__file__).parents[2] / "cluster.yaml"


class _Ignored(Pending):
    def complete(self, result: data_pb2.Result) -> None:
        pass

    def give_up(self, failure: Failure) -> None:
        pass


def new_dispatcher(tasks: TaskOwner) -> Dispatcher:
    settings = load_settings(CONFIG.read_text(), str(CONFIG))
    router_id, stores = settings.routers[0].id, stores_of(settings, Path())
    core = build_core(settings, router_id, "cluster", tasks, clock=SystemClock(), rng=random.Random(1), stores=stores)
    return core.dispatcher


def test_timer_fires_less_often_while_the_router_is_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> list[float]:
        loop = asyncio.get_running_loop()
        waits: list[float] = []
        call_later = loop.call_later

        def recorded(delay_s: float, *call: Any) -> asyncio.TimerHandle:
            waits.append(delay_s)
            return call_later(delay_s, *call)

        monkeypatch.setattr(loop, "call_later", recorded)
        tasks = TaskOwner()
        dispatcher = new_dispatcher(tasks)
        dispatcher._tick()
        dispatcher.submit(_Ignored(data_pb2.GET_STRONG, partition=1))
        dispatcher._tick()
        # On a busy machine, a timer can fire during the await below, and set another.
        seen = list(waits)
        dispatcher.close()
        await tasks.close()
        return seen

    assert asyncio.run(scenario()) == [wait / 1000 for wait in (limits.IDLE_TICK_MS, limits.TICK_MS, limits.TICK_MS)]


def test_cluster_time_is_the_latest_timestamp_reported_by_a_connected_node() -> None:
    """With the oldest time, the request id of every write would seem old enough to have been evicted."""

    async def scenario() -> list[int]:
        tasks = TaskOwner()
        dispatcher = new_dispatcher(tasks)
        times = [dispatcher.cluster_time]
        dispatcher.link_up("n1", hybrid_time=10)
        dispatcher.link_up("n2", hybrid_time=11)
        dispatcher.frame_received("n1", data_pb2.NodeFrame(hybrid_time=500))
        times.append(dispatcher.cluster_time)
        dispatcher.link_down("n1")
        times.append(dispatcher.cluster_time)
        dispatcher.close()
        await tasks.close()
        return times

    assert asyncio.run(scenario()) == [0, 500, 11]


@pytest.mark.parametrize("has_hint", [False, True])
def test_frame_with_a_pong_is_a_sign_of_life_only_if_it_has_other_content(has_hint: bool) -> None:
    async def scenario() -> int:
        tasks = TaskOwner()
        dispatcher = new_dispatcher(tasks)
        dispatcher.link_up("n1", hybrid_time=10)
        hints = [data_pb2.PartitionLeader(partition=1, leader="n1", term=1)] if has_hint else []
        dispatcher.frame_received("n1", data_pb2.NodeFrame(hybrid_time=500, pong=data_pb2.Ping(), leaders=hints))
        time = dispatcher.cluster_time
        dispatcher.close()
        await tasks.close()
        return time

    assert asyncio.run(scenario()) == (500 if has_hint else 10)
