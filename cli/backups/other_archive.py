"""Reads the archive that `--from` names without its cluster, and copies backups from it into this cluster's archive.

Invariants: the source archive is never written to. An unreadable manifest does not hide other backups.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from cli.backup_lines import local_time
from cli.backups.admin import BackupOperator, find_backup, id_of, region_of
from cli.backups.progress import bar
from cli.console import note
from dynamo.arns import in_own_account
from local.base.errors import EXIT_USAGE, CommandError
from local.data_dir.folder import DEFAULT_CONFIG, ClusterFolder, read_settings, settings_to_start
from local.security.root_key import key_path
from runtime.clock import SystemClock
from runtime.json_type import Json
from runtime.root_key import VARIABLE, open_root_key
from runtime.texts import printable
from services.archive.encryption import EncryptedArchive, KeyUnavailable
from services.archive.locations import open_store, stores_of
from services.archive.manifest import Manifest, backup_ids, copy_backup, read_manifest
from services.archive.runs import Damaged
from services.archive.stores import BadName, BucketMissing, ObjectMissing, ObjectStore, StoreUnavailable
from topology.settings.cluster import ClusterSettings

_FROM_HINT = "set --from to the directory or s3://bucket/prefix that contains `manifests`, such as data/archive"
_ROOT_KEY_HINT = f"set security.root_key_file or {VARIABLE} to the root key of the cluster that made the backup"


@contextmanager
def _as_command_errors() -> Iterator[None]:
    try:
        yield
    except (BadName, BucketMissing) as error:
        raise CommandError(printable(str(error)), hint=_FROM_HINT, exit_code=EXIT_USAGE) from error
    except KeyUnavailable as error:
        raise CommandError(printable(str(error)), hint=_ROOT_KEY_HINT) from error
    except StoreUnavailable as error:
        hint = "fix the error and try again; to use other S3 settings for --from, add --config FILE"
        raise CommandError(printable(str(error)), hint=hint) from error
    except Damaged as error:
        raise CommandError(printable(str(error)), hint="restore another backup, or another copy of this one") from error


def _settings_of(folder: ClusterFolder, config: Path | None) -> ClusterSettings:
    if config is not None:
        return read_settings(config)
    return folder.settings() if folder.exists else settings_to_start(DEFAULT_CONFIG)


def _copy_kms_key(manifest: Manifest, source: ObjectStore, target: ObjectStore) -> None:
    """Copy the backup's key if the built-in KMS issued it. A missing key is left for the restore to report."""
    if manifest.data_key is None:
        return
    # Deferred, because it loads most of the router.
    from services.kms.escrow import name_of_copy

    name = name_of_copy(manifest.data_key.blob)
    if name is not None and not any(target.list(name)):
        with suppress(ObjectMissing):
            target.put(name, source.get(name))


def _row(manifest: Manifest) -> Json:
    """Convert a manifest to a row of the backup report, as the cluster that made the backup would."""
    same = ("name", "type", "created_ms", "moment_ms", "expires_ms", "items", "size_bytes")
    state = {"table_arn": manifest.table["TableArn"], "status": "AVAILABLE", "problem": "", "damage": ""}
    arn = f"{state['table_arn']}/backup/{manifest.backup_id}"
    return {"arn": arn} | {key: getattr(manifest, key) for key in same} | state


class OtherArchive:
    """Another cluster's archive. The constructor reads all manifests and can raise CommandError."""

    def __init__(self, url: str, folder: ClusterFolder, config: Path | None) -> None:
        self.backups: list[Json] = []
        # One error message for each manifest that could not be read.
        self.unreadable: list[str] = []
        self._key_problem = ""
        settings = _settings_of(folder, config)
        self._root_key = open_root_key(str(key_path(folder, settings)))
        with _as_command_errors():
            self._store = open_store(url, settings.s3, Path())
            self._manifests = EncryptedArchive(self._store, self._root_key)
            for backup_id in backup_ids(self._store):
                try:
                    self.backups.append(_row(read_manifest(self._manifests, backup_id)))
                except Damaged as error:
                    self._skip(str(error))
                except KeyUnavailable as error:
                    self._key_problem = printable(f"backup {backup_id} is encrypted and cannot be read: {error}")
                    self._skip(self._key_problem)
        if not self.backups and not self.unreadable:
            raise CommandError(f"no backups found in {self._store}", hint=_FROM_HINT, exit_code=EXIT_USAGE)

    def _skip(self, reason: str) -> None:
        self.unreadable.append(reason)
        note(f"warning: {reason}")

    def find(self, given: str) -> Json:
        """Return the one backup with this name, id or ARN. Its `arn` is changed to the one it will have in this
        cluster.
        """
        if self._key_problem and not any(given in (one["name"], one["arn"], id_of(one)) for one in self.backups):
            raise CommandError(self._key_problem, hint=_ROOT_KEY_HINT)
        backup = find_backup(self.backups, given, "`backup list` with the same --from lists the available backups")
        return backup | {"arn": in_own_account(backup["arn"])}

    def copy_to_cluster(self, backup: Json, operator: BackupOperator) -> None:
        """Copy a backup into the cluster's archive unless an intact copy exists. Check that the cluster lists it."""
        if 0 < backup["expires_ms"] <= SystemClock.wall_ms():
            raise CommandError(f"the backup expired at {local_time(backup['expires_ms'])}", hint="choose another one")
        known: Json = next((one for one in operator.fresh_report()["backups"] if one["arn"] == backup["arn"]), {})
        if known and not known["damage"]:
            return
        # If the cluster has encrypted its own copy, it would treat a plaintext replacement as damaged.
        version = operator.post("encryption")["RootKeyId"] if known.get("is_encrypted") else None
        own = stores_of(operator.settings, operator.folder.path).archive
        try:
            with _as_command_errors(), bar(f"copying {backup['name']}") as move:
                manifest = read_manifest(self._manifests, id_of(backup))
                _copy_kms_key(manifest, self._store, own)
                copy_backup(manifest, self._store, own, self._root_key, move, encrypt_with=version)
        except KeyboardInterrupt:
            note("copy interrupted; the restore was not started")
            raise
        note(printable(f"copied backup {backup['name']} to {own}"))
        hint = (
            "run this command on a machine that shares the archive with a router; "
            "if the backup was just deleted from this cluster, wait a few minutes"
        )
        operator.post("dynamodb/DescribeBackup", {"BackupArn": backup["arn"]}, region_of(backup), hints={"": hint})
