"""Write docs/reference/cli.md from the commands of `trizone` and the hand-written notes in scripts/cli_notes.md.

Run by `make cli-reference`. Invariant: the page has every command and option, with the text of its help unless
docs/reference/faults.md has that text. A test compares the page with `page()`.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum
from pathlib import Path
from string import Template
from typing import Any

import typer

from cli.main import COMMANDS
from scripts.wrapping import wrap
from topology.base.faults import FAULTS

PAGE = Path(__file__).resolve().parent.parent / "docs" / "reference" / "cli.md"
NOTES = Path(__file__).with_name("cli_notes.md")
# Starts the notes of one command. The text before the first such heading is the page's introduction.
_NOTES_HEADING = re.compile(r"^## `trizone (.+)`\n", re.MULTILINE)
_EXAMPLE = "Example: "
# The help texts of parameters that the page's conventions describe, or that need no description.
_CONVENTIONAL = (
    "Data directory of the cluster.",
    "Print the output as JSON.",
    "Process name, such as n1, r1 or d1 (us-east-1/n1 if there are several regions).",
    "Table name.",
)
# The introduction describes the options that these commands share.
_STARTING_COMMANDS = ("run", "up", "test-cluster", "explore")
_PORT_MAX = 65_535


def page() -> str:
    """The whole page. Raises ValueError for notes on a command that does not exist."""
    introduction, *parts = _NOTES_HEADING.split(NOTES.read_text(encoding="utf-8"))
    notes = dict(zip(parts[::2], parts[1::2], strict=True))
    commands = {command.name: command.load() for group in COMMANDS.values() for command in group}
    starting = _shared_entries(commands[name] for name in _STARTING_COMMANDS)
    blocks = [Template(introduction).substitute(index=_index(), starting_options=_bullets(starting.values()))]
    for name, command in commands.items():
        blocks += _section(command, name, notes, starting if name in _STARTING_COMMANDS else {})
    if notes:
        raise ValueError(f"{NOTES.name} has notes on commands that do not exist: {', '.join(notes)}")
    return "\n\n".join(block.strip() for block in blocks if block) + "\n"


def _index() -> str:
    return _bullets(
        f"**{title}:** " + ", ".join(f"[`{command.name}`](#trizone-{command.name})" for command in commands)
        for title, commands in COMMANDS.items()
    )


def _section(command: Any, path: str, notes: dict[str, str], described: Mapping[str, str]) -> Iterator[str]:
    """Yield the Markdown blocks for a command and its subcommands. Each note that is used is removed from `notes`.

    The entries in `described` are earlier on the page, so their parameters appear only in the usage line.
    """
    lines = [line.strip() for line in command.help.splitlines()]
    examples = [re.sub(r" {2,}", "    # ", line.removeprefix(_EXAMPLE)) for line in lines if line.startswith(_EXAMPLE)]
    # An example that adds at most a plain name to the command says no more than the usage line.
    examples = [example for example in examples if not re.fullmatch(rf"trizone {path}( [a-z]\w*)?", example)]
    subcommands = dict(getattr(command, "commands", {}))
    faults = {fault.name: subcommands.pop(fault.name) for fault in FAULTS} if path == "fault" else {}
    shared = _shared_entries(subcommands.values())
    described = {**described, **shared}
    own = {name: entry for name, entry in _entries(command).items() if described.get(name) != entry}
    yield f"{'#' * (2 + path.count(' '))} `trizone {path}`"
    yield wrap(" ".join(line for line in lines if line and not line.startswith(_EXAMPLE)))
    usages = [_usage(command, path, own)] if command.params else []
    usages += [_usage(fault, f"{path} {name}", {}) for name, fault in faults.items()]
    if usages:
        yield "```text\n" + "\n".join([*usages, "", *examples]).strip() + "\n```"
    yield _bullets(own.values())
    yield notes.pop(path, "")
    if shared:
        yield "Common to several subcommands:"
        yield _bullets(shared.values())
    for name, subcommand in subcommands.items():
        yield from _section(subcommand, f"{path} {name}", notes, described)


def _bullets(entries: Iterable[str]) -> str:
    return "\n".join(wrap(f"- {entry}", indent="  ") for entry in entries)


def _is_argument(parameter: Any) -> bool:
    return bool(parameter.param_type_name == "argument")


def _entries(command: Any) -> dict[str, str]:
    """Map the name of each parameter that needs a description to its entry in a list."""
    entries = {}
    for parameter in command.params:
        if not parameter.hidden and parameter.help not in _CONVENTIONAL:
            spellings = ", ".join(f"`{spelling}`" for spelling in _spellings(parameter, command))
            entries[_name(parameter)] = " ".join([f"{spellings}:", parameter.help, *_constraints(parameter)])
    return entries


def _shared_entries(commands: Iterable[Any]) -> dict[str, str]:
    """The entries that several of the commands have. If those of one name differ, the most frequent one is shared."""
    counts = Counter(pair for command in commands for pair in _entries(command).items())
    shared: dict[str, str] = {}
    for (name, entry), count in counts.items():
        if count > counts.get((name, shared.get(name, "")), 1):
            shared[name] = entry
    return shared


def _usage(command: Any, path: str, own: Mapping[str, str]) -> str:
    """A command's usage line, in which `[OPTIONS]` stands for the options that are in `own`."""
    options = [parameter for parameter in command.params if not parameter.hidden and not _is_argument(parameter)]
    words = ["[OPTIONS]"] if any(_name(option) in own for option in options) else []
    for option in options:
        if _name(option) not in own:
            spelling = "|".join(text for text in _spellings(option, command) if text.startswith("--"))
            words.append(spelling if option.required else f"[{spelling}]")
    for argument in filter(_is_argument, command.params):
        name = _name(argument)
        if not name.startswith("["):
            name = (name if argument.required else f"[{name}]") + ("..." if argument.nargs == -1 else "")
        words.append(name)
    return wrap(" ".join(["Usage: trizone", path, *words]), indent="    ")


def _name(parameter: Any) -> str:
    return str((parameter.metavar or parameter.name.upper()) if _is_argument(parameter) else parameter.opts[0])


def _spellings(parameter: Any, command: Any) -> list[str]:
    if _is_argument(parameter):
        return [_name(parameter)]
    value = "" if parameter.is_flag else f" {parameter.metavar or _placeholder(parameter, typer.Context(command))}"
    return [f"{option}{value}" for option in (*parameter.opts, *parameter.secondary_opts)]


def _placeholder(option: Any, context: typer.Context) -> str:
    """The choices of an option, or a word that stands for its value."""
    kind: str = option.get_help_record(context)[0].partition("<")[2].removesuffix(">")
    if "|" in kind:
        return kind
    if re.search("int|float", kind):
        return "N"
    if option.name == "data":
        return "DIR"
    return "PATH" if "path" in kind.lower() else "TEXT"


def _constraints(parameter: Any) -> Iterator[str]:
    if parameter.required and not _is_argument(parameter):
        yield "Required."
    if parameter.multiple and "repeat" not in parameter.help.lower():
        yield "Repeatable."
    if parameter.max not in (None, _PORT_MAX):
        yield f"From {parameter.min:,} to {parameter.max:,}."
    elif parameter.min and parameter.max is None:
        yield f"At least {parameter.min:,}."
    default = parameter.show_default if isinstance(parameter.show_default, str) else parameter.default
    if default not in (None, "") and not isinstance(default, bool):
        yield f"Default: {default.value if isinstance(default, Enum) else default}."


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
