"""Runs testbed.workloads.transfers on accounts in several partitions and tables."""

import random

from runtime.json_type import Json
from simulation.workloads.base import Workload, WorkloadContext, simple_key
from testbed.workloads import transfers

TABLES = ("current", "savings")
# The keys in each table, chosen so that their hashes fall into all partitions.
OWNERS = ("s0", "s1", "s2")
ACCOUNTS = tuple(f"{table}/{owner}" for table in TABLES for owner in OWNERS)


class Transfers(Workload):
    name = "transfers"
    harmless_reasons: tuple[str, ...] = transfers.HARMLESS_REASONS

    def __init__(self, context: WorkloadContext, pause_s: float) -> None:
        super().__init__(context, pause_s)
        self._number = 0
        self.bank = transfers.Transfers(
            self,
            self.name,
            {account: self.address_of(account) for account in ACCOUNTS},
            opening_balance=20,
            new_token=lambda: self._new_name("transfer"),
            token_share=0.6 if self.tokens_stay_valid else 0,
            harmless_reasons=self.harmless_reasons,
        )

    def _new_name(self, kind: str) -> str:
        self._number += 1
        return f"{kind}-{self._number}"

    def address_of(self, account: str) -> Json:
        table, owner = account.split("/")
        return {"TableName": table, "Key": simple_key(owner)}

    async def make_tables(self) -> None:
        for table in TABLES:
            await self.make_table(table, ("k",))

    async def setup(self) -> None:
        await self.make_tables()
        await self.bank.setup()

    async def request(self, worker: int, rng: random.Random) -> None:
        await self.bank.request(worker, rng)

    async def finish(self) -> None:
        await self.bank.finish()

    def check(self) -> None:
        """Do nothing: every read was checked when it returned."""
