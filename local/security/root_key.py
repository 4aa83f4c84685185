"""Finds the root key of a data directory, and checks it before a process is started.

Invariant: nothing here creates, changes or deletes a key or a store.
"""

import os
from collections.abc import Collection, Iterable
from pathlib import Path

from local.base.errors import EXIT_USAGE, CommandError
from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import local_nodes
from local.data_dir.stored_settings import secrets_beside
from node.encryption.keys import FILE_NAME, check_store_keys
from runtime.files import write_atomically
from runtime.root_key import COPY_VARIABLE, VARIABLE, RootKey, RootKeyUnavailable, TwoCopies, root_key_path
from runtime.secret_files import DiskSecretFile
from runtime.secrets_record import read_record
from topology.settings.cluster import ClusterSettings

# The file in the data directory that stores the root key path from the environment of `trizone up`.
_REMEMBERED = "root-key-path"


class CannotDecrypt(CommandError):
    """The root key or a store's own key file is missing or wrong."""


def _chosen(folder: ClusterFolder, settings: ClusterSettings | None) -> str:
    """Return the root key path from the settings, the environment or an earlier `up`, or "" for the default."""
    if given := (settings.security.root_key_file if settings else "") or os.environ.get(VARIABLE):
        return given
    try:
        return os.fsdecode((folder.path / _REMEMBERED).read_bytes()).removesuffix("\n")
    except FileNotFoundError, NotADirectoryError:
        return ""


def key_path(folder: ClusterFolder, settings: ClusterSettings | None) -> Path:
    """The root key file of this cluster. `settings` is None if they cannot be read."""
    return root_key_path(_chosen(folder, settings))


def copy_beside(root: ClusterFolder) -> Path:
    return secrets_beside(root.path) / "root.key"


def copy_path(folder: ClusterFolder, settings: ClusterSettings | None) -> Path | None:
    """The second copy of the root key, or None if it has none, as when the user chose where to keep the key."""
    if _chosen(folder, settings):
        given = os.environ.get(COPY_VARIABLE)
        return Path(given) if given and not (settings and settings.security.root_key_file) else None
    path = copy_beside(root := folder.regions_root or folder)
    if os.path.exists(path.parent):
        # In a shared directory such as /tmp, another user could plant a key.
        if (owner := path.parent.lstat().st_uid) != os.geteuid() and not (
            root.path.exists() and owner == root.path.stat().st_uid
        ):
            return None
    elif (record := read_record(root.path)) and Path(record.data) != root.path:
        # The data directory was renamed. `up` moves its secrets here, unless the name is taken.
        return None
    stores = (settings.archive.url, settings.s3.buckets_folder) if settings else ()
    return None if any(store and path.is_relative_to(os.path.realpath(store)) for store in stores) else path


def root_key_of(folder: ClusterFolder, settings: ClusterSettings | None) -> RootKey:
    """The cluster's root key, for reading. Only the cluster's processes repair its copies."""
    file, copy = DiskSecretFile(key_path(folder, settings)), copy_path(folder, settings)
    return RootKey(TwoCopies(file, DiskSecretFile(copy), repairs=False) if copy else file)


def remember_key_path(folder: ClusterFolder) -> None:
    """Store the root key path from the environment, so that commands in other shells find the key too."""
    if os.environ.get(VARIABLE):
        write_atomically(folder.path / _REMEMBERED, f"{root_key_path()}\n")


def _stores(folder: ClusterFolder, settings: ClusterSettings) -> dict[str, Path]:
    return {node.id: folder.path / node.data_folder for node in local_nodes(settings)}


def is_encrypted(store: Path) -> bool:
    """Whether the store in this directory needs the root key."""
    return os.path.isfile(store / FILE_NAME)


def encrypted_stores(folder: ClusterFolder, settings: ClusterSettings) -> dict[str, Path]:
    """Return the paths of the encrypted stores on this machine, by node id."""
    return {name: store for name, store in _stores(folder, settings).items() if is_encrypted(store)}


def cannot_decrypt(nodes: Iterable[str], error: RootKeyUnavailable) -> CannotDecrypt:
    """Convert an error of node.encryption, whose message has the form `cause; remedy`, to CannotDecrypt."""
    cause, _, remedy = str(error).rpartition("; ")
    return CannotDecrypt(f"cannot decrypt the data of {', '.join(nodes)}: {cause}", hint=remedy)


def require_outside(folder: ClusterFolder, settings: ClusterSettings, *, is_in_use: bool = False) -> None:
    """Raises CommandError if the root key is inside the data directory of the cluster or of one of its nodes."""
    # The default path may be inside the data directory of a cluster that never encrypts anything.
    if not (_chosen(folder, settings) or settings.security.encryption == "all" or is_in_use):
        return
    path = key_path(folder, settings)
    for directory in ((folder.regions_root or folder).path, *_stores(folder, settings).values()):
        refuse_inside(path, directory)


def refuse_inside(path: Path, directory: Path) -> None:
    """Raises CommandError if the root key at `path` is inside this data directory."""
    if Path(os.path.realpath(path)).is_relative_to(os.path.realpath(directory)):
        raise CommandError(
            f"the root key {path} is inside the data directory {directory}, so a copy of the data would include it",
            hint=f"set security.root_key_file or {VARIABLE} to a path outside it, and move any existing key there",
            exit_code=EXIT_USAGE,
        )


def require_matching(folder: ClusterFolder, settings: ClusterSettings, names: Collection[str]) -> None:
    """Raise CommandError unless the root key opens the stores of the processes `names`.

    Routers and new nodes have no store to test the key on. So if the cluster has any encrypted stores, the key must
    also open at least one of them.
    """
    root_key, stores = root_key_of(folder, settings), encrypted_stores(folder, settings)
    failures: dict[str, RootKeyUnavailable] = {}
    for name, store in stores.items():
        try:
            check_store_keys(store, root_key)
        except RootKeyUnavailable as error:
            failures[name] = error
    if failures and (failures.keys() & names or len(failures) == len(stores)):
        raise cannot_decrypt(failures, next(iter(failures.values())))


def require_root_key(folder: ClusterFolder, settings: ClusterSettings, names: Collection[str]) -> None:
    """Raises CommandError unless the processes `names` may start with this cluster's root key."""
    require_outside(folder, settings)
    require_matching(folder, settings, names)
