"""Shell completion of process names, AZs and partitions.

Invariants: completions come from the files in the data directory and never from a process, so Tab does not block.
Errors are suppressed, because they would be printed into the line that the user is typing.
"""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import typer

from local.base.errors import CommandError
from local.data_dir.folder import ClusterFolder, default_folder
from topology.settings.cluster import ClusterSettings

Completer = Callable[[typer.Context, str], list[str]]


def data_folder(context: typer.Context) -> Path:
    """Return the directory that `--data` names on the incomplete command line, or the default."""
    value = context.params.get("data")
    return default_folder() if value is None else Path(value)


def completer_for(values: Callable[[typer.Context], Iterable[Any]]) -> Completer:
    """Return a completer that offers the `values` that start with the typed text, or nothing after an error."""

    # typer decides what to pass from the types of the parameters.
    def complete(context: typer.Context, incomplete: str) -> list[str]:
        try:
            return [text for text in map(str, values(context)) if text.startswith(incomplete)]
        except CommandError, OSError, ValueError, LookupError:
            return []

    return complete


def _settings(context: typer.Context) -> ClusterSettings:
    return ClusterFolder(data_folder(context)).settings()


def _node_ids(context: typer.Context) -> list[str]:
    return [node.id for node in _settings(context).nodes]


def _process_names(context: typer.Context) -> list[str]:
    regions = ClusterFolder(data_folder(context)).regions()
    within = [f"{region}/{name}" for region, folder in regions.items() for name in folder.settings().zones]
    return [*regions, *within] or list(_settings(context).zones)


def _partitions(context: typer.Context) -> list[int]:
    return [
        *range(_settings(context).partitions.count + 1),
        *ClusterFolder(data_folder(context)).members().added_partitions,
    ]


complete_process = completer_for(_process_names)
complete_node = completer_for(_node_ids)
complete_router = completer_for(lambda context: [router.id for router in _settings(context).routers])
complete_az = completer_for(lambda context: _settings(context).azs)
complete_partition = completer_for(_partitions)


def _node_list(context: typer.Context, incomplete: str) -> list[str]:
    """Complete the last name of a list such as `n1,n2,n` with the nodes that are not in the list yet."""
    *chosen, begun = incomplete.split(",")
    try:
        ids = [one for one in _node_ids(context) if one not in chosen and one.startswith(begun)]
    except CommandError, OSError, ValueError, LookupError:
        return []
    return [",".join([*chosen, one]) for one in ids]


complete_node_list: Completer = _node_list
