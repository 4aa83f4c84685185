"""The archive that `--from` names: read without its cluster, and copied from into this cluster's.

Invariant: nothing is written to it, and a manifest that cannot be read hides no other backup.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from archive.locations import open_store, stores_of
from archive.manifest import Manifest, backup_ids, copy_backup, read_manifest
from archive.runs import Damaged
from archive.stores import BadName, BucketMissing, StoreUnavailable
from cli.backup_lines import local_time, printable
from cli.backups.admin import BackupOperator, find_backup, id_of, region_of
from cli.backups.progress import bar
from cli.console import note
from local.console_api import Json
from local.errors import EXIT_USAGE, CommandError
from local.folder import DEFAULT_CONFIG, ClusterFolder, read_settings, settings_to_start
from runtime.clock import SystemClock
from topology.archive_settings import S3Settings

_FROM_HINT = "set --from to the directory or s3://bucket/prefix that contains `manifests`, such as data/archive"


@contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except (BadName, BucketMissing) as error:
        raise CommandError(printable(str(error)), hint=_FROM_HINT, exit_code=EXIT_USAGE) from error
    except StoreUnavailable as error:
        hint = "fix the error and try again; to use other S3 settings for --from, add --config FILE"
        raise CommandError(printable(str(error)), hint=hint) from error
    except Damaged as error:
        raise CommandError(printable(str(error)), hint="restore another backup, or another copy of this one") from error


def _s3_of(folder: ClusterFolder, config: Path | None) -> S3Settings:
    if config is not None:
        return read_settings(config).s3
    return (folder.settings() if folder.exists else settings_to_start(DEFAULT_CONFIG)).s3


def _row(manifest: Manifest) -> Json:
    """As the cluster reports its own."""
    same = ("arn", "name", "type", "created_ms", "moment_ms", "expires_ms", "items", "size_bytes")
    state = {"table_arn": manifest.table["TableArn"], "status": "AVAILABLE", "problem": "", "damage": ""}
    return {key: getattr(manifest, key) for key in same} | state


class OtherArchive:
    """Making it reads the manifests. Raises CommandError."""

    def __init__(self, url: str, folder: ClusterFolder, config: Path | None) -> None:
        self.backups: list[Json] = []
        # Why, for each manifest.
        self.unreadable: list[str] = []
        with _explained():
            self._store = open_store(url, _s3_of(folder, config), Path())
            for backup_id in backup_ids(self._store):
                try:
                    self.backups.append(_row(read_manifest(self._store, backup_id)))
                except Damaged as error:
                    self.unreadable.append(str(error))
                    note(f"warning: {error}")
        if not self.backups and not self.unreadable:
            raise CommandError(f"no backups found in {self._store}", hint=_FROM_HINT, exit_code=EXIT_USAGE)

    def find(self, given: str) -> Json:
        """The one backup with this name, id or ARN."""
        return find_backup(self.backups, given, "`backup list` with the same --from lists the available backups")

    def bring(self, backup: Json, operator: BackupOperator) -> None:
        """Return when the cluster has the backup."""
        if 0 < backup["expires_ms"] <= SystemClock.wall_ms():
            raise CommandError(f"the backup expired at {local_time(backup['expires_ms'])}", hint="choose another one")
        if any(one["arn"] == backup["arn"] and not one["damage"] for one in operator.fresh_report()["backups"]):
            return
        own = stores_of(operator.settings, operator.folder.path).archive
        try:
            with _explained(), bar(f"copying {backup['name']}") as move:
                copy_backup(read_manifest(self._store, id_of(backup)), self._store, own, move)
        except KeyboardInterrupt:
            note("copy interrupted; the restore was not started")
            raise
        note(printable(f"copied backup {backup['name']} to {own}"))
        hint = (
            "run this command on a machine that shares the archive with a router; "
            "if the backup was just deleted from this cluster, wait a few minutes"
        )
        operator.post("dynamodb/DescribeBackup", {"BackupArn": backup["arn"]}, region_of(backup), hints={"": hint})
