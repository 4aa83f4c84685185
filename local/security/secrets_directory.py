"""Gives a secure cluster a directory for its secrets outside its data directory, and moves existing secrets there.

    DATA.secrets/
        secrets.id      matches the record in the data directory (runtime.secrets_record)
        access.yaml
        certificates/   its ca.pem is a link to DATA/security/certificates/ca.pem
        fault-token, settings.json      with `up --regions`, in a subdirectory for each region

Invariants: a secret is deleted from the data directory only when it is durable outside, and every step can be repeated
after a crash. The secrets of another data directory are never used, changed or deleted.
"""

import glob
import json
import os
import secrets
import shutil
import stat
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Final

from local.base.errors import CommandError, usage_error
from local.data_dir.folder import ClusterFolder
from local.data_dir.stored_settings import secrets_path, write_settings
from local.security.preparation import prepare_files
from local.settings.security import DEFAULT_PATHS, SECURITY_DIRECTORY, is_secured, with_moved_paths
from runtime.fault_token import TOKEN_FILE
from runtime.files import write_atomically
from runtime.root_key import VARIABLE as ROOT_KEY_VARIABLE
from runtime.secret_files import DiskSecretFile
from runtime.secrets_record import RECORD_FILE, SecretsRecord, Stage, read_record
from runtime.system.files import sync_folder
from topology.settings.cluster import ClusterSettings
from topology.settings.functions import FunctionSettings
from topology.settings.secret_values import HIDDEN, hidden, revealed, secret_values
from wire.tls import CA_FILE

_ID_FILE: Final = "secrets.id"
_BUNDLE: Final = f"{DEFAULT_PATHS['certificates']}/{CA_FILE}"

Echo = Callable[[str], None]


def with_secrets_outside(
    root: ClusterFolder, wanted: Mapping[str, ClusterSettings], echo: Echo, *, is_stopped: bool
) -> dict[str, ClusterSettings]:
    """Return each region's settings with the paths and values of its secrets. Raises CommandError.

    If the cluster `is_stopped`, first create its secrets directory and move the secrets there.
    """
    before = read_record(root.path)
    if is_stopped and (before or any(map(is_secured, wanted.values())) or any(_old_files(root))):
        first = root.first_cluster()
        move_files(root, first.founding_settings() if first.exists else next(iter(wanted.values())), echo)
        for folder in _folders(root):
            advance(folder, Stage.RESTARTED)
            advance(folder, Stage.COMPLETE)
    if (record := read_record(root.path)) is None:
        return dict(wanted)
    moves = _moves(root, Path(record.directory))
    if before is not None and before.data == record.data:
        moves[Path(before.directory)] = Path(record.directory)
    found = {name: revealed(with_moved_paths(one, moves), root.region(name).path) for name, one in wanted.items()}
    for settings in found.values() if is_stopped else ():
        for key in DEFAULT_PATHS:
            if (path := getattr(settings.security, key)) and Path(path).resolve().is_relative_to(root.path):
                problem = f"security.{key} is inside the data directory, so a copy of the data would include {path}"
                raise usage_error(problem, f"move it out of {root.path}, and set security.{key} to its new path")
        values = secret_values(settings)
        # The regions' token is generated again.
        if lost := [key for key in values if values[key] == HIDDEN and key != "regions.token"]:
            echo(f"warning: {', '.join(lost)} cannot be found in the secrets; pass your settings file with --config")
    return found


def move_files(root: ClusterFolder, current: ClusterSettings, echo: Echo) -> None:
    """Move the access file and the certificates, leaving links for the running processes. Raises CommandError."""
    before, directory = read_record(root.path), secrets_path(root.path, current)
    known_id = before.id if before else _id_if_named(directory, current) or secrets.token_hex(16)
    if before and Path(before.data) == root.path and _belongs(Path(before.directory), known_id):
        directory = Path(before.directory)
    try:
        is_new = not _belongs(directory, known_id) and _create(root, directory, known_id, before, echo)
    except OSError as error:
        hint = f"make {root.path.parent} writable, or else the directory of the root key ({ROOT_KEY_VARIABLE})"
        raise CommandError(f"cannot create {directory} for the cluster's secrets: {error}", hint=hint) from error
    moves, files = _moves(root, directory), list(_old_files(root))
    if before is not None:
        moves[Path(before.directory)] = directory
    # The links of an earlier call are skipped. In a copy, they lead to the secrets of the original.
    files = [file for file in files if not (before and file.resolve().is_relative_to(before.directory))]
    targets = {file: _copy(file, directory / file.relative_to(root.path / SECURITY_DIRECTORY), echo) for file in files}
    for folder in (folder for folder in _folders(root) if folder.exists):
        settings = with_moved_paths(folder.founding_settings(), moves)
        write_settings(folder.settings_path, settings)
        paths = (Path(getattr(settings.security, key)) for key in DEFAULT_PATHS)
        if is_new and before and any(path.is_relative_to(directory) for path in paths):
            prepare_files(folder.members().applied_to(settings), creates=True)
    for folder in _folders(root):
        known = read_record(folder.path)
        _write_record(folder, root, directory, known_id, known.stage if known else Stage.LINKED)
    for file, target in targets.items():
        _link(file, target)
    publish_bundle(root)
    if targets:
        echo(f"moved the access file and the certificates to {directory}")


def advance(folder: ClusterFolder, stage: Stage) -> None:
    """Move the secrets that a cluster no longer needs in its data directory, if it has reached the previous stage."""
    record, root = read_record(folder.path), folder.regions_root or folder
    if record is None or record.stage < stage - 1 or Path(record.data) != folder.path:
        return
    token = folder.path / TOKEN_FILE
    if stage is Stage.COMPLETE and token.exists():
        DiskSecretFile(Path(record.directory, record.region, TOKEN_FILE)).update(lambda _: token.read_text())
    _save(replace(record, stage=max(record.stage, stage)))
    # The regions share these files.
    records = [read_record(one.path) for one in root.regions().values() or [root]]
    if all(one and one.stage >= Stage.RESTARTED for one in records):
        for link in filter(Path.is_symlink, list(_old_files(root))):
            link.unlink()
        for directory, _, _ in (entry for path in _moves(root, root.path) for entry in path.walk(top_down=False)):
            with suppress(OSError):
                directory.rmdir()
    if stage is Stage.COMPLETE and folder.exists:
        token.unlink(missing_ok=True)
        write_settings(folder.settings_path, folder.founding_settings())
        if (routers := folder.path / "routers.yaml").exists():
            write_settings(
                routers, folder.founding_settings().model_copy(update={"routers": folder.settings().routers})
            )
        for path in folder.path.glob("functions/*.json"):
            # The router reports a damaged definition.
            with suppress(ValueError):
                function = hidden(FunctionSettings.model_validate_json(path.read_bytes()), folder.path)
                write_atomically(path, function.model_dump_json() + "\n", mode=0o600)


def share_secrets(root: ClusterFolder, folder: ClusterFolder) -> None:
    """Let a new region use the secrets directory of `root`, if there is one."""
    if (record := read_record(root.path)) and read_record(folder.path) is None:
        _write_record(folder, root, Path(record.directory), record.id, Stage.COMPLETE)


def publish_bundle(root: ClusterFolder) -> None:
    """Keep the public trust bundle in the data directory, where clients find it, and link to it from the secrets."""
    if (record := read_record(root.path)) is None or Path(record.data) != root.path:
        return
    own, public = Path(record.directory, "certificates", CA_FILE), root.path / _BUNDLE
    if own.parent.is_symlink() or public.parent.resolve() != public.parent:
        return
    if own.is_file(follow_symlinks=False):
        public.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(public, own.read_text())
    if public.exists() and own.parent.exists():
        _link(own, public)


def _folders(root: ClusterFolder) -> list[ClusterFolder]:
    return [root, *(folder for folder in root.regions().values() if folder.path.exists())]


def _belongs(directory: Path, known_id: str) -> bool:
    return os.path.isfile(directory / _ID_FILE) and (directory / _ID_FILE).read_text() == known_id


def _id_if_named(directory: Path, settings: ClusterSettings) -> str | None:
    """Return the id of a secrets directory that the settings use, so that it is kept even without a record."""
    is_named = any(Path(getattr(settings.security, key)).parent == directory for key in DEFAULT_PATHS)
    return (directory / _ID_FILE).read_text() if is_named and os.path.isfile(directory / _ID_FILE) else None


def _create(root: ClusterFolder, directory: Path, known_id: str, before: SecretsRecord | None, echo: Echo) -> bool:
    """Create the secrets directory, or take it along if the data directory was renamed. Returns whether it is new."""
    if (directory / _ID_FILE).exists():
        aside = directory.rename(f"{directory}-{secrets.token_hex(4)}")
        echo(f"{directory} held the secrets of another cluster, which are now in {aside}")
    directory.parent.mkdir(mode=stat.S_IRWXU, parents=True, exist_ok=True)
    if before is not None and not directory.exists():
        original = Path(before.data)
        # The inode alone does not tell: a snapshot has it too, and a restored copy may have taken the original's place.
        there = read_record(original) if os.path.exists(original) else None
        is_renamed = before.inode == root.path.stat().st_ino and not (there and there.id == known_id)
        for known in map(Path, glob.glob(f"{glob.escape(before.directory)}*")):
            if (original == root.path or is_renamed) and _belongs(known, known_id):
                shutil.move(known, directory)
                echo(f"moved the secrets from {known} to {directory}")
                return False
    directory.mkdir(mode=stat.S_IRWXU, exist_ok=True)
    if directory.lstat().st_uid != os.geteuid():
        raise PermissionError("it belongs to another user")
    directory.chmod(stat.S_IRWXU)
    write_atomically(directory / ".gitignore", "*\n")
    write_atomically(directory / _ID_FILE, known_id)
    sync_folder(directory.parent)
    if before is not None:
        cause = "are missing" if Path(before.data) == root.path else f"belong to {before.data}"
        echo(f"warning: the secrets in {before.directory} {cause}, so this cluster gets new ones")
        echo(f"to get the old users and certificates back, stop it and replace {directory} with a copy of them")
    return True


def _moves(root: ClusterFolder, directory: Path) -> dict[Path, Path]:
    """Map the default paths in the data directory to their new places, unless the user has linked them elsewhere."""
    access_file, certificates = (root.path / path for path in DEFAULT_PATHS.values())
    homes = {access_file: access_file.parent, certificates: certificates}
    return {path: directory / path.name for path, home in homes.items() if home.resolve() == home}


def _old_files(root: ClusterFolder) -> Iterator[Path]:
    """Yield the files and links at the default paths in the data directory, apart from the public trust bundle."""
    for path in _moves(root, root.path):
        for file in (path, *path.rglob("*")) if path.is_dir() else (path,):
            if file != root.path / _BUNDLE and (file.is_symlink() or file.is_file()):
                yield file


def _copy(file: Path, target: Path, echo: Echo) -> Path:
    """Copy a file or link durably, without replacing a different one. Returns the path of the copy."""
    if target.exists() and (file.is_symlink() or target.read_bytes() != file.read_bytes()):
        echo(f"warning: {file} is not used, because the cluster reads {target}")
        target = target.with_name(f"{target.name}.unused-{secrets.token_hex(4)}")
    target.parent.mkdir(mode=stat.S_IRWXU, parents=True, exist_ok=True)
    if file.is_symlink():
        _link(target, file.resolve())
    else:
        write_atomically(target, file.read_bytes(), stat.S_IMODE(file.stat().st_mode))
    for parent in target.parents[:5]:
        with suppress(PermissionError):
            sync_folder(parent)
    return target


def _link(path: Path, target: Path) -> None:
    temporary = path.with_name(f"{path.name}.new")
    temporary.unlink(missing_ok=True)
    temporary.symlink_to(target)
    temporary.replace(path)


def _write_record(folder: ClusterFolder, root: ClusterFolder, directory: Path, known_id: str, stage: int) -> None:
    region, inode = "" if folder.path == root.path else folder.path.name, folder.path.stat().st_ino
    _save(
        SecretsRecord(
            data=str(folder.path), inode=inode, directory=str(directory), id=known_id, region=region, stage=stage
        )
    )


def _save(record: SecretsRecord) -> None:
    write_atomically(Path(record.data, RECORD_FILE), json.dumps(asdict(record), indent=1) + "\n")
