"""The options that `trizone up` and `trizone run` share."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from local.start.options import Durability

RegionsOption = Annotated[
    str | None, typer.Option("--regions", metavar="A,B", help="Regions to start, each as a connected cluster.")
]
SeedOption = Annotated[
    list[Path] | None,
    typer.Option(
        "--seed",
        metavar="PATH",
        help="File or directory with tables and items to create at the start. Can be repeated.",
        show_default=False,
    ),
]
PartitionsOption = Annotated[
    int | None,
    typer.Option("--partitions", min=1, max=1024, help="Number of partitions of a temporary cluster (default: 1)."),
]
DurabilityOption = Annotated[
    Durability | None,
    typer.Option("--durability", help="Whether a temporary cluster syncs writes to disk (default: os, no syncs)."),
]
