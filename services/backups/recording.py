"""The state of a recording, which lies in the progress of its job, and the upkeep of its objects.

Invariants: an object counts when the saved chain names it; one is deleted only when no saved chain does and nobody
reads.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import count

from runtime.logs import get_logger
from services.archive.chain import Base, Chain
from services.archive.encryption import EncryptedArchive, ObjectKey
from services.archive.replay import Replay
from services.archive.runs import Damaged, Run, Version, merge_runs, segment_of, take_object, write_object
from services.backups.keys import ENCRYPTED_WITH, RecordingKeys, key_id
from services.backups.objects import delete_objects, find_damage, finish_write, names_below
from services.backups.partitions import Partitions
from services.backups.records import readers_of
from services.backups.start_recording import recording_name
from services.jobs.context import Context
from services.jobs.leases import Lease
from topology.base.job_kinds import RECOVERY
from topology.catalog.tables import TableInfo
from wire import catalog_pb2

log = get_logger()


class Recording:
    """Under one lease. The copy of the catalog must be newer than the job."""

    def __init__(self, context: Context, lease: Lease, root: str) -> None:
        self.cluster, self.job_list, self.lease = context.cluster, context.job_list, lease
        self.progress = progress = lease.job.progress
        # Changed in place: the lease saves dataclasses as JSON.
        self.chain = progress["chain"] = Chain.from_json(progress["chain"]) if "chain" in progress else Chain(root)
        if "copying" in progress:
            progress["copying"] = Base.from_json(progress["copying"])
        self._stream = context.copy.recordings.get(recording_name(lease.job.kind, lease.job.id), catalog_pb2.Stream())
        self.partitions = Partitions(self.cluster, self._stream.stream_id)
        self.has_old_items = self._stream.view.old_image
        self._keys = RecordingKeys(self.cluster, lease, follows_table=lease.job.kind == RECOVERY)
        self._numbers = count()
        self._writing: set[str] = set()
        # An earlier holder may have left some.
        self.has_garbage = True

    @property
    def table(self) -> TableInfo | None:
        """None: the stream has ended."""
        copy = self.cluster.copy
        return copy.tables.by_id[self._stream.table_id] if self._stream.consumer in copy.recordings else None

    async def store(self) -> EncryptedArchive:
        """The archive with the keys of this recording. Call it again for each write: the table's key may change."""
        return await self._keys.store(self.table)

    async def write_key(self) -> ObjectKey | None:
        """What objects are encrypted with from now on."""
        await self.store()
        return self._keys.current

    async def encrypt(self) -> ObjectKey | None:
        """Put the objects that are in plaintext or under an earlier key under the current key, and return that key."""
        while (key := await self.write_key()) is not None and key_id(key) != self.progress.get(ENCRYPTED_WITH):
            changes, begun = self._keys.changes, set(self._writing)
            # Runs that are being shipped may still get objects under the earlier key.
            while begun & self._writing:
                await self.job_list.next_poll()
            for name in await names_below(self.cluster, self.chain.root):
                store = await self.store()
                self.lease.check()
                await finish_write(self.cluster, store.encrypt_in_place, name)
                await self.compact()
            if self._keys.changes == changes:
                self._keys.note_all_under(key)
                await self.lease.save()
        return key

    async def end_stream(self) -> None:
        """Partitions record no more, and a deleted table may go."""
        end = catalog_pb2.EndRecording(stream_id=self._stream.stream_id)
        await self.cluster.command(catalog_pb2.CatalogCommand(end_recording=end))

    @contextmanager
    def new_segment(self) -> Iterator[str]:
        """A name that nobody else writes under. It is not swept meanwhile."""
        segment = f"{self.lease.job.lease_counter}-{next(self._numbers)}"
        self._writing.add(segment)
        try:
            yield segment
        finally:
            self._writing.remove(segment)

    async def append_object(self, root: str, run: Run, segment: str, versions: Sequence[Version]) -> None:
        """Add one object to a run."""
        store, name = await self.store(), run.next_name(root, segment)
        run.count(segment, versions, await finish_write(self.cluster, write_object, store, name, versions))

    async def write_run(self, root: str, versions: Iterator[Version], *, compacts: bool = False) -> Run:
        """`versions` may block. `compacts`: it may take hours, while runs are shipped."""
        run = Run()
        with self.new_segment() as segment:
            while taken := await self.cluster.offload(take_object, versions):
                await self.append_object(root, run, segment, taken)
                if compacts:
                    await self.compact()
        return run

    async def write_base(self, root: str, time: int) -> Base:
        """The table at a closed time, made of the archive alone. Raises Damaged."""
        items = Replay(await self.store(), self.chain, time).as_base()
        return Base(await self.write_run(root, items, compacts=True), time, time)

    async def merge(self, runs: list[Run]) -> None:
        """Make one run of neighbours. Versions of an item then lie side by side, and compress. Raises Damaged."""
        root = self.chain.root
        self.has_garbage = True
        self.chain.replace(runs, await self.write_run(root, merge_runs(await self.store(), root, runs)))

    async def compact(self) -> None:
        """Merge what is due. All long work calls it: the chain lies in one item, and a replay opens all its runs."""
        while runs := self.chain.next_merge():
            try:
                await self.merge(runs)
            except Damaged:
                store = await self.store()
                for run in runs:
                    await self._record_damage(run, await find_damage(self.cluster, store, run.names(self.chain.root)))

    async def check(self) -> None:
        """Read every object. Damage that somebody has mended, from a copy of the archive, is forgotten."""
        began_ms = self.cluster.clock.wall_ms()
        for run in self.chain.runs:
            await self.check_run(run)
        self.progress["checked_ms"] = began_ms

    async def check_run(self, run: Run) -> None:
        """Read the objects of one run, and note its damage."""
        damage = ""
        for name in run.names(self.chain.root):
            if damage := await find_damage(self.cluster, await self.store(), [name]):
                break
            await self.compact()
        await self._record_damage(run, damage)

    async def _record_damage(self, run: Run, damage: str) -> None:
        before, run.damage = run.damage, damage
        if damage and not before:
            await self.lease.save()
            log.error("archive_damaged", table=self.lease.job.spec["table_arn"], reason=damage)

    async def sweep(self) -> None:
        """Delete the objects that do not count, unless a restore or an export may still go by an older chain."""
        root = self.chain.root
        names = await names_below(self.cluster, root)
        runs = self.chain.runs + ([self.progress["copying"].run] if "copying" in self.progress else [])
        named = {name for run in runs for name in run.names(root)}
        garbage = [name for name in names if name not in named and segment_of(root, name) not in self._writing]
        # Also proves that nothing of the listing is a successor's.
        await self.lease.save()
        if not await readers_of(self.cluster, self.lease.job.id):
            await delete_objects(self.cluster, garbage)
            self.has_garbage = False
