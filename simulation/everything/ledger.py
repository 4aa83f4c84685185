"""Runs the `backups` workload (account transfers, backups and restores) on the table that has every feature."""

from runtime.json_type import Json
from simulation.regions.region import TABLE
from simulation.workloads.backups import Backups
from simulation.workloads.transfers import Transfers


class Ledger(Backups):
    """Transactions between accounts, backups and point-in-time restores, all in the home region."""

    table = TABLE

    async def make_tables(self) -> None:
        """Create the table without indexes. The features add their own."""
        await self.make_table(TABLE, ("g", "k"))

    async def finish(self) -> None:
        """Check the accounts. Unlike the `backups` workload, do not delete the table."""
        await Transfers.finish(self)

    async def items_of(self, table: str) -> list[Json]:
        """Return all items of a restored table, which must fit in one page."""
        page = (await self.send_until("Scan", {"TableName": table, "ConsistentRead": True}, lambda one: one.is_ok)).body
        assert "LastEvaluatedKey" not in page
        return list(page["Items"])
