"""Options and arguments that several modules of commands share.

Law: the same thing has the same name, help and completion everywhere.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from cli.completion import complete_process
from local.errors import EXIT_USAGE, CommandError

DataOption = Annotated[Path, typer.Option("--data", help="The cluster's data folder.", show_default=True)]
NameArgument = Annotated[
    str,
    typer.Argument(
        metavar="NAME",
        help="A node or router, such as n1 or r1; among regions us-east-1/n1.",
        autocompletion=complete_process,
    ),
]
JsonOption = Annotated[bool, typer.Option("--json", help="Print JSON for programs.")]
SettingOption = Annotated[bool, typer.Option("--setting", help="What cluster.yaml says holds again.")]


def value_or_setting(given_ms: int | None, *, is_setting: bool, example: str = "0 ends it") -> int | None:
    """The number of `MS|--setting`, None for the setting. Raises CommandError unless exactly one was given."""
    if (given_ms is None) != is_setting:
        raise CommandError(
            "either a number of milliseconds or --setting is needed",
            hint=f"{example}; --setting lets cluster.yaml decide again",
            exit_code=EXIT_USAGE,
        )
    return given_ms
