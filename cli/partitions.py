"""`trizone partition`: where the replicas of a partition are.

Added to the command by cli.main. Invariant: as there: expected failures are CommandErrors that say what to do next.
"""

from __future__ import annotations

from typing import Annotated

import typer

from cli.completion import complete_node_list, complete_partition
from cli.console import say
from cli.options import DataOption
from local.folder import DEFAULT_FOLDER, ClusterFolder
from local.invocation import TRIZONE
from local.survey import operator_for

partition = typer.Typer(no_args_is_help=True, help="Manage the placement of partition replicas.")


@partition.command("move")
def move(
    number: Annotated[
        int,
        typer.Argument(
            metavar="PARTITION",
            min=0,
            help="Partition number, as shown by `trizone status` (0 is the catalog).",
            autocompletion=complete_partition,
        ),
    ],
    to: Annotated[
        str,
        typer.Option(
            "--to",
            help="Three comma-separated target nodes, each in a different AZ.",
            autocompletion=complete_node_list,
        ),
    ],
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Move the replicas of a partition to other nodes while it keeps serving requests.

    To cancel a move in progress, move the partition back to its original nodes.

    Example: trizone partition move 3 --to n1,n2,n4
    """
    target = [name.strip() for name in to.split(",") if name.strip()]
    folder = ClusterFolder(data)
    with operator_for(folder) as operator:
        operator.move(number, target)
    say(f"moving partition {number} to {', '.join(target)}; `{TRIZONE} status{folder.option}` shows the progress")
