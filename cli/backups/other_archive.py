"""Reads the archive that `--from` names without its cluster, and copies backups from it into this cluster's archive.

Invariants: the source archive is never written to. An unreadable manifest does not hide other backups.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from cli.backup_lines import local_time
from cli.backups.admin import BackupOperator, find_backup, id_of, region_of, rows_of_table
from cli.backups.listing import window
from cli.backups.progress import bar
from cli.console import note
from dynamo.arns import in_own_account
from local.base.errors import EXIT_USAGE, CommandError
from local.data_dir.folder import ClusterFolder
from local.security.root_key import root_key_of
from local.settings.config_file import DEFAULT_CONFIG, read_settings, settings_to_start
from runtime.clock import SystemClock
from runtime.json_type import Json
from runtime.root_key import VARIABLE
from runtime.texts import printable
from services.archive.encryption import EncryptedArchive, KeyUnavailable
from services.archive.locations import open_store, stores_of
from services.archive.manifest import RECOVERY_PREFIX, Manifest, backup_ids, copy_backup, read_manifest
from services.archive.runs import Damaged
from services.archive.stores import BadName, BucketMissing, ObjectMissing, ObjectStore, StoreUnavailable
from topology.settings.cluster import ClusterSettings

if TYPE_CHECKING:
    from cli.backups.other_recovery import OtherRecovery

_FROM_HINT = "set --from to the directory or s3://bucket/prefix with `manifests` or `recovery`, such as data/archive"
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
        raise CommandError(printable(str(error)), hint="restore another backup, time or copy of the archive") from error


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

    def __init__(self, url: str, folder: ClusterFolder, config: Path | None, *, with_recovery: bool) -> None:
        self.backups: list[Json] = []
        # One error message for each manifest that could not be read.
        self.unreadable: list[str] = []
        self._key_problem = ""
        self.recoveries: list[Json] = []
        self._recordings: dict[str, OtherRecovery] = {}
        settings = _settings_of(folder, config)
        self._root_key = root_key_of(folder, settings)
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
            objects = self._store.list(RECOVERY_PREFIX) if with_recovery else ()
            for root in sorted({one.name.rpartition("/")[0] + "/" for one in objects if one.name.count("/") == 3}):
                self._add_recovery(root, settings)
        if not (self.backups or self.recoveries or self.unreadable):
            raise CommandError(f"no backups found in {self._store}", hint=_FROM_HINT, exit_code=EXIT_USAGE)

    def _add_recovery(self, root: str, settings: ClusterSettings) -> None:
        # Deferred, because it loads most of the router.
        from cli.backups.other_recovery import OtherRecovery

        try:
            recovery = OtherRecovery(self._store, root, self._root_key, settings.kms)
        except (Damaged, KeyUnavailable) as error:
            self._skip(printable(f"the recovery data in {root} cannot be restored: {error}"))
        else:
            self._recordings[recovery.window.recording_id] = recovery
            self.recoveries.append(recovery.row())
            if damage := next((run.damage for run in recovery.window.chain.runs if run.damage), None):
                self._skip(printable(damage))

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

    def copy_time_to_cluster(self, given: str, region: str, time_ms: int | None, operator: BackupOperator) -> Json:
        """Give the cluster a backup of a table at a time, or at the latest one. `given` is a name, an ARN or an id."""
        rows = [row for row in self.recoveries if row["id"] == given] or rows_of_table(self.recoveries, region, given)
        if len(rows) != 1:
            text = f"{self._store} has {len(rows) or 'no'} restorable recovery histories of {given} in {region}"
            hint = "`backup list` with the same --from lists them; you can give an ID instead of the table's name"
            raise CommandError(printable(text), hint=hint, exit_code=EXIT_USAGE)
        recovery = self._recordings[rows[0]["id"]]
        if time_ms is not None and not recovery.window.contains(time_ms):
            text = f"{given} can be restored from {' to '.join(window(rows[0]))} (local time)"
            raise CommandError(printable(text), hint="use a time in that range, or latest", exit_code=EXIT_USAGE)
        if refusal := time_ms and recovery.window.clock_refusal(time_ms):
            raise CommandError(refusal, hint="for example, use --at latest", exit_code=EXIT_USAGE)
        manifest = recovery.backup_at(min(time_ms or recovery.window.latest_ms, recovery.window.latest_ms))
        backup = _row(manifest) | {"arn": manifest.arn}
        self.copy_to_cluster(backup, operator, (recovery, manifest))
        return backup

    def copy_to_cluster(
        self, backup: Json, operator: BackupOperator, made_from: tuple[OtherRecovery, Manifest] | None = None
    ) -> None:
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
                recovery, manifest = made_from or (None, read_manifest(self._manifests, id_of(backup)))
                _copy_kms_key(manifest, self._store, own)
                if recovery is None:
                    copy_backup(manifest, self._store, own, self._root_key, move, encrypt_with=version)
                else:
                    recovery.write_backup(manifest, own, version, move)
        except KeyboardInterrupt:
            note("copy interrupted; the restore was not started")
            raise
        note(printable(f"copied backup {backup['name']} to {own}"))
        hint = (
            "run this command on a machine that shares the archive with a router; "
            "if the backup was just deleted from this cluster, wait a few minutes"
        )
        operator.post("dynamodb/DescribeBackup", {"BackupArn": backup["arn"]}, region_of(backup), hints={"": hint})
