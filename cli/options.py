"""Options and arguments that several commands share, so that their names, help and completion are consistent."""

from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer

from cli.completion import complete_process
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import DATA_VARIABLE

# For the commands that must know whether `--data` was typed, and call default_folder() themselves if it was not.
DEFAULT_DATA_HELP = f"${DATA_VARIABLE} or data"


def _prefer_data_of_group(context: typer.Context, value: Path) -> Path:
    """Let a group's option, as in `trizone backup --data DIR list`, take precedence over the environment variable."""
    source = context.get_parameter_source("data")
    if source is not None and source.name == "ENVIRONMENT" and context.default_map:
        return Path(context.default_map.get("data", value))
    return value


DataOption = Annotated[
    Path,
    typer.Option("--data", envvar=DATA_VARIABLE, callback=_prefer_data_of_group, help="Data directory of the cluster."),
]
NameArgument = Annotated[
    str,
    typer.Argument(
        metavar="NAME",
        help="Process name, such as n1, r1 or d1 (us-east-1/n1 if there are several regions).",
        autocompletion=complete_process,
    ),
]
JsonOption = Annotated[bool, typer.Option("--json", help="Print the output as JSON.")]
SecureOption = Annotated[
    bool | None,
    typer.Option(
        "--secure/--no-secure",
        help="Enable TLS, access control and encryption at rest. A data directory stays secure until --no-secure.",
        show_default=False,
    ),
]
DaxOption = Annotated[
    bool | None,
    typer.Option(
        "--dax/--no-dax",
        help="Add a DAX cache node in each AZ. A data directory keeps its cache nodes until --no-dax.",
        show_default=False,
    ),
]
SettingOption = Annotated[bool, typer.Option("--setting", help="Revert to the value in cluster.yaml.")]


def run_by_default(context: typer.Context, command: Callable[..., None], **options: object) -> None:
    """Run `command` if a group was called without a subcommand. Otherwise pass the options on to the subcommand."""
    if context.invoked_subcommand is None:
        command(**options)
    else:
        context.default_map = {context.invoked_subcommand: options}


def value_or_setting(given_ms: int | None, *, is_setting: bool, example: str = "0 to disable it") -> int | None:
    """Return the number from `MS|--setting`, or None for --setting. Raises CommandError if given both or neither."""
    if (given_ms is None) != is_setting:
        raise CommandError(
            "expected either a number of milliseconds or --setting",
            hint=f"pass {example}, or --setting to revert to the value in cluster.yaml",
            exit_code=EXIT_USAGE,
        )
    return given_ms


def names_in(values: list[str] | None) -> list[str]:
    """Return the names in all values of a repeatable option, each of which may be a comma-separated list."""
    return [name.strip() for value in values or () for name in value.split(",") if name.strip()]
