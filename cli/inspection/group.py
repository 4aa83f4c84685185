"""`trizone inspect DIR COMMAND ...` besides `trizone inspect COMMAND ... --data DIR`.

The class of cli.inspection.commands's group of commands. Invariant: only a word that is no command, before one that is
or alone, is taken for a folder; everything else is an error as in any other command.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from pathlib import Path
from typing import Any

from typer.core import TyperGroup

# What is shown of a folder that is all somebody names.
_DEFAULT_COMMAND = "nodes"


def move_folder_to_option(arguments: Sequence[str], commands: Container[str]) -> list[str]:
    """The same line with a folder in front put behind its command, where it is an option."""
    rest = list(arguments[1:] if arguments[:1] == ["--data"] else arguments)
    if not rest or rest[0] in commands or rest[0].startswith("-"):
        return list(arguments)
    folder, *called = rest
    if called and called[0] in commands:
        return [called[0], "--data", folder, *called[1:]]
    return [_DEFAULT_COMMAND, "--data", folder] if not called and Path(folder).is_dir() else list(arguments)


class FolderFirstGroup(TyperGroup):
    """Evidence lies in other folders than ./data: naming one first, once, is what people type."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """As any group does, once the folder is where its option is read."""
        parsed: list[str] = super().parse_args(ctx, move_folder_to_option(args, self.commands))
        return parsed
