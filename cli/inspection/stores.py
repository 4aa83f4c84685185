"""Finds the nodes' directories in a data directory, and opens the stores of stopped nodes read-only.

Invariants: a running node is rejected, because its files would change while they are read. Nothing in the data
directory is changed.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from cli.console import note
from cli.inspection.names import Names
from cli.inspection.reading import SalvageReader
from cli.inspection.replicas import partitions_in, read_catalog, retired_in
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.data_dir.folder import ClusterFolder
from local.data_dir.relocation import with_own_nodes
from local.security.root_key import CannotDecrypt, cannot_decrypt, is_encrypted, root_key_of
from node.encryption.store import open_reader
from node.membership.home import STORE
from node.storage.errors import StoreError
from node.storage.linked_folder import lock_holder
from node.storage.rocks import RocksView
from replication.ports import StoreReader
from runtime.files import read_limited
from runtime.root_key import RootKeyUnavailable
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import SettingsError, load_settings
from wire import catalog_pb2

NODES = "nodes"


def node_folders(data: Path) -> dict[str, Path]:
    """Return all node directories by name, including those that were set aside. Raises CommandError if none exist."""
    # A node that was added later has its store in a subdirectory.
    configured = {path.parent.name: path.with_name(STORE) for path in (data / NODES).glob("*/node.json")}
    if settings := _configured(data):
        configured |= {node.id: data / node.data_folder for node in settings.nodes}
    # Also search the default location, so that this works without readable settings.
    candidates = {path.name: path for path in (data / NODES).glob("*")} | configured
    for name, path in configured.items():
        prefix = name if path.name == STORE else path.name
        candidates |= {prefix + one.name.removeprefix(path.name): one for one in path.parent.glob(f"{path.name}.*")}
    found = {name: path for name, path in sorted(candidates.items()) if path.is_dir()}
    if not found:
        raise CommandError(
            f"no node data found in {data}",
            hint="use --data DIR to specify the cluster's data directory, which contains cluster.yaml and nodes/",
        )
    return found


def _configured(data: Path) -> ClusterSettings | None:
    try:
        return with_own_nodes(load_settings(read_limited(data / "cluster.yaml"), "cluster.yaml"), data)
    except OSError, SettingsError:
        return None


def is_set_aside(name: str) -> bool:
    """Whether this directory was set aside (`n1.damaged-...`, `n1.lost-...`) and is no longer used by a node."""
    return "." in name


@contextmanager
def open_node_store(data: Path, name: str, on_damage: Callable[[str], None] = note) -> Iterator[SalvageReader]:
    """Open a node's store read-only. `on_damage` is called with each finding of damage.

    Raises CommandError if the store does not exist, is in use or cannot be opened.
    """
    folders = node_folders(data)
    folder = folders.get(name)
    if folder is None:
        raise CommandError(
            f"no data for node {name!r} in {data}", hint=f"known nodes: {', '.join(folders)}", exit_code=EXIT_USAGE
        )
    refuse_running(data, name, folder)
    try:
        view = RocksView(folder)
    except StoreError as error:
        raise CommandError(
            str(error), hint=f"run `{TRIZONE} doctor{ClusterFolder(data).option}` to check the data directory"
        ) from error
    try:
        yield SalvageReader(_decrypted(view, data, name, folder), view.findings, on_damage)
        # If the node started in the meantime, it may have deleted files, so the results cannot be trusted.
        refuse_running(data, name, folder)
    finally:
        view.close()


def _decrypted(view: RocksView, data: Path, name: str, folder: Path) -> StoreReader:
    """Return a reader that decrypts the store if needed. Raises CannotDecrypt if its keys are unavailable."""
    try:
        return open_reader(view, folder, root_key_of(ClusterFolder(data), _configured(data)))
    except RootKeyUnavailable as error:
        raise cannot_decrypt([name], error) from error
    except StoreError as error:
        if not is_encrypted(folder):
            # The damage is reported when the data is read.
            return view
        hint = f"run `{TRIZONE} start {name}{ClusterFolder(data).option}`; the node rebuilds from its peers"
        raise CannotDecrypt(f"cannot decrypt the data of {name}: {error}", hint=hint) from error


def open_replica_stores(data: Path, views: ExitStack) -> dict[int, dict[str, SalvageReader]]:
    """Open the current nodes' stores until `views` is closed, and group them by partition. Raises CommandError."""
    found: dict[int, dict[str, SalvageReader]] = {}
    removed = ClusterFolder(data).members().removed_nodes
    for name in node_folders(data):
        if not is_set_aside(name) and name not in removed:
            view = views.enter_context(open_node_store(data, name))
            for partition in set(partitions_in(view)).difference(retired_in(view)):
                found.setdefault(partition, {})[name] = view
    return found


def is_stopped(data: Path) -> bool:
    """Whether the directory holds stores, none of which is in use. It holds none if the nodes run elsewhere."""
    try:
        return all(lock_holder(folder) is None for folder in node_folders(data).values())
    except CommandError:
        if ClusterFolder(data).exists:
            return False
        raise


def names_for(data: Path, view: SalvageReader) -> Names:
    """Return the names from this node's catalog or, if it has none, from the newest catalog in the data directory."""
    return Names(read_catalog(view) or newest_catalog(data))


def newest_catalog(data: Path) -> catalog_pb2.Catalog:
    """Return the newest catalog that any stopped node has, or an empty catalog if none can be read."""
    found = [catalog_pb2.Catalog()]
    for name, folder in node_folders(data).items():
        if is_set_aside(name) or lock_holder(folder) is not None:
            continue
        # A damaged node must not prevent the inspection of the others.
        with suppress(CommandError), open_node_store(data, name, on_damage=ignore_damage) as other:
            found.append(read_catalog(other) or found[0])
    return max(found, key=lambda one: one.version)


def ignore_damage(finding: str) -> None:
    """An `on_damage` callback for stores that are opened only to look something up."""


def refuse_running(data: Path, name: str, folder: Path) -> None:
    """Raise CommandError if a process has this node's store open."""
    pid = lock_holder(folder)
    if pid is not None:
        who = f" (pid {pid})" if pid else ""
        option = ClusterFolder(data).option
        raise CommandError(
            f"node {name} is running{who}; only stopped nodes can be inspected",
            hint=f"run `{TRIZONE} stop {name}{option}` or `{TRIZONE} down{option}` first, "
            f"or use `{TRIZONE} status{option}` to see the running cluster",
        )
