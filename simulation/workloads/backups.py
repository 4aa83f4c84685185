"""Backups: a table of accounts and notes is backed up, and restored to any millisecond, while clients write to it.

Invariants: when a restored table becomes ACTIVE, it matches the committed logs at its restore time byte for byte, and
its accounts have the correct total. A backup contains every write that was acknowledged before it was requested. Every
accepted backup or restore finishes.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

from dynamo.records import record_json
from dynamo.values import decode_item
from runtime.root_key import RootKey
from services.archive.encryption import EncryptedArchive
from services.archive.manifest import read_manifest
from services.archive.stores import StoreUnavailable
from simulation.base.index_rows import differences_in, schema_of
from simulation.base.table import key_item
from simulation.cluster.machine import newest_catalog
from simulation.safety.replay import LogReplay
from simulation.workloads.base import key_schema, table_shape
from simulation.workloads.transfers import Transfers
from testbed.workloads.port import ClientResponse, RequestOutcome
from testbed.workloads.transfers import balance_of
from wire import catalog_pb2

NOTES = tuple(f"n{group}-{number}" for group in range(6) for number in range(3))
# The pause between two backups or restores by one client, in seconds, scaled by `Knobs.pace`.
PAUSE_S = (0.0, 1.5)
_INDEXES = (
    ("GlobalSecondaryIndexes", "by-value", ("v",), "ALL"),
    ("LocalSecondaryIndexes", "by-value-local", ("g", "v"), "KEYS_ONLY"),
)


def _is_definite(response: ClientResponse) -> bool:
    return response.outcome in (RequestOutcome.OK, RequestOutcome.ERROR)


class Backups(Transfers):
    name = "backups"
    table = "ledger"
    # Changes that wait to be archived may fill the space for history, which throttles writes.
    harmless_reasons = (*Transfers.harmless_reasons, "ThrottlingError")

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._replay = self.context.checks.replay = self.context.checks.replay or LogReplay()
        self._table = catalog_pb2.Table()
        # The restore time in milliseconds of each restored table, by name.
        self.restored: dict[str, int] = {}
        # By restored table name: the write counts by table id, as of when the restored table was first seen ACTIVE.
        self._writes_when_active: dict[str, dict[int, int]] = {}
        self._acknowledged: set[str] = set()
        self._reported_earliest_ms: set[int] = set()

    def address_of(self, account: str) -> dict[str, Any]:
        """Return an account's table and key. All accounts are in one table, because a backup covers a single table."""
        name = {"S": account}
        return {"TableName": self.table, "Key": {"g": name, "k": name}}

    async def make_tables(self) -> None:
        """Create the table with no index, a global index, or both kinds. A restore loads each case differently."""
        more: dict[str, Any] = {}
        for member, name, keys, projection in _INDEXES[: self.rng.randint(0, len(_INDEXES))]:
            shape = {"KeySchema": key_schema(keys), "Projection": {"ProjectionType": projection}}
            more[member] = [{"IndexName": name, **shape}]
            more["AttributeDefinitions"] = table_shape(("g", "k", "v"))["AttributeDefinitions"]
        await self.make_table(self.table, ("g", "k"), **more)
        self.note_table()

    def note_table(self) -> None:
        """Record the table's id and indexes, for comparison with the restored tables."""
        self._table = self._catalog_table(self.table)

    def _catalog_table(self, name: str) -> catalog_pb2.Table:
        catalog = newest_catalog(self.context.machines.values())
        assert catalog is not None
        return next(table for table in catalog.tables if table.name == name)

    # ------------------------------------------------------------------ writes
    async def step(self, worker: int, rng: random.Random) -> None:
        chance, value = rng.random(), self._new_name("note")
        key, other = map(key_item, rng.sample(NOTES, 2))
        item = {**key, "v": {"S": value}, "pad": {"S": "x" * rng.randint(0, self.context.knobs.padding_bytes)}}
        if chance < 0.55:
            await super().step(worker, rng)
        elif chance < 0.65:
            await self.send(worker, "DeleteItem", {"TableName": self.table, "Key": key})
        elif chance < 0.75:
            writes = [{"PutRequest": {"Item": item}}, {"DeleteRequest": {"Key": other}}]
            await self.send(worker, "BatchWriteItem", {"RequestItems": {self.table: writes}})
        elif (await self.send(worker, "PutItem", {"TableName": self.table, "Item": item})).is_ok:
            self._acknowledged.add(value)

    # ------------------------------------------------------------------ backups and restores
    def start(self) -> None:
        """Start the writers, one client that takes backups, and two that restore to a point in time."""
        super().start()
        for act in (self._back_up, self._restore_to_random_time, self._restore_to_random_time):
            self._workers.append(asyncio.get_running_loop().create_task(self._repeat(act)))

    async def _repeat(self, act: Callable[[], Awaitable[None]]) -> None:
        try:
            while self.is_working:
                await asyncio.sleep(self.rng.uniform(*PAUSE_S) * self.context.knobs.pace)
                await act()
        except Exception as error:
            # Nothing awaits this task, so only a violation makes the error visible.
            raise self.violation(f"a client failed: {error!r}") from error

    async def _retry(self, action: str, *refusals: str, **request: Any) -> ClientResponse:
        """Retry a request until it succeeds or fails with one of `refusals`. Raises Violation on any other error."""
        while not _is_definite(response := await self.send(self.rng.randrange(2), action, request)):
            await self.pause()
        if not response.is_ok and not response.code.startswith(refusals):
            raise self.violation(f"{action} {request} returned {response.code}")
        return response

    async def _back_up(self) -> None:
        notes, paid = set(self._acknowledged), self.bank.acknowledged.copy()
        response = await self._retry("CreateBackup", TableName=self.table, BackupName=self._new_name("backup"))
        arn = response.body["BackupDetails"]["BackupArn"]
        await self._restore_backup(arn, notes, paid)
        if self.rng.random() < 0.5:
            await self._retry("DeleteBackup", "BackupNotFound", "BackupInUse", BackupArn=arn)

    async def _restore_backup(self, arn: str, notes: set[str], paid: Counter[str]) -> None:
        while (moment_ms := await self._backup_time_ms(arn)) is None:
            await self.pause()
        for write in self._replay.writes[self._table.table_id]:
            item = decode_item(record_json(write.record)) if write.record and write.time_ms > moment_ms else {}
            if item.get("v", {}).get("S") in notes:
                raise self.violation(
                    f"{arn} at {moment_ms} lacks the acknowledged write {item['v']} at {write.time_ms}"
                )
        for item in _accounts(self._replay.table_at(self._table.table_id, moment_ms)):
            account = item["k"]["S"]
            self.bank.check_paid(account, item, paid[account])
        await self._restore("RestoreTableFromBackup", moment_ms, BackupArn=arn)

    async def _backup_time_ms(self, arn: str) -> int | None:
        response = await self._retry("DescribeBackup", BackupArn=arn)
        if response.body["BackupDescription"]["BackupDetails"]["BackupStatus"] == "CREATING":
            return None
        root_key = RootKey(next(iter(self.context.machines.values())).root_key_file)
        try:
            return read_manifest(EncryptedArchive(self.context.objects, root_key), arn.rpartition("/")[2]).moment_ms
        except StoreUnavailable:
            return None

    async def _window_ms(self) -> tuple[int, int]:
        """Return the earliest and latest restorable times, after enabling point-in-time recovery if necessary."""
        while True:
            response = await self._retry("DescribeContinuousBackups", TableName=self.table)
            window = response.body["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
            if "EarliestRestorableDateTime" in window:
                break
            wanted = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
            await self._retry("UpdateContinuousBackups", TableName=self.table, **wanted)
        earliest_ms, latest_ms = (round(window[f"{end}RestorableDateTime"] * 1000) for end in ("Earliest", "Latest"))
        self._reported_earliest_ms.add(earliest_ms)
        if len(self._reported_earliest_ms) > 1:
            raise self.violation(f"the earliest restorable time has moved: {sorted(self._reported_earliest_ms)}")
        return earliest_ms, latest_ms

    async def _restore_to_random_time(self) -> None:
        earliest_ms, latest_ms = await self._window_ms()
        writes = self._replay.writes[self._table.table_id]
        # Bugs are most likely at the ends of the window, and exactly at or just before a write.
        near = [write.time_ms for write in writes if earliest_ms < write.time_ms <= latest_ms] or [latest_ms]
        times_ms = earliest_ms, latest_ms, near[-1], self.rng.choice(near), self.rng.choice(near) - 1
        time_ms = self.rng.choice(times_ms)
        await self._restore(
            "RestoreTableToPointInTime", time_ms, SourceTableName=self.table, RestoreDateTime=time_ms / 1000
        )

    async def _restore(self, action: str, moment_ms: int, **request: Any) -> None:
        name = self._new_name("restored")
        # An earlier attempt may have created the table, and the latest restorable time differs between routers.
        refusals = "TableAlreadyExists", "TableInUse", "InvalidRestoreTime"
        response = await self._retry(action, *refusals, TargetTableName=name, **request)
        if "damage" in response.code:
            raise self.violation(f"the archive loses nothing here, but {action} returned {response.code}")
        if response.code.startswith(refusals[-1]):
            return
        while (status := (await self._retry("DescribeTable", TableName=name)).body["Table"]["TableStatus"]) != "ACTIVE":
            if status == "DELETING":
                raise self.violation(f"the restore of {name} has failed")
            await self.pause()
        self.restored[name] = moment_ms
        self._writes_when_active[name] = {key: len(writes) for key, writes in self._replay.writes.items()}

    # ------------------------------------------------------------------ final checks
    async def finish(self) -> None:
        """Delete the table, and restore it from the system backup that point-in-time recovery leaves behind."""
        await super().finish()
        await self._window_ms()
        while not (left := (await self._retry("ListBackups", BackupType="SYSTEM")).body["BackupSummaries"]):
            # A backup whose CreateBackup response was lost may still be in progress, and blocks DeleteTable.
            await self._retry("DeleteTable", "ResourceNotFound", "ResourceInUse", TableName=self.table)
            await self.pause()
        await self._restore_backup(left[0]["BackupArn"], self._acknowledged, self.bank.acknowledged)

    def check(self) -> None:
        """Compare each restored table with a replay of the logs. Call it only when no transaction is open."""
        states = self.context.states()
        for name, moment_ms in self.restored.items():
            table = self._catalog_table(name)
            rows = {key: record for state in states.values() for key, record in state.rows_after(table.table_id, b"")}
            if (total := sum(map(balance_of, _accounts(rows)))) != self.bank.total:
                raise self.violation(f"the total of {name} at {moment_ms} is {total} and not {self.bank.total}")
            logged = self._replay.table_at(self._table.table_id, moment_ms)
            expected = {schema_of(table).rehashed(key): record for key, record in logged.items()}
            for key, _ in sorted(rows.items() ^ expected.items()):
                raise self.violation(
                    f"{name} has {rows.get(key)!r}, but the logs at {moment_ms}: {expected.get(key)!r}"
                )
            if len(self._replay.writes[table.table_id]) != self._writes_when_active[name].get(table.table_id):
                raise self.violation(f"{name} became ACTIVE before all its items were loaded")
            if _index_names(table) != _index_names(self._table):
                raise self.violation(f"{name} has the indexes {_index_names(table)}, not {_index_names(self._table)}")
            if differences := differences_in(table, states):
                raise self.violation(f"the indexes of {name} do not match its items: {differences}")


def _index_names(table: catalog_pb2.Table) -> list[str]:
    """Return the table's index names, omitting the hidden copies of global indexes that exist during encryption."""
    return sorted(index.name for index in table.indexes if index.name or index.kind != catalog_pb2.INDEX_GLOBAL)


def _accounts(rows: dict[bytes, bytes]) -> list[dict[str, Any]]:
    return [item for record in rows.values() if "cash" in (item := decode_item(record_json(record)))]
