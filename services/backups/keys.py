"""Manages the keys with which a job reads and writes the archive.

Invariants: before a recording job encrypts with a data key, the job wraps the data key with the root key and saves it
in the job's progress. The job therefore never needs the KMS. A finished backup keeps its data key only in the form that
the KMS encrypted. Jobs share no cached keys.
"""

import asyncio
from dataclasses import asdict
from typing import Final

from runtime.json_type import Json
from runtime.root_key import RootKey
from services.archive.encryption import (
    EncryptedArchive,
    KeyUnavailable,
    ObjectKey,
    UsableKey,
    WrappedKey,
    needing_root_key,
)
from services.archive.manifest import Manifest
from services.jobs.cluster import Cluster
from services.jobs.leases import Lease
from services.kms.client import kms_of
from services.kms.escrow import store_in_archive
from services.kms.port import KmsRefused, KmsUnavailable
from services.kms.table_keys import encryption_context
from topology.catalog.tables import TableInfo
from wire import catalog_pb2

# The progress field that lists a recording's data keys, oldest first.
DATA_KEYS: Final = "data_keys"
# The progress field with the id of the key of all objects. Empty if keys are mixed; absent if some may be plaintext.
ENCRYPTED_WITH: Final = "encrypted_with"
ROOT_KEY_ID: Final = "root"
# Earlier keys are kept for a deposed worker's late writes, and for objects that are restored from a copy.
DATA_KEYS_KEPT: Final = 16
_WRAP_CONTEXT: Final = b"data key of a recording"


def data_key_of(table: TableInfo) -> UsableKey | None:
    """Return the table's data key, or None if the table has no KMS key."""
    if (key := table.key) is None:
        return None
    return UsableKey(WrappedKey.of(key.arn, key.wrapped_data_key, encryption_context(table.name)), key.data_key)


def root_key_id(cluster: Cluster) -> str:
    return cluster.copy.tables.encryption.root_key_id


async def saved_form(cluster: Cluster, key: UsableKey) -> Json:
    """Wrap a data key with the root key, as an entry for the DATA_KEYS list. Raises KeyUnavailable."""
    with needing_root_key():
        secret = await cluster.offload(cluster.root_key.wrap, root_key_id(cluster), key.plaintext, _WRAP_CONTEXT)
    return {"key": asdict(key.wrapped), "secret": secret.hex()}


def _unwrap(root_key: RootKey, saved: list[Json]) -> list[UsableKey]:
    with needing_root_key():
        return [
            UsableKey(WrappedKey(**one["key"]), root_key.unwrap(bytes.fromhex(one["secret"]), _WRAP_CONTEXT))
            for one in saved
        ]


async def _saved_keys(cluster: Cluster, progress: Json) -> list[UsableKey]:
    saved = progress.get(DATA_KEYS)
    return await cluster.offload(_unwrap, cluster.root_key, saved) if saved else []


async def recording_reader(cluster: Cluster, progress: Json) -> EncryptedArchive:
    """Return a store that can read the objects of the recording with this progress. Raises KeyUnavailable."""
    keys, is_mixed = await _saved_keys(cluster, progress), ENCRYPTED_WITH not in progress
    return EncryptedArchive(cluster.stores.archive, cluster.root_key, keys, accepts_plaintext=is_mixed)


async def backup_key(cluster: Cluster, manifest: Manifest) -> list[UsableKey]:
    """Return a list with the backup's data key, or an empty list if it has none. Raises KeyUnavailable."""
    if (key := manifest.data_key) is None:
        return []
    try:
        # Try the KMS before the catalog, so that disabling a key makes its backups unreadable.
        return [UsableKey(key, await kms_of(cluster).decrypt(key.arn, key.blob, key.context))]
    except KmsRefused as error:
        raise KeyUnavailable(f"the KMS key {key.arn} of the backup cannot be used: {error}") from error
    except KmsUnavailable as error:
        if (known := key_in_catalog(cluster, key)) is not None:
            return [known]
        raise KeyUnavailable(f"the KMS that has the key {key.arn} of the backup is not available: {error}") from error


def key_in_catalog(cluster: Cluster, key: WrappedKey) -> UsableKey | None:
    """Find the plaintext of `key` among the tables with usable KMS keys. Archived tables no longer have a plaintext."""
    known = [data_key_of(table) for table in cluster.copy.tables.by_id.values() if table.key_problem is None]
    return next((one for one in known if one is not None and one.wrapped == key), None)


def backup_store(cluster: Cluster, manifest: Manifest, data_keys: list[UsableKey] | None = None) -> EncryptedArchive:
    """Return a store that reads a backup's objects, and reads and writes its manifest."""
    return EncryptedArchive(
        cluster.stores.archive,
        cluster.root_key,
        data_keys or (),
        write_key=root_key_id(cluster) if manifest.is_encrypted else None,
        accepts_plaintext=not manifest.is_encrypted,
    )


def key_id(key: ObjectKey | None) -> str | None:
    """Return the id that a job's progress stores for `key` under ENCRYPTED_WITH. All root key versions share one id."""
    return key.wrapped.id if isinstance(key, UsableKey) else key and ROOT_KEY_ID


class RecordingKeys:
    """The keys of one recording under one lease. All methods may raise KeyUnavailable."""

    def __init__(self, cluster: Cluster, lease: Lease, *, follows_table: bool) -> None:
        """Unless `follows_table` is set, the recording keeps its initial data key when the table's key changes."""
        self._cluster = cluster
        self._lease = lease
        self._progress = lease.job.progress
        self._follows_table = follows_table
        self._data_keys: list[UsableKey] | None = None
        self._lock = asyncio.Lock()
        # The key that new objects are encrypted with, or None for plaintext.
        self.current: ObjectKey | None = None
        # The number of times that `current` has changed.
        self.changes = 0

    async def store(self, table: TableInfo | None) -> EncryptedArchive:
        """Return the store for the next read or write, using the table's current encryption."""
        cluster = self._cluster
        async with self._lock:
            if self._data_keys is None:
                self._data_keys = await _saved_keys(cluster, self._progress)
            wanted = self._wanted(table, self._data_keys)
            if isinstance(wanted, UsableKey) and wanted != self.current:
                await self._add(wanted, self._data_keys)
            if key_id(wanted) != key_id(self.current):
                self.changes += 1
            if self._progress.get(ENCRYPTED_WITH, "") not in ("", key_id(wanted)):
                self._progress[ENCRYPTED_WITH] = ""
            self.current = wanted
        is_mixed = ENCRYPTED_WITH not in self._progress
        return EncryptedArchive(
            cluster.stores.archive, cluster.root_key, self._data_keys, write_key=wanted, accepts_plaintext=is_mixed
        )

    def note_all_under(self, key: ObjectKey) -> None:
        """Record that all objects of the recording are now encrypted with `key`, and drop the oldest data keys."""
        self._progress[ENCRYPTED_WITH] = key_id(key)
        if self._data_keys:
            del self._progress[DATA_KEYS][:-DATA_KEYS_KEPT], self._data_keys[:-DATA_KEYS_KEPT]

    def _wanted(self, table: TableInfo | None, data_keys: list[UsableKey]) -> ObjectKey | None:
        if table is None:
            # The recording has ended. Any objects that it still writes are deleted with it.
            return root_key_id(self._cluster) or None
        if table.encryption == catalog_pb2.NOT_ENCRYPTED:
            return None
        data_key = data_key_of(table) if self._follows_table else next(iter(data_keys), None)
        return data_key or root_key_id(self._cluster)

    async def _add(self, key: UsableKey, data_keys: list[UsableKey]) -> None:
        await store_in_archive(self._cluster, key.wrapped.arn)
        if key not in data_keys:
            saved = await saved_form(self._cluster, key)
            self._progress.setdefault(DATA_KEYS, []).append(saved)
            data_keys.append(key)
        await self._lease.save()
