"""Write docs/reference/cli.md from the commands of `trizone` and the hand-written notes in scripts/cli_notes.md.

Run by `make cli-reference`. Invariant: the page has every command and option, with the text of its help; a test
compares the page with `page()`.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator
from enum import Enum
from pathlib import Path
from typing import Any

import typer

from cli.main import COMMANDS

PAGE = Path(__file__).resolve().parent.parent / "docs" / "reference" / "cli.md"
NOTES = Path(__file__).with_name("cli_notes.md")
LINE_CHARACTERS_MAX = 120
# Starts the notes of one command. The text before the first such heading is the page's introduction.
_NOTES_HEADING = re.compile(r"^## `trizone (.+)`\n", re.MULTILINE)
_EXAMPLE = "Example: "
# Options that the introduction describes once, keyed by help text. Each command lists them only in its usage line.
_COMMON = {"Data directory of the cluster.": "[--data DIR]", "Print the output as JSON.": "[--json]"}


def page() -> str:
    """The whole page. Raises ValueError for notes on a command that does not exist."""
    introduction, *parts = _NOTES_HEADING.split(NOTES.read_text(encoding="utf-8"))
    notes = dict(zip(parts[::2], parts[1::2], strict=True))
    blocks = [introduction, "## All commands", *_index()]
    for commands in COMMANDS.values():
        for command in commands:
            blocks += _section(command.load(), command.name, notes)
    if notes:
        raise ValueError(f"{NOTES.name} has notes on commands that do not exist: {', '.join(notes)}")
    return "\n\n".join(block.strip() for block in blocks if block) + "\n"


def _index() -> Iterator[str]:
    for title, commands in COMMANDS.items():
        rows = [f"| [`{command.name}`](#trizone-{command.name}) | {command.summary} |" for command in commands]
        yield "\n".join([f"| {title} | Description |", "|---|---|", *rows])


def _section(command: Any, path: str, notes: dict[str, str]) -> Iterator[str]:
    """Yield the Markdown blocks for a command and its subcommands. Each note that is used is removed from `notes`."""
    lines = [line.strip() for line in command.help.splitlines()]
    examples = [re.sub(r" {2,}", "    # ", line.removeprefix(_EXAMPLE)) for line in lines if line.startswith(_EXAMPLE)]
    description = " ".join(line for line in lines if line and not line.startswith(_EXAMPLE))
    subcommands = getattr(command, "commands", {})
    yield f"{'#' * (2 + path.count(' '))} `trizone {path}`"
    yield textwrap.fill(description, LINE_CHARACTERS_MAX, break_on_hyphens=False)
    parameters = [parameter for parameter in command.params if not parameter.hidden]
    if examples or parameters:
        usage = " ".join(["Usage: trizone", path, *_usage(parameters)])
        yield "```text\n" + "\n".join([usage, "", *examples]).strip() + "\n```"
        context = typer.Context(command)
        if rows := [_row(parameter, context) for parameter in parameters if parameter.help not in _COMMON]:
            yield "\n".join(["| Argument or option | Description |", "|---|---|", *rows])
    yield notes.pop(path, "")
    for name, subcommand in subcommands.items():
        yield from _section(subcommand, f"{path} {name}", notes)


def _is_argument(parameter: Any) -> bool:
    return bool(parameter.param_type_name == "argument")


def _usage(parameters: list[Any]) -> Iterator[str]:
    if any(not _is_argument(parameter) and parameter.help not in _COMMON for parameter in parameters):
        yield "[OPTIONS]"
    yield from (_COMMON[parameter.help] for parameter in parameters if parameter.help in _COMMON)
    for argument in filter(_is_argument, parameters):
        name = argument.metavar or argument.name.upper()
        if not name.startswith("["):
            name = (name if argument.required else f"[{name}]") + ("..." if argument.nargs == -1 else "")
        yield name


def _row(parameter: Any, context: typer.Context) -> str:
    if _is_argument(parameter):
        name = f"`{parameter.metavar or parameter.name.upper()}`"
    else:
        value = "" if parameter.is_flag else f" {parameter.metavar or _placeholder(parameter, context)}"
        name = ", ".join(f"`{option}{value}`" for option in (*parameter.opts, *parameter.secondary_opts))
    cells = (name, " ".join([parameter.help, *_constraints(parameter)]))
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"


def _placeholder(option: Any, context: typer.Context) -> str:
    """The choices of an option, or a word that stands for its value."""
    kind: str = option.get_help_record(context)[0].partition("<")[2].removesuffix(">")
    if "|" in kind:
        return kind
    if re.search("int|float", kind):
        return "N"
    return "PATH" if "path" in kind.lower() else "TEXT"


def _constraints(parameter: Any) -> Iterator[str]:
    if parameter.required and not _is_argument(parameter):
        yield "Required."
    if parameter.multiple and "repeat" not in parameter.help.lower():
        yield "Repeatable."
    if parameter.max is not None:
        yield f"From {parameter.min:,} to {parameter.max:,}."
    elif parameter.min:
        yield f"At least {parameter.min:,}."
    default = parameter.show_default if isinstance(parameter.show_default, str) else parameter.default
    if default not in (None, "") and not isinstance(default, bool):
        yield f"Default: {default.value if isinstance(default, Enum) else default}."


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
