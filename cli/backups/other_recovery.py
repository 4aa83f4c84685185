"""Reads point-in-time recovery data without its cluster, and turns one point in time into a backup.

Invariant: the backup gets its manifest only after every object that it depends on has been read and verified.
"""

import asyncio
from base64 import b64decode
from collections.abc import Callable
from dataclasses import replace

import orjson

from dynamo.records import record_size
from runtime.ciphers import NotAuthentic
from runtime.json_type import Json
from runtime.root_key import RootKey
from services.archive.chain import Base, Chain, end_of_ms
from services.archive.encryption import (
    EncryptedArchive,
    UsableKey,
    WrappedKey,
    is_encrypted,
    needing_root_key,
)
from services.archive.manifest import Manifest, backup_root, read_manifest, write_manifest
from services.archive.replay import Replay, fraction_before
from services.archive.runs import Damaged, Run, stored_object, take_object, write_object
from services.archive.stores import ObjectStore
from services.backups.recovery_api import RecoveryWindow
from services.backups.timetable import dated_name
from services.kms import ciphertexts, key_secrets
from services.kms.escrow import name_of_copy
from services.kms.external import external_kms
from services.kms.port import KmsRefused, KmsUnavailable
from topology.settings.cluster import DAY_MS
from topology.settings.security import KmsSettings


class OtherRecovery:
    """The recovery data of one table, below `root`. Everything here can raise Damaged and KeyUnavailable."""

    def __init__(self, store: ObjectStore, root: str, root_key: RootKey, kms: KmsSettings) -> None:
        self._store, self._root_key, self._kms = store, root_key, kms
        self._data_keys: dict[str, UsableKey] = {}
        name = max((one.name for one in store.list(f"{root}manifest-")), default=None)
        if name is None:
            raise Damaged("it has no manifest, which its own cluster adds when it runs this version of Trizone")
        self._is_encrypted = is_encrypted(stored_object(store, name))
        self.manifest = manifest = read_manifest(EncryptedArchive(store, root_key), root.split("/")[-2], name)
        chain, last_ms = manifest.chain, manifest.moment_ms
        if chain is None or not chain.bases or chain.bases[0].valid_time > end_of_ms(last_ms):
            raise Damaged(f"the first copy of {manifest.name} is not complete")
        stored = {one.name for one in store.list(root)}
        for run in chain.runs:
            run.damage = next((f"{one} is missing" for one in run.names(root) if one not in stored), run.damage)
        first_ms = min(last_ms, max(manifest.created_ms, chain.bases[0].valid_time >> 16))
        self.window = RecoveryWindow(manifest.backup_id, first_ms, last_ms, chain)

    def row(self) -> Json:
        """Describe the data as the backup report does, and add its id."""
        window = self.window
        return {
            "id": window.recording_id,
            "table_arn": self.manifest.table["TableArn"],
            "days": 1 + (window.latest_ms - window.earliest_ms - 1) // DAY_MS,
            "stored_bytes": window.chain.stored_bytes,
            "done": 1.0,
            "problem": "",
        } | {name: getattr(window, name) for name in ("earliest_ms", "latest_ms", "missing")}

    def backup_at(self, time_ms: int) -> Manifest:
        """Describe the backup of one time. Its id is derived from that time, so that a second restore reuses it."""
        source = self.manifest
        backup_id, name = f"{time_ms:014}-{source.backup_id[-8:]}", dated_name(source.name, time_ms)
        return replace(source, backup_id=backup_id, name=name, type="USER", created_ms=time_ms, moment_ms=time_ms)

    def write_backup(
        self, backup: Manifest, target: ObjectStore, version: str | None, on_progress: Callable[[int, int], object]
    ) -> None:
        """Write a backup from `backup_at`. Plaintext is encrypted only if a root key `version` is given."""
        time, root, run, size_bytes = end_of_ms(backup.moment_ms), backup_root(backup.backup_id), Run(), 0
        with needing_root_key():
            version = self._root_key.versions()[-1] if self._is_encrypted else version
        key = self._data_key(backup.data_key) if backup.data_key else version
        is_mixed = not self.manifest.is_encrypted
        reader = EncryptedArchive(self._store, self._root_key, accepts_plaintext=is_mixed, find_key=self._data_key)
        writer = EncryptedArchive(target, self._root_key, write_key=key)
        items = Replay(reader, self.window.chain, time).as_base()
        while versions := take_object(items):
            run.count("0", versions, write_object(writer, run.next_name(root, "0"), versions))
            size_bytes += sum(record_size(record) for _, _, record in versions)
            on_progress(int(100 * fraction_before(versions[-1][0])), 100)
        chain = Chain(root, [Base(run, time, time)], [], time)
        final = replace(backup, chain=chain, items=run.versions, size_bytes=size_bytes, is_encrypted=bool(version))
        write_manifest(EncryptedArchive(target, self._root_key, write_key=version), final)

    def _data_key(self, key: WrappedKey) -> UsableKey:
        if key.id not in self._data_keys:
            try:
                self._data_keys[key.id] = UsableKey(key, self._decrypt(key))
            except (KmsRefused, KmsUnavailable, NotAuthentic, ValueError, KeyError, TypeError) as error:
                raise Damaged(f"the KMS key {key.arn} cannot be used: {error}") from error
        return self._data_keys[key.id]

    def _decrypt(self, key: WrappedKey) -> bytes:
        """Decrypt a data key with the external KMS, or with the archive's copy of the built-in KMS's key."""
        if self._kms.endpoint:
            return asyncio.run(external_kms(self._kms).decrypt(key.arn, key.blob, key.context))
        if (name := name_of_copy(key.blob)) is None:
            raise KmsUnavailable("it belongs to an external KMS, so set kms.endpoint")
        wrapped = b64decode(orjson.loads(stored_object(self._store, name))["wrapped_secret"])
        with needing_root_key():
            secret = self._root_key.unwrap(wrapped, key_secrets.context_of(key.arn))
        return ciphertexts.decrypt(secret, key.blob, key.context)
