"""Runs testbed.workloads.registers, and checks its eventual reads against the commits in the nodes' logs.

The table has a sort key, and registers with the same partition key form one item collection.
"""

import math
import random

from runtime.json_type import Json
from simulation.base.table import key_item
from simulation.workloads.base import Workload, WorkloadContext
from testbed.workloads import registers
from testbed.workloads.port import Table

# Chosen so that their hashes fall into both partitions.
COLLECTIONS = ("g0", "g1", "g2")
REGISTERS_PER_COLLECTION = 3
KEYS = tuple(f"{group}r{number}" for group in COLLECTIONS for number in range(REGISTERS_PER_COLLECTION))
# Makes consecutive values differ in size.
_PADDING_STEP = 977


class Registers(Workload):
    name = "registers"
    table = "registers"
    bursts: tuple[int, ...] = (1, 2, 4, 8)
    # The prefix of this workload's values. `checks` identifies commits by value, so prefixes must be unique in a run.
    letter = "v"

    def __init__(self, context: WorkloadContext, pause_s: float) -> None:
        super().__init__(context, pause_s)
        self.registers = registers.Registers(
            self, Table(self.table, key_item), KEYS, letter=self.letter, attributes_for=self.attributes_for
        )

    def attributes_for(self, value: str) -> Json:
        """Return the other attributes of the item that holds `value`: padding, whose length depends on the value."""
        padding = int(value[1:]) * _PADDING_STEP % (self.context.knobs.padding_bytes + 1)
        return {"padding": {"S": "x" * padding}} if padding else {}

    async def setup(self) -> None:
        await self.make_table(self.table, ("g", "k"))

    async def request(self, worker: int, rng: random.Random) -> None:
        await self.registers.request(worker, rng)

    async def finish(self) -> None:
        await self.registers.finish()

    def check(self) -> None:
        """Check that each key is linearizable, and that eventual reads return only committed values."""
        self.check_linearizable(self.calls)
        written: dict[str, dict[str | None, float]] = {}
        for call in self.calls:
            if call.value is not None and not call.failed:
                written.setdefault(call.key, {})[call.value] = call.invoked_at
        for read in self.eventual:
            since = written.get(read.key, {}).get(read.observed)
            if read.observed is not None and (since is None or since > read.returned_at):
                raise self.violation(f"an eventual read shows a value that had not been written: {read}")
            if read.observed is not None:
                # The history alone would miss this, because an uncommitted write just has an unknown outcome.
                committed_at = self.context.checks.committed_at.get(read.observed.encode(), math.inf)
                if committed_at > read.returned_at:
                    raise self.violation(f"an eventual read shows a value that was not committed by then: {read}")
