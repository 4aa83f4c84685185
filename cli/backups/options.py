"""The options and the result output that the `trizone backup` commands share."""

import json
from pathlib import Path
from typing import Annotated

import typer

from cli.console import say
from runtime.json_type import Json
from runtime.texts import printable

TableArgument = Annotated[str, typer.Argument(help="Table name.")]
RegionOption = Annotated[str, typer.Option(help="Region of the table.")]
NoWaitOption = Annotated[bool, typer.Option("--no-wait", help="Return without waiting for the job to finish.")]
FromOption = Annotated[
    str | None, typer.Option("--from", help="Archive to read from: a directory or s3://bucket/prefix.")
]
ConfigOption = Annotated[Path | None, typer.Option(help="A cluster.yaml with the `s3` settings to use for --from.")]


def print_result(row: Json, line: str, as_json: bool) -> None:
    if as_json:
        typer.echo(json.dumps(row, indent=2))
    else:
        say(printable(line))
