"""Seeded defects of backups, point-in-time recovery and restores at a split."""

import asyncio
import re
from collections.abc import Callable
from functools import cache

import pytest
from defect_support import Defect, Patch, no_patch, until

from node.hosting.child_replicas import ChildBirths
from node.machine.stream import StreamRecords
from services.backups import loader
from services.backups.loader import Loader
from services.backups.partitions import Partitions
from services.backups.shipping import Shipper
from services.jobs.cluster import PartitionMoved
from simulation.base.knobs import Load
from simulation.base.table import key_item
from simulation.faults import splitter
from simulation.faults.splitter import Splitter
from simulation.run import run_seed
from simulation.safety.transactions import leaders_of
from simulation.workloads import backups
from simulation.workloads.backups import NOTES, Backups
from topology.base.ring import HASH_BYTES
from topology.placement.moves import find
from topology.settings.archive import ArchiveSettings
from wire import data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(400), pytest.mark.rotating("simulation", separate=True)]

SEEDS_MAX = 3


def change_child(patch: Patch, change: Callable[[StreamRecords, data_pb2.StreamShards, int], None]) -> None:
    split = StreamRecords.split

    def changed(self, partition, hybrid_time, log_index):
        child = split(self, partition, hybrid_time, log_index)
        if self.for_archive and child.shards:
            change(self, child, hybrid_time)
        return child

    patch.setattr(StreamRecords, "split", changed)


def child_shard_starts_at_the_split(patch: Patch) -> None:
    change_child(patch, lambda _parent, child, time: setattr(child.shards[0], "start", time))


def child_copies_trim_marks(patch: Patch) -> None:
    def copy(parent, child, _time):
        child.trimmed_position, child.trimmed_changes = parent.stored.trimmed_position, parent.stored.trimmed_changes

    change_child(patch, copy)


def child_forgets_the_pause(patch: Patch) -> None:
    change_child(patch, lambda _parent, child, _time: child.ClearField("gap_end"))


def child_has_no_frozen_iterator(patch: Patch) -> None:
    finish = ChildBirths.finish

    def without_snapshots(self, parent_id, split):
        finish(self, parent_id, split)
        self._replicas[split.child].state.history.release_snapshots()

    patch.setattr(ChildBirths, "finish", without_snapshots)


def time_is_closed_without_the_child(patch: Patch) -> None:
    ship = Shipper._ship

    async def ship_known(self, states):
        known = {partition.id for partition in self._recording.cluster.copy.catalog.partitions}
        await ship(self, {partition: state for partition, state in states.items() if partition in known})

    patch.setattr(Shipper, "_ship", ship_known)


def children_are_shipped_first(patch: Patch) -> None:
    read = Shipper._read
    patch.setattr(Shipper, "_read", lambda self, states: read(self, dict(reversed(states.items()))))


def copy_keeps_its_first_map(patch: Patch) -> None:
    """The copy assumes that a partition still ends where it did when its first page was read."""
    items = Partitions.items

    async def to_the_old_end(self, partition, splits, after, time_min, *, from_snapshot):
        known = vars(self).setdefault("first_map", self._cluster.partition_map).splits
        if partition not in known:
            return data_pb2.BasePage()
        return await items(self, partition, splits, after, time_min, from_snapshot=from_snapshot)

    patch.setattr(Partitions, "items", to_the_old_end)


def loader_does_not_regroup(patch: Patch) -> None:
    patch.setattr(loader, "PartitionMoved", type("NeverRaised", (PartitionMoved,), {}))


class Script:
    """Splits at the three worst moments. Each child takes all items, and the catalog is notified only afterwards."""

    def __init__(self, patch: Patch) -> None:
        self._holds_loads = self._is_loading = False
        send = Loader._send

        async def send_when_allowed(sender, table_id, operation):
            self._is_loading = True
            await until(lambda: not self._holds_loads)
            await send(sender, table_id, operation)

        patch.setattr(Loader, "_send", send_when_allowed)
        patch.setattr(Backups, "start", lambda workload: setattr(self, "_user", workload))
        patch.setattr(Splitter, "_run", lambda operator: self._run(operator))
        patch.setattr(Splitter, "stop", lambda _splitter: None)
        patch.setattr(splitter, "_FINISH_BOUND_S", 15.0)
        # With a local index, items would be loaded one by one.
        patch.setattr(backups, "_INDEXES", ())

    async def _run(self, operator: Splitter) -> None:
        self._operator, self._cluster = operator, operator._cluster
        self._holds_loads = False
        await self._split_while_copying()
        await self._split_while_changes_wait()

    async def _split_while_copying(self) -> None:
        """Split while a backup is copied, and again while the rows of its restore are in flight."""
        user = self._user
        await self._write_notes(len(NOTES))
        response = await user._retry("CreateBackup", TableName=user.table, BackupName="slow")
        arn = response.body["BackupDetails"]["BackupArn"]
        await until(lambda: self._cluster.objects.stored)
        await self._write_notes()
        await self._split(1)
        await self._report(2)
        await self._check_that_the_copy_continues(arn)
        self._holds_loads, self._is_loading = True, False
        restore = asyncio.create_task(user._restore_backup(arn, set(), user.bank.acknowledged))
        await until(lambda: self._is_loading or restore.done())
        await self._split(2)
        self._holds_loads = False
        await restore
        await self._report(3)

    async def _check_that_the_copy_continues(self, arn: str) -> None:
        """A backup that starts over, or a child that records, gives the right items too. Only the cost differs."""
        user = self._user
        child = leaders_of(self._cluster.machines)[2].host.replicas[2].state
        await self._write_notes()
        if any(recording.newest for recording in child.history.streams.values()):
            raise user.violation("the child records writes while the backup's recording is paused")
        while (moment_ms := await user._backup_time_ms(arn)) is None:
            await user.pause()
        if moment_ms > child.lineage.record.birth_time >> 16:
            raise user.violation("the backup has started over after the split")

    async def _split_while_changes_wait(self) -> None:
        """The first restore makes the parent trim its rows."""
        await self._user._window_ms()
        await self._write_notes()
        await self._restore_latest()
        await self._write_notes()
        await self._split(3)
        await self._write_notes()
        await self._restore_latest()
        await self._report(4)

    async def _write_notes(self, count: int = 2) -> None:
        """By default, write too little to trigger a shipment."""
        user, notes = self._user, NOTES[:count]
        puts = [{"PutRequest": {"Item": key_item(note) | {"v": {"S": user._new_name("note")}}}} for note in notes]
        await user._retry("BatchWriteItem", RequestItems={user.table: puts})

    async def _restore_latest(self) -> None:
        user = self._user
        _, time_ms = await user._window_ms()
        source = {"SourceTableName": user.table, "RestoreDateTime": time_ms / 1000}
        await user._restore("RestoreTableToPointInTime", time_ms, **source)

    async def _split(self, parent: int) -> None:
        reply = await self._operator._request_split(
            data_pb2.SplitRequest(partition=parent, first_hash=parent.to_bytes(HASH_BYTES))
        )
        assert reply.accepted, reply.reason
        await until(lambda: reply.child in self._cluster.checks.ranges.children)

    async def _report(self, child: int) -> None:
        self._cluster.held_reports._held_until[child] = 0.0
        await until(lambda: find(self._cluster.newest_catalog(), child))


CLUSTER = Defect(
    defect=no_patch,
    prepare=Script,
    found_as="",
    loads=(Load.BACKUPS,),
    overrides={
        "faults_end_s": 0.0,
        "fault_interval_s": 1e9,
        "proposals_in_flight_max": 64,
        "sync_s": 0.001,
        "partitions": 1,
        "splits": 3,
        "split_report_delay_s": 1000.0,
        "object_bytes": 500,
        "archive": ArchiveSettings(copy_bytes_per_s=2048),
    },
)
WRONG_ITEMS = "the logs at|the total of"
FOUND_AS = {
    child_shard_starts_at_the_split: WRONG_ITEMS,
    child_copies_trim_marks: "the archive loses nothing here|the restore of .* has failed",
    child_forgets_the_pause: "the child records writes",
    child_has_no_frozen_iterator: "the backup has started over",
    time_is_closed_without_the_child: WRONG_ITEMS,
    children_are_shipped_first: WRONG_ITEMS,
    copy_keeps_its_first_map: WRONG_ITEMS,
    loader_does_not_regroup: "has not finished",
}


@cache
def violation_without_defect(seed: int) -> str:
    """All cases use the same clusters, so they share these runs."""
    return run_seed(seed).violation


@pytest.mark.parametrize("defect", FOUND_AS)
def test_simulation_detects_injected_bugs_in_backups_during_a_partition_split(
    monkeypatch: Patch, defect: Callable[[Patch], None]
) -> None:
    CLUSTER.shape_clusters(monkeypatch)
    with monkeypatch.context() as broken:
        defect(broken)
        violations = ((seed, run_seed(seed).violation) for seed in range(1, SEEDS_MAX + 1))
        seed, violation = next((pair for pair in violations if pair[1]), (0, "nothing"))
    assert re.search(FOUND_AS[defect], violation), f"seed {seed} finds {violation}"
    assert not violation_without_defect(seed)
