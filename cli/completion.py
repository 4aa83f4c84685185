"""What a shell may complete in place of a value: names of this cluster's processes, AZs, partitions.

Named by the options and arguments of commands, called by the shell's completion (`trizone --install-completion`).
Invariants: answers come from the files of the data folder that the line names, never from a process: a Tab must not
wait; and never an error, which would be written into the line being typed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import typer

from local.base.errors import CommandError
from local.data_dir.folder import ClusterFolder, default_folder
from topology.settings.cluster import ClusterSettings

Completer = Callable[[typer.Context, str], list[str]]


def data_folder(context: typer.Context) -> Path:
    """The folder that `--data` names on the line so far."""
    value = context.params.get("data")
    return default_folder() if value is None else Path(value)


def completer_for(values: Callable[[typer.Context], Iterable[Any]]) -> Completer:
    """Complete with those of `values` that begin with what was typed; with nothing when they cannot be known."""

    # typer tells by the parameters' types what to pass.
    def complete(context: typer.Context, incomplete: str) -> list[str]:
        try:
            return [text for text in map(str, values(context)) if text.startswith(incomplete)]
        except (CommandError, OSError, ValueError, LookupError):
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
complete_az = completer_for(lambda context: sorted(set(_settings(context).zones.values())))
complete_partition = completer_for(_partitions)


def _node_list(context: typer.Context, incomplete: str) -> list[str]:
    """`n1,n2,n` goes on with every node that is not in the list yet."""
    *chosen, begun = incomplete.split(",")
    try:
        ids = [one for one in _node_ids(context) if one not in chosen and one.startswith(begun)]
    except (CommandError, OSError, ValueError, LookupError):
        return []
    return [",".join([*chosen, one]) for one in ids]


complete_node_list: Completer = _node_list
