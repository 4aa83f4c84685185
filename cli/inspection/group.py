"""Accepts `trizone inspect DIR COMMAND ...` in addition to `trizone inspect COMMAND ... --data DIR`.

Invariant: the first word is treated as a directory only if it is not a command, and is alone or followed by a command.
Anything else is a usage error, as in other commands.
"""

from collections.abc import Container, Sequence
from pathlib import Path
from typing import Any

from typer.core import TyperGroup

# The command to run if the only argument is a directory.
_DEFAULT_COMMAND = "nodes"


def move_folder_to_option(arguments: Sequence[str], commands: Container[str]) -> list[str]:
    """Rewrite `DIR COMMAND ...` as `COMMAND --data DIR ...`. Other argument lists are returned unchanged."""
    rest = list(arguments[1:] if arguments[:1] == ["--data"] else arguments)
    if not rest or rest[0] in commands or rest[0].startswith("-"):
        return list(arguments)
    folder, *called = rest
    if called and called[0] in commands:
        return [called[0], "--data", folder, *called[1:]]
    return [_DEFAULT_COMMAND, "--data", folder] if not called and Path(folder).is_dir() else list(arguments)


class FolderFirstGroup(TyperGroup):
    """A command group that accepts a leading directory, since the data to inspect is often not in ./data."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        parsed: list[str] = super().parse_args(ctx, move_folder_to_option(args, self.commands))
        return parsed
