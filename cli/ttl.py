"""`trizone ttl`: delete expired items on request."""

import typer

from cli.console import say
from cli.options import DataOption
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.status.member_discovery import operator_for

ttl = typer.Typer(no_args_is_help=True, help="Delete items whose time to live (TTL) has expired.")


@ttl.command("sweep")
def ttl_sweep(data: DataOption = DEFAULT_FOLDER) -> None:
    """Delete all expired items now instead of waiting for the next sweep.

    Example: trizone ttl sweep
    """
    folder = ClusterFolder(data)
    with operator_for(folder) as operator:
        deleted = operator.sweep()
    say(f"{deleted} expired {'item' if deleted == 1 else 'items'} deleted")
