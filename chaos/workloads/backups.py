"""Takes backups and point-in-time restores of the table while bank transfers run (testbed.workloads.transfers).

Every backup must become AVAILABLE, and every restored table ACTIVE. Each restored bank must have the correct total. It
must contain every transfer that was acknowledged before the restore point, and none that was sent after it.
"""

import asyncio
import itertools
import time
from collections import Counter
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import Any

from chaos.clients.port import WorkloadError
from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.workloads.base import verdict
from chaos.workloads.closed_loops import OPENING_BALANCE
from runtime.json_type import Json
from runtime.pages import Pages
from runtime.plurals import counted
from testbed.histories.features.table import Restored
from testbed.histories.records import Outcome
from testbed.workloads.transfers import Transfers, balance_of

POLL_S = 0.25
SETUP_S_MAX = 40.0
# How long to wait for restores after the load has stopped. It must be less than chaos.load.CHECK_TIMEOUT_S.
FINISH_S_MAX = 90.0
IN_FLIGHT_MAX = 16
# Restore times are rounded to milliseconds, so keep them this far from the transfer counts taken before and after.
MARGIN_S = 0.005


class _UnexpectedError(Exception):
    """An error response that no fault can explain."""


class Backups:
    """A client that alternately starts a backup and a point-in-time restore, without waiting for earlier ones."""

    def __init__(self, session: Session, banks: Sequence[Transfers], *, every_ms: float) -> None:
        self._session = session
        self.banks = banks
        # Called with the items of each point-in-time restore.
        self.on_restored: Callable[[Restored], None] = lambda _restored: None
        self._every_s = every_ms / 1000
        self._turns = itertools.count()
        self._tasks: list[asyncio.Task[None]] = []
        # What each unfinished restore is waiting for, by the name of its target table.
        self._waits_for: dict[str, str] = {}
        self._problems: list[str] = []
        self._counts: Counter[str] = Counter()

    async def setup(self) -> None:
        """Enable point-in-time recovery."""
        wanted = {"PointInTimeRecoveryEnabled": True}
        try:
            async with asyncio.timeout(SETUP_S_MAX):
                await self._send(
                    "UpdateContinuousBackups", TableName=self._session.table, PointInTimeRecoverySpecification=wanted
                )
                await self._until_restorable(time.time())
        except (_UnexpectedError, TimeoutError) as error:
            raise WorkloadError(f"cannot enable point-in-time recovery during setup: {error!r}") from error

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        """Return the only client. Its restores may outlast the load, and `check` waits for them."""
        return [self._run()]

    async def check(self) -> list[Verdict]:
        """Wait for the unfinished restores, and report the problems of all restores."""
        under_load = self._counts.total()
        await asyncio.wait(self._tasks, timeout=FINISH_S_MAX)
        problems = self._problems + [f"{name} is still waiting for {what}" for name, what in self._waits_for.items()]
        for task in self._tasks:
            if not task.cancel():
                task.result()
        await asyncio.wait(self._tasks)
        instants = counted(self._counts["instant"], "point in time", "points in time")
        detail = f"{counted(self._counts['backup'], 'backup')} and {instants} restored"
        return [verdict("restored banks", problems, f"{detail}, {under_load} of them under load")]

    async def _run(self) -> None:
        for kind in itertools.cycle(("backup", "instant")):
            if len(self._waits_for) < IN_FLIGHT_MAX:
                name = f"{self._session.table}-{kind}-{len(self._tasks)}"
                self._tasks.append(asyncio.create_task(self._restore_and_check(kind, name)))
            await self._session.pause(self._every_s / 2)
            if self._session.stopping.is_set():
                return

    async def _restore_and_check(self, kind: str, name: str) -> None:
        title = f"{name}, started at {self._session.now_s():.1f} s"
        least = sum((bank.acknowledged for bank in self.banks), Counter[str]())
        try:
            time_s, most = await (self._from_backup(name) if kind == "backup" else self._from_instant(name))
            self._waits_for[name] = "its table to become ACTIVE"
            while True:
                if (await self._send("DescribeTable", TableName=name))["Table"]["TableStatus"] == "ACTIVE":
                    break
                await asyncio.sleep(POLL_S)
            items = await self._items(name)
            if time_s is not None:
                self.on_restored(Restored(round(time_s * 1000), items))
            accounts = _accounts(items)
            for bank in self.banks:
                self._problems += [
                    f"{title}: {one}" for one in bank_problems(list(bank.accounts), accounts, least, most)
                ]
            self._counts[kind] += 1
            await self._send("DeleteTable", ("ResourceNotFound", "ResourceInUse"), TableName=name)
        except _UnexpectedError as error:
            self._problems.append(f"{title}: {error}")
        del self._waits_for[name]

    def _possible(self) -> Counter[str]:
        return sum((bank.possible for bank in self.banks), Counter[str]())

    async def _from_backup(self, name: str) -> tuple[float | None, Mapping[str, int]]:
        """Back up the table and start restoring the backup.

        Returns None as the restore time, and the most transfers that each account can have had in the backup.
        """
        self._waits_for[name] = "its backup to become AVAILABLE"
        details = (await self._send("CreateBackup", TableName=self._session.table, BackupName=name))["BackupDetails"]
        arn = details["BackupArn"]
        while details["BackupStatus"] != "AVAILABLE":
            await asyncio.sleep(POLL_S)
            details = (await self._send("DescribeBackup", BackupArn=arn))["BackupDescription"]["BackupDetails"]
        most = self._possible()
        await self._restore("RestoreTableFromBackup", name, BackupArn=arn)
        return None, most

    async def _from_instant(self, name: str) -> tuple[float | None, Mapping[str, int]]:
        """Start a restore to the current time. Return that time and an upper bound on each account's transfers."""
        self._waits_for[name] = "its point in time to become restorable"
        await asyncio.sleep(MARGIN_S)
        time_s = round(time.time(), 3)
        await asyncio.sleep(MARGIN_S)
        most = self._possible()
        await self._until_restorable(time_s)
        await self._restore(
            "RestoreTableToPointInTime", name, SourceTableName=self._session.table, RestoreDateTime=time_s
        )
        return time_s, most

    async def _restore(self, operation: str, name: str, **source: object) -> None:
        self._waits_for[name] = f"a response to {operation}"
        await self._send(operation, ("TableAlreadyExists", "TableInUse"), TargetTableName=name, **source)

    async def _until_restorable(self, time_s: float) -> None:
        while True:
            found = (await self._send("DescribeContinuousBackups", TableName=self._session.table))[
                "ContinuousBackupsDescription"
            ]
            if found["PointInTimeRecoveryDescription"].get("LatestRestorableDateTime", 0) >= time_s:
                return
            await asyncio.sleep(POLL_S)

    async def _items(self, table: str) -> list[dict[str, Any]]:
        pages = Pages(partial(self._send, "Scan", TableName=table, ConsistentRead=True))
        return [item async for page in pages for item in page["Items"]]

    async def _send(self, operation: str, if_done: tuple[str, ...] = (), /, **request: object) -> Json:
        """Send a request, retrying on successive routers. On a retry, the errors in `if_done` count as success."""
        is_retry = False
        while True:
            reply = await self._session.send(operation, request, client=next(self._turns))
            if reply.outcome is Outcome.OK or (is_retry and reply.error.startswith(if_done)):
                return reply.body
            if reply.error:
                raise _UnexpectedError(f"{operation}: {reply.error}")
            is_retry = True
            await asyncio.sleep(POLL_S)


def _accounts(items: Sequence[Json]) -> dict[str, tuple[int, int]]:
    return {item["pk"]["S"]: (balance_of(item), int(item["paid"]["N"])) for item in items if "paid" in item}


def bank_problems(
    bank: Sequence[str], accounts: Mapping[str, tuple[int, int]], least: Mapping[str, int], most: Mapping[str, int]
) -> list[str]:
    """Check a restored bank. `accounts` has (balance, transfers paid) by key. `least` and `most` bound each count."""
    if missing := [key for key in bank if key not in accounts]:
        return [f"{key} is missing" for key in missing]
    problems = [
        f"{key} has {accounts[key][1]} transfers instead of {least[key]} to {most[key]}"
        for key in bank
        if not least[key] <= accounts[key][1] <= most[key]
    ]
    total, opened = sum(accounts[key][0] for key in bank), len(bank) * OPENING_BALANCE
    if total != opened:
        problems.append(f"the bank of {bank[0]} has a total of {total} instead of {opened}")
    return problems
