"""The manifest of a backup, which has everything that any cluster needs to restore it. Blocking.

`manifests/<id>.json` holds {"format", "sha256", "backup"}. Invariant: a manifest is written after the objects that it
lists, and deleted before them. The manifest of an encrypted backup is accessed through an EncryptedArchive.

A recording for point-in-time recovery has a manifest too, next to its objects. It describes the restorable times from
`created_ms` to `moment_ms`, and is encrypted as a whole even while `is_encrypted` is still false.
"""

import hashlib
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

import orjson

from dynamo.arns import in_own_account
from runtime.root_key import RootKey
from services.archive.chain import Chain
from services.archive.encryption import EncryptedArchive, KeyUnavailable, WrappedKey, is_encrypted
from services.archive.runs import Damaged, decode_object, stored_object
from services.archive.stores import ObjectMissing, ObjectStore

FORMAT: Final = 1
BACKUP_ID: Final = re.compile(r"[0-9]{13,14}-[0-9a-f]{8}")
RECOVERY_PREFIX: Final = "recovery/"
# A recording's manifest is named after the writer's lease, so that a deposed worker cannot replace the newest one.
RECOVERY_MANIFEST: Final = "manifest-{:010}.json"
_PREFIX: Final = "manifests/"


@dataclass(slots=True)
class Manifest:
    """The description of one backup. The fields with defaults are final only once the backup is complete."""

    backup_id: str
    name: str
    # USER, SYSTEM or RECOVERY.
    type: str
    created_ms: int
    # The table's description as DescribeTable returns it, plus its TimeToLiveDescription.
    table: dict[str, Any]
    # 0 means that the backup never expires.
    expires_ms: int = 0
    # The backup includes all changes up to the end of this millisecond.
    moment_ms: int = 0
    items: int = 0
    size_bytes: int = 0
    chain: Chain | None = None
    # Whether the manifest and the runs are encrypted. The runs use `data_key` if it is set, and the root key otherwise.
    is_encrypted: bool = False
    data_key: WrappedKey | None = None

    @staticmethod
    def from_json(plain: dict[str, Any]) -> Manifest:
        chain, key = plain["chain"], plain.get("data_key")
        return Manifest(**{**plain, "chain": chain and Chain.from_json(chain), "data_key": key and WrappedKey(**key)})

    def to_json(self) -> dict[str, Any]:
        return asdict(self)

    @property
    def arn(self) -> str:
        """The BackupArn. It has this cluster's account, even if a cluster with another account took the backup."""
        return f"{in_own_account(self.table['TableArn'])}/backup/{self.backup_id}"

    def object_names(self) -> list[str]:
        chain = self.chain
        return [name for run in chain.runs for name in run.names(chain.root)] if chain else []


def backup_root(backup_id: str) -> str:
    return f"backups/{backup_id}/"


def manifest_name(backup_id: str) -> str:
    return f"{_PREFIX}{backup_id}.json"


def backup_ids(store: ObjectStore) -> list[str]:
    """Return the ids of all backups in an archive, oldest first."""
    found = [one.name.removeprefix(_PREFIX).removesuffix(".json") for one in store.list(_PREFIX)]
    return sorted(filter(BACKUP_ID.fullmatch, found))


def _digest(backup: object) -> str:
    return hashlib.sha256(orjson.dumps(backup)).hexdigest()


def write_manifest(store: ObjectStore, manifest: Manifest, name: str | None = None) -> None:
    """Write a backup's manifest, which commits the backup."""
    plain = manifest.to_json()
    document = {"format": FORMAT, "sha256": _digest(plain), "backup": plain}
    store.put(name or manifest_name(manifest.backup_id), orjson.dumps(document, option=orjson.OPT_INDENT_2))


def read_manifest(store: ObjectStore, backup_id: str, name: str | None = None) -> Manifest:
    """Read and verify a backup's manifest. Raises Damaged."""
    name = name or manifest_name(backup_id)
    try:
        document = orjson.loads(store.get(name))
        if document["format"] > FORMAT:
            raise Damaged(f"{name} has format {document['format']}, which requires a newer version of Trizone")
        manifest = Manifest.from_json(document["backup"])
        if document["sha256"] == _digest(document["backup"]) and manifest.backup_id == backup_id:
            return manifest
    except ObjectMissing:
        raise Damaged(f"{name} is missing") from None
    except ValueError, KeyError, TypeError:
        pass
    raise Damaged(f"{name} is damaged")


def copy_backup(
    manifest: Manifest,
    source: ObjectStore,
    target: ObjectStore,
    root_key: RootKey,
    on_object: Callable[[int, int], object] = lambda _done, _total: None,
    *,
    encrypt_with: str | None = None,
) -> None:
    """Copy a backup's stored objects into another archive. Raises Damaged.

    An object that is encrypted with a KMS key is verified only by its checksum, because a restore authenticates it
    later. If `encrypt_with` names a version of the root key, plaintext objects are encrypted with that version during
    the copy.
    """
    names, reader = manifest.object_names(), EncryptedArchive(source, root_key)
    writer = EncryptedArchive(target, root_key, write_key=encrypt_with)
    for done, name in enumerate(names, start=1):
        data = stored_object(source, name)
        if manifest.is_encrypted and not is_encrypted(data):
            raise Damaged(f"{name} is damaged: it is not encrypted")
        with suppress(KeyUnavailable):
            decode_object(name, reader.decrypt(name, data))
        (target if is_encrypted(data) else writer).put(name, data)
        on_object(done, len(names))
    if encrypt_with is None:
        name = manifest_name(manifest.backup_id)
        target.put(name, stored_object(source, name))
    else:
        write_manifest(writer, replace(manifest, is_encrypted=True))
