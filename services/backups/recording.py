"""The state of a recording, which is stored in its job's progress, and the maintenance of its objects.

Invariants: an object is live once the saved chain lists it. It is deleted only when neither the saved chain nor the
newest manifest lists it, and no restore or export is reading.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import deepcopy
from itertools import count

import orjson

from runtime.logs import get_logger
from services.archive.chain import Base, Chain
from services.archive.encryption import EncryptedArchive, ObjectKey, UsableKey
from services.archive.manifest import RECOVERY_MANIFEST, Manifest, write_manifest
from services.archive.replay import Replay
from services.archive.runs import Damaged, Run, Version, merge_runs, segment_of, take_object, write_object
from services.backups.descriptions import source_table
from services.backups.keys import ENCRYPTED_WITH, RecordingKeys, key_id, root_key_id
from services.backups.objects import delete_objects, find_damage, finish_write, names_below
from services.backups.partitions import Partitions
from services.backups.records import readers_of
from services.backups.recovery_api import SETTING, kept_since_ms
from services.backups.start_recording import recording_name
from services.jobs.context import Context
from services.jobs.leases import Lease
from topology.base.job_kinds import RECOVERY
from topology.catalog.tables import TableInfo
from wire import catalog_pb2

log = get_logger()


class Recording:
    """The archiving of one table's changes, as done by the worker that holds the job's lease.

    Call `cluster.confirm()` before creating it, because the worker's catalog copy must be newer than the job.
    """

    def __init__(self, context: Context, lease: Lease, root: str) -> None:
        self.cluster, self.job_list, self.lease = context.cluster, context.job_list, lease
        self.progress = progress = lease.job.progress
        # The chain is modified in place. The lease saves dataclasses in the progress as JSON.
        self.chain = progress["chain"] = Chain.from_json(progress["chain"]) if "chain" in progress else Chain(root)
        if "copying" in progress:
            progress["copying"] = Base.from_json(progress["copying"])
        self._stream = context.copy.recordings.get(recording_name(lease.job.kind, lease.job.id), catalog_pb2.Stream())
        self.partitions = Partitions(self.cluster, self._stream.stream_id)
        self.has_old_items = self._stream.view.old_image
        self._keys = RecordingKeys(self.cluster, lease, follows_table=lease.job.kind == RECOVERY)
        self._numbers = count()
        self._writing: set[str] = set()
        # An earlier lease holder may have left unused objects.
        self.has_garbage = True
        self._manifest_name = root + RECOVERY_MANIFEST.format(lease.job.lease_counter)
        self._written_manifest = b""
        self._manifest_lock = asyncio.Lock()

    @property
    def table(self) -> TableInfo | None:
        """The recorded table, or None if the stream has ended."""
        copy = self.cluster.copy
        return copy.tables.by_id[self._stream.table_id] if self._stream.consumer in copy.recordings else None

    async def store(self) -> EncryptedArchive:
        """Return the archive with this recording's keys. Call it for each write, because the table's key may change."""
        return await self._keys.store(self.table)

    async def write_key(self) -> ObjectKey | None:
        await self.store()
        return self._keys.current

    async def update_manifest(self) -> None:
        """Write the manifest from which another cluster can restore this recovery data, unless it is up to date."""
        cluster, job = self.cluster, self.lease.job
        async with self._manifest_lock:
            if job.kind != RECOVERY or (table := self.table) is None:
                return
            key, last_ms = await self.write_key(), self.chain.closed_ms
            first_ms = kept_since_ms(table.settings[SETTING], last_ms) if SETTING in table.settings else 0
            manifest = Manifest(job.id, table.name, "RECOVERY", first_ms, source_table(table, last_ms))
            manifest.moment_ms, manifest.chain = last_ms, self.chain
            manifest.is_encrypted = ENCRYPTED_WITH in self.progress
            manifest.data_key = key.wrapped if isinstance(key, UsableKey) else None
            version = root_key_id(cluster) if key else None
            # The thread gets a copy, because the chain is modified in place.
            if (content := orjson.dumps([manifest, version])) != self._written_manifest:
                store = EncryptedArchive(cluster.stores.archive, cluster.root_key, write_key=version)
                self.lease.check()
                await finish_write(cluster, write_manifest, store, deepcopy(manifest), self._manifest_name)
                self._written_manifest = content

    async def encrypt(self) -> ObjectKey | None:
        """Re-encrypt all objects that are plaintext or use an earlier key, and return the current key."""
        while (key := await self.write_key()) is not None and key_id(key) != self.progress.get(ENCRYPTED_WITH):
            changes, begun = self._keys.changes, set(self._writing)
            # Runs that are being shipped may still get objects under the earlier key.
            while begun & self._writing:
                await self.job_list.next_poll()
            await self.update_manifest()
            for name in await self._other_names():
                store = await self.store()
                self.lease.check()
                await finish_write(self.cluster, store.encrypt_in_place, name)
                await self.compact()
            if self._keys.changes == changes:
                self._keys.note_all_under(key)
                await self.lease.save()
        return key

    async def _other_names(self) -> list[str]:
        """List the recording's objects, except for this lease's manifest."""
        return [name for name in await names_below(self.cluster, self.chain.root) if name != self._manifest_name]

    async def end_stream(self) -> None:
        """Stop recording on the partitions. If the table is being deleted, this lets the deletion finish."""
        end = catalog_pb2.EndRecording(stream_id=self._stream.stream_id)
        await self.cluster.command(catalog_pb2.CatalogCommand(end_recording=end))

    @contextmanager
    def new_segment(self) -> Iterator[str]:
        """Yield a unique name prefix for new objects. `sweep` skips these objects until the block ends."""
        segment = f"{self.lease.job.lease_counter}-{next(self._numbers)}"
        self._writing.add(segment)
        try:
            yield segment
        finally:
            self._writing.remove(segment)

    async def append_object(self, root: str, run: Run, segment: str, versions: Sequence[Version]) -> None:
        store, name = await self.store(), run.next_name(root, segment)
        run.count(segment, versions, await finish_write(self.cluster, write_object, store, name, versions))

    async def write_run(self, root: str, versions: Iterator[Version], *, compacts: bool = False) -> Run:
        """Write a new run. `versions` may block. If this may take hours, set `compacts` to merge runs meanwhile."""
        run = Run()
        with self.new_segment() as segment:
            while taken := await self.cluster.offload(take_object, versions):
                await self.append_object(root, run, segment, taken)
                if compacts:
                    await self.compact()
        return run

    async def write_base(self, root: str, time: int) -> Base:
        """Write a full copy of the table as of `time`, built from the archive alone. Raises Damaged.

        The archive must already have every change up to `time`.
        """
        items = Replay(await self.store(), self.chain, time).as_base()
        return Base(await self.write_run(root, items, compacts=True), time, time)

    async def merge(self, runs: list[Run]) -> None:
        """Merge adjacent runs into one. An item's versions are then adjacent and compress better. Raises Damaged."""
        root = self.chain.root
        self.has_garbage = True
        self.chain.replace(runs, await self.write_run(root, merge_runs(await self.store(), root, runs)))

    async def compact(self) -> None:
        """Merge the chain's runs until no merge is due. Long tasks must call this too.

        The number of runs has to stay small, because the chain is stored in one item and a replay opens every run.
        """
        while runs := self.chain.next_merge():
            try:
                await self.merge(runs)
            except Damaged:
                store = await self.store()
                for run in runs:
                    await self._record_damage(run, await find_damage(self.cluster, store, run.names(self.chain.root)))

    async def check(self) -> None:
        """Verify every object. This also clears damage that an operator has repaired from a copy of the archive."""
        began_ms = self.cluster.clock.wall_ms()
        for run in self.chain.runs:
            await self.check_run(run)
        self.progress["checked_ms"] = began_ms
        # The manifest may be lost or damaged too, so have it written again.
        self._written_manifest = b""

    async def check_run(self, run: Run) -> None:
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
        """Delete objects that the chain does not list, unless a restore or an export may still use an older chain."""
        root = self.chain.root
        names = await self._other_names()
        runs = self.chain.runs + ([self.progress["copying"].run] if "copying" in self.progress else [])
        named = {name for run in runs for name in run.names(root)}
        garbage = [name for name in names if name not in named and segment_of(root, name) not in self._writing]
        # Saving also proves that the lease is still held, so no listed object was written by a later holder.
        await self.lease.save()
        await self.update_manifest()
        if not await readers_of(self.cluster, self.lease.job.id):
            await delete_objects(self.cluster, garbage)
            self.has_garbage = False
