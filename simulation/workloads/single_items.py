"""Runs the bank, counters and lists of testbed.workloads, each on a table of its own, and checks their histories."""

import random

from simulation.workloads.base import Workload, WorkloadContext, simple_key
from testbed.histories.records import Action, by_key, elements_of
from testbed.histories.totals import check_bounds
from testbed.workloads import bank, counters, lists
from testbed.workloads.port import Table


class _OneTable(Workload):
    table: Table
    shared: bank.Bank | counters.Counters | lists.Lists

    async def setup(self) -> None:
        await self.make_table(self.table.name, ("k",))

    async def request(self, worker: int, rng: random.Random) -> None:
        await self.shared.request(worker, rng)

    async def finish(self) -> None:
        await self.shared.finish()


class Bank(_OneTable):
    name = "bank"
    table = Table("banks", simple_key)
    shared: bank.Bank

    def __init__(self, context: WorkloadContext, pause_s: float) -> None:
        super().__init__(context, pause_s)
        self.shared = bank.Bank(self, self.table, ("b0", "b1", "b2"))

    async def setup(self) -> None:
        await super().setup()
        await self.shared.setup()

    def check(self) -> None:
        """Do nothing: every read was checked when it returned."""


class Counters(_OneTable):
    name = "counters"
    table = Table(name, simple_key)

    def __init__(self, context: WorkloadContext, pause_s: float) -> None:
        super().__init__(context, pause_s)
        self.shared = counters.Counters(self, self.table, ("a0", "a1", "a2"), ("c0", "c1", "c2"))

    def check(self) -> None:
        """Check that each counter is linearizable, and that no eventual read exceeds the increments sent so far."""
        self.check_linearizable(self.calls)
        for calls in by_key(self.calls + self.eventual).values():
            if problems := check_bounds(calls):
                raise self.violation(problems[0])


class Lists(_OneTable):
    name = "lists"
    table = Table(name, simple_key)

    def __init__(self, context: WorkloadContext, pause_s: float) -> None:
        super().__init__(context, pause_s)
        self.shared = lists.Lists(self, self.table, ("l0", "l1", "l2"))

    def check(self) -> None:
        """Check that each list is linearizable, and that every read shows a prefix that had been sent by then."""
        self.check_linearizable(self.calls)
        # The last read of each list is the one that `finish` made.
        final = {call.key: elements_of(call.observed) for call in self.calls if call.action is Action.READ}
        sent_at = {call.value: call.invoked_at for call in self.calls}
        for call in self.calls + self.eventual:
            elements = elements_of(call.observed)
            if elements != final[call.key][: len(elements)]:
                raise self.violation(f"{call} is not a prefix of {final[call.key]}")
            if any(sent_at[element] > call.returned_at for element in elements):
                raise self.violation(f"{call} shows an element that was appended later")
