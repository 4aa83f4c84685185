"""The manifest of a backup: all that a cluster needs to restore it, also one that has never seen the table. Blocking.

`manifests/<id>.json` holds {"format", "sha256", "backup"}. Invariant: it is written behind the objects that it names
and deleted before them.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import orjson

from archive.chain import Chain
from archive.runs import Damaged, read_object
from archive.stores import ObjectMissing, ObjectStore

FORMAT: Final = 1
BACKUP_ID: Final = re.compile(r"[0-9]{13,14}-[0-9a-f]{8}")
_PREFIX: Final = "manifests/"


@dataclass(slots=True)
class Manifest:
    """One backup. What has a default is known when it is whole."""

    backup_id: str
    name: str
    # USER or SYSTEM.
    type: str
    created_ms: int
    # As DescribeTable says it, and TimeToLiveDescription.
    table: dict[str, Any]
    # 0: never.
    expires_ms: int = 0
    # It has the changes up to the end of this millisecond.
    moment_ms: int = 0
    items: int = 0
    size_bytes: int = 0
    chain: Chain | None = None

    @staticmethod
    def from_json(plain: dict[str, Any]) -> Manifest:
        """The reverse of dataclasses.asdict."""
        return Manifest(**plain | {"chain": plain["chain"] and Chain.from_json(plain["chain"])})

    @property
    def arn(self) -> str:
        """BackupArn."""
        return f"{self.table['TableArn']}/backup/{self.backup_id}"

    def object_names(self) -> list[str]:
        """Of all that it needs."""
        chain = self.chain
        return [name for run in chain.runs for name in run.names(chain.root)] if chain else []


def backup_root(backup_id: str) -> str:
    """What the names of a backup's objects begin with."""
    return f"backups/{backup_id}/"


def manifest_name(backup_id: str) -> str:
    return f"{_PREFIX}{backup_id}.json"


def backup_ids(store: ObjectStore) -> list[str]:
    """Of all backups in an archive, oldest first."""
    found = [one.name.removeprefix(_PREFIX).removesuffix(".json") for one in store.list(_PREFIX)]
    return sorted(filter(BACKUP_ID.fullmatch, found))


def _digest(backup: object) -> str:
    return hashlib.sha256(orjson.dumps(backup)).hexdigest()


def write_manifest(store: ObjectStore, manifest: Manifest) -> None:
    """From now on the backup exists."""
    whole = {"format": FORMAT, "sha256": _digest(manifest), "backup": manifest}
    store.put(manifest_name(manifest.backup_id), orjson.dumps(whole, option=orjson.OPT_INDENT_2))


def read_manifest(store: ObjectStore, backup_id: str) -> Manifest:
    """Raises Damaged."""
    name = manifest_name(backup_id)
    try:
        whole = orjson.loads(store.get(name))
        if whole["format"] > FORMAT:
            raise Damaged(f"{name} has format {whole['format']}, which requires a newer version of Trizone")
        manifest = Manifest.from_json(whole["backup"])
        if whole["sha256"] == _digest(whole["backup"]) and manifest.backup_id == backup_id:
            return manifest
    except ObjectMissing:
        raise Damaged(f"{name} is missing") from None
    except (ValueError, KeyError, TypeError):
        pass
    raise Damaged(f"{name} is damaged")


def copy_backup(
    manifest: Manifest,
    source: ObjectStore,
    target: ObjectStore,
    on_object: Callable[[int, int], object] = lambda _done, _total: None,
) -> None:
    """Bring a backup into another archive, checked. Raises Damaged."""
    names = manifest.object_names()
    for done, name in enumerate(names, start=1):
        target.put(name, read_object(source, name)[0])
        on_object(done, len(names))
    write_manifest(target, manifest)
