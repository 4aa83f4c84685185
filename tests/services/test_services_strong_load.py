"""A strong table under overload, in virtual time."""

import asyncio
from collections import Counter, defaultdict

import pytest
from strong_world import OPERATION_TIMEOUT_S, World

from router.routing.pending import Failure
from wire import data_pb2

pytestmark = pytest.mark.unit

LARGE = 400 * 1024
SECONDS = 8


class Load:
    """Writers that send their next write when the last one has ended."""

    def __init__(self, seconds_per_mib):
        self.world = World()
        self.world.seconds_per_mib = seconds_per_mib
        # The duration of each write, by kind of writer and outcome.
        self.durations = defaultdict(lambda: defaultdict(list))

    async def write(self, kind, member, key, size_bytes):
        clock = self.world.clock
        began_s, write = clock.now_s, self.world.new_write(key, size_bytes=size_bytes)
        outcome = await self.world.write(member, write)
        name = outcome.name if isinstance(outcome, Failure) else data_pb2.ResultStatus.Name(outcome.status)
        self.durations[kind][name].append(clock.now_s - began_s)
        if name != "OK":
            await asyncio.sleep(0.5)
            assert name == "UNKNOWN" or write.request_id not in self.world.item(0, key)[-1000:]

    async def keep_writing(self, kind, member, key, size_bytes):
        until_s = self.world.clock.now_s + SECONDS
        while self.world.clock.now_s < until_s:
            await self.write(kind, member, key, size_bytes)

    def run(self, writers, members, size_bytes, *, stored_bytes=0):
        """Run writers of large items concurrently with one writer of small items."""

        async def scenario():
            keys = [b"%d" % number for number in range(writers)]
            for key in keys if stored_bytes else [b"first"]:
                await self.write("setup", 0, key, stored_bytes)
            await asyncio.gather(
                self.keep_writing("small", members[-1], b"small", 0),
                *[
                    self.keep_writing("large", members[at % len(members)], key, size_bytes)
                    for at, key in enumerate(keys)
                ],
            )

        self.world.run(scenario())

    def counts(self, kind):
        return Counter({name: len(durations) for name, durations in self.durations[kind].items()})


@pytest.mark.parametrize(
    ("writers", "members", "size_bytes", "stored_bytes"),
    [
        pytest.param(10, [0], LARGE, 0, id="ten writers in the proposer's region"),
        pytest.param(10, [1], LARGE, 0, id="ten writers in another region"),
        pytest.param(30, [0, 1, 2], LARGE, 0, id="thirty writers in all regions"),
        pytest.param(100, [1], LARGE // 8, 0, id="many writers of medium items"),
        pytest.param(10, [1], 0, LARGE, id="small updates of large items"),
    ],
)
def test_overload_does_not_starve_small_writes(writers, members, size_bytes, stored_bytes):
    load = Load(seconds_per_mib=0.3)
    load.run(writers, members, size_bytes, stored_bytes=stored_bytes)
    small, large = load.counts("small"), load.counts("large")
    assert small.keys() == {"OK"}
    assert max(load.durations["small"]["OK"]) < OPERATION_TIMEOUT_S
    assert "UNKNOWN" not in large
    # A round of 400 KB takes 0.4 s, so at most 20 fit into the time.
    assert large["OK"] * (size_bytes or stored_bytes) >= 15 * LARGE


def test_most_writes_rejected_under_overload_are_rejected_immediately():
    load = Load(seconds_per_mib=0.3)
    load.run(writers=30, members=[1], size_bytes=LARGE)
    refusals = load.durations["large"]["OVERLOADED"] + load.durations["large"]["NOT_DONE"]
    assert sum(seconds < 0.1 for seconds in refusals) > len(refusals) / 2


def test_all_writes_are_accepted_and_batched_when_the_table_is_not_overloaded():
    world = World()

    async def scenario():
        for _ in range(2):
            writes = [world.write(1, world.new_write(b"%d" % key, size_bytes=LARGE)) for key in range(20)]
            assert {outcome.status for outcome in await asyncio.gather(*writes)} == {data_pb2.OK}

    world.seconds_per_mib = 0.01
    world.run(scenario())
    assert max(router.quorum.chosen.slot for router in world.routers[1]) < 30
