"""`trizone version`. It does not use cli.options, which imports the settings models for shell completion."""

import importlib.metadata
import json
from typing import Annotated

import typer


def version(as_json: Annotated[bool, typer.Option("--json", help="Print the output as JSON.")] = False) -> None:
    """Print the version.

    `trizone --version` does the same.

    Example: trizone version
    """
    number = importlib.metadata.version("trizone-server")
    typer.echo(json.dumps({"version": number}) if as_json else f"trizone {number}")
