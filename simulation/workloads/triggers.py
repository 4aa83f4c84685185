"""Triggers and time to live: a table whose items expire, and a function that receives every record of its stream.

The clients and checks come from testbed.histories.features, and run on a single-region table.
"""

import asyncio
import random
from collections.abc import Mapping

from dynamo.streams.names import PLACES
from runtime.json_type import Json
from simulation.base.knobs import ROUTERS
from simulation.base.table import key_item
from simulation.workloads.base import Workload, WorkloadContext
from simulation.workloads.function import RecordingFunction
from simulation.workloads.streams import reply_of
from testbed.histories.features import AllFeatures
from testbed.histories.features.base import FeatureFinding
from testbed.histories.features.expiry import Expiry
from testbed.histories.features.function import Function
from testbed.histories.features.stream import Stream
from testbed.histories.features.table import SharedTable
from testbed.histories.stream_writer import Reply, SendRequest

_FEATURE_TIMEOUT_S = 90.0
_PROBLEMS_SHOWN = 3


def shared_table(
    context: WorkloadContext, name: str, regions: Mapping[str, SendRequest], function: RecordingFunction
) -> SharedTable:
    """Return a table for testbed.histories.features. `context` belongs to the first region."""
    return SharedTable(
        name=name,
        regions=regions,
        key_of=key_item,
        function=function,
        logged_ms=lambda sequence: sequence // PLACES >> 16,
        now_s=lambda: context.world.now,
        wall_s=lambda: context.clients.routers[ROUTERS[0]].clock.wall_ms() / 1000,
        sleep=asyncio.sleep,
        gather=asyncio.gather,
        rng=random.Random(f"{context.world.seed}/features"),
        patience_s=_FEATURE_TIMEOUT_S,
    )


def problems_of(findings: list[FeatureFinding]) -> str:
    """Return one line for each feature whose check failed or had nothing to examine."""
    failed = [f"{one.name}: {'; '.join(one.problems[:_PROBLEMS_SHOWN])}" for one in findings if one.problems]
    failed += [f"{one.name}: there was no {one.unit} to check" for one in findings if not one.checked]
    return "\n".join(failed)


def counts_of(findings: list[FeatureFinding]) -> dict[str, int]:
    """Return how much each check examined, for the summary of a run."""
    return {f"{one.unit.replace(' ', '_')}s_checked": one.checked for one in findings}


class Triggers(Workload):
    name = "triggers"

    def __init__(self, context: WorkloadContext, pause_s: float) -> None:
        super().__init__(context, pause_s)
        self.function = RecordingFunction(context)
        self.findings: list[FeatureFinding] = []
        table = shared_table(context, self.name, {"the region": self._send}, self.function)
        self._features = AllFeatures(table, (Stream, Function, Expiry))

    async def _send(self, action: str, request: Json) -> Reply:
        return reply_of(await self.send(self.rng.randrange(len(ROUTERS)), action, request))

    async def setup(self) -> None:
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
        await self.make_table(self.name, ("g", "k"), StreamSpecification=stream)
        await self._features.enable()

    async def step(self, worker: int, rng: random.Random) -> None:
        """Run this worker's feature client. Each client has one worker, so a consumer never polls concurrently."""
        del rng
        for step in self._features.steps()[worker : worker + 1]:
            await step()

    async def finish(self) -> None:
        self.findings = await self._features.check()

    def check(self) -> None:
        if problems := problems_of(self.findings):
            raise self.violation(problems)
