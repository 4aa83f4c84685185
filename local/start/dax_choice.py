"""Applies `--dax` and `--no-dax` to a cluster's settings.

Invariants: `--dax` stays in effect for a data directory until `--no-dax` is given. The list of cache nodes does not
change while any process runs, because routers and cache nodes read the list only when they start.
"""

from collections.abc import Collection
from typing import Final

from local.base.errors import EXIT_USAGE, CommandError
from local.data_dir.folder import ClusterFolder
from runtime.files import write_atomically
from topology.settings.cluster import ClusterSettings
from topology.settings.dax import DaxSettings, built_in_cache_nodes

# This file exists in the data directory from `--dax` until `--no-dax`.
_MARKER: Final = "dax.enabled"


def with_dax(folder: ClusterFolder, wanted: ClusterSettings, choice: bool | None) -> ClusterSettings:
    """Apply `--dax` (True), `--no-dax` (False) or neither (None). Raises CommandError."""
    if choice is False:
        # Drop the whole section, so that versions without DAX can read the settings again.
        return wanted.model_copy(update={"dax": DaxSettings()})
    if wanted.dax.nodes or not (choice or (folder.path / _MARKER).exists()):
        return wanted
    nodes = built_in_cache_nodes([node.az for node in wanted.nodes])
    if used := [node.id for node in nodes if node.id in wanted.zones]:
        raise CommandError(
            f"cannot add cache node {used[0]}: another process has that id",
            hint="list cache nodes with other ids under dax.nodes in the settings file",
            exit_code=EXIT_USAGE,
        )
    return wanted.model_copy(update={"dax": wanted.dax.model_copy(update={"nodes": nodes})})


def remember_dax(folder: ClusterFolder, choice: bool | None) -> None:
    if choice:
        write_atomically(folder.path / _MARKER, "`trizone up` starts cache nodes until it is run with --no-dax.\n")
    elif choice is not None:
        (folder.path / _MARKER).unlink(missing_ok=True)


def require_same_cache_nodes(folder: ClusterFolder, resolved: ClusterSettings, running: Collection[str]) -> None:
    """Raises CommandError if the processes in `running` were started with other cache nodes."""
    if running and folder.founding_settings().dax.nodes != resolved.dax.nodes:
        raise CommandError(
            "cannot add, remove or change cache nodes while the cluster is running",
            hint=f"stop it with `{(folder.regions_root or folder).commands.down}`, then run this command again",
            exit_code=EXIT_USAGE,
        )
