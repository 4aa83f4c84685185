"""`trizone router`: add and remove the routers of a cluster on this machine.

Routers hold no data, so a change is complete when its command returns.
"""

from typing import Annotated

import typer

from cli.completion import complete_az, complete_router
from cli.console import say
from cli.options import DataOption
from local.base.signals import StopRequests
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.scaling import resize
from local.supervision.supervisor import Supervisor

app = typer.Typer(no_args_is_help=True, help="Add and remove the routers of a running cluster.")


@app.command()
def add(
    az: Annotated[
        str,
        typer.Option(
            "--az",
            metavar="AZ",
            help="AZ of the router (default: the one from which the fewest routers read).",
            autocompletion=complete_az,
        ),
    ] = "",
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Start another router and print its endpoint.

    Example: trizone router add --az az-b
    """
    folder = ClusterFolder(data)
    with StopRequests() as stops:
        resize.add_router(folder, Supervisor(folder, folder.settings(), stops, say, die_with_parent=False), az)


@app.command()
def remove(
    name: Annotated[
        str, typer.Argument(metavar="NAME", help="Router name, such as r2.", autocompletion=complete_router)
    ],
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Stop a router gracefully and remove it from the cluster.

    Example: trizone router remove r2
    """
    folder = ClusterFolder(data)
    with StopRequests() as stops:
        resize.remove_router(folder, Supervisor(folder, folder.settings(), stops, say, die_with_parent=False), name)
    settings = folder.settings()
    endpoints = ", ".join(map(settings.endpoint_of, settings.routers))
    say(f"router {name} was removed from the cluster; clients can use {endpoints}")
