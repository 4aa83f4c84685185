"""Write docs/reference/cli.md from the commands of `trizone` and the hand-written notes in scripts/cli_notes.md.

Run by `make cli-reference`. Invariant: the page has every command and option with the text of its help, except for
the faults, which are in docs/reference/faults.md. A test compares the page with `page()`.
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
# The help text of `--data` where the page's conventions apply to it.
_DATA_HELP = "Data directory of the cluster."
# The help texts of arguments that the conventions describe, or that only repeat the argument's name.
_OBVIOUS_ARGUMENT = re.compile(
    r"Process name, such as .*|(Node|Router) name, such as \w+\.|(First|Second) region\b.*"
    r"|Table (name|to export|to import into)\.|Name of the (client|private link|table to create)\."
    r"|The (test )?command and its arguments\.|Path of a run's result\.json\."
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
    without_data = ", ".join(f"`{path}`" for name, command in commands.items() for path in _without_data(command, name))
    blocks = [
        Template(introduction).substitute(
            index=_index(), without_data=wrap(f"{without_data}."), starting_options=_bullets(starting.values())
        )
    ]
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


def _without_data(command: Any, path: str) -> Iterator[str]:
    """Yield the command, or those of its subcommands, that have no `--data`."""
    if subcommands := getattr(command, "commands", None):
        for name, subcommand in subcommands.items():
            yield from _without_data(subcommand, f"{path} {name}")
    elif not any("--data" in parameter.opts for parameter in command.params):
        yield path


def _section(command: Any, path: str, notes: dict[str, str], described: Mapping[str, str]) -> Iterator[str]:
    """Yield the Markdown blocks for a command and its subcommands. Each note that is used is removed from `notes`.

    The entries in `described` are earlier on the page, so this section only names their parameters.
    """
    lines = [line.strip() for line in command.help.splitlines()]
    subcommands = dict(getattr(command, "commands", {}))
    if path == "fault":
        for fault in FAULTS:
            del subcommands[fault.name]
    shared = _shared_entries(subcommands.values())
    described = {**described, **shared}
    own = {name: entry for name, entry in _entries(command).items() if described.get(name) != entry}
    yield f"{'#' * (2 + path.count(' '))} `trizone {path}`"
    yield wrap(" ".join(line for line in lines if line and not line.startswith(_EXAMPLE)))
    arguments = [_name(argument) for argument in filter(_is_argument, command.params)]
    if not own.keys() >= set(arguments):
        yield f"Arguments: `{' '.join(arguments)}`."
    yield _bullets(own.values())
    named = [f"`{_name(option)}`" for option in _options(command) if _name(option) not in own]
    if named and not subcommands:
        yield wrap(f"Shared options: {', '.join(named)}.")
    if arguments and (examples := _examples(lines, path)):
        yield f"Example: `{examples[0]}`"
    yield notes.pop(path, "")
    if shared:
        yield "Shared by subcommands:"
        yield _bullets(shared.values())
    for name, subcommand in subcommands.items():
        yield from _section(subcommand, f"{path} {name}", notes, described)


def _examples(help_lines: Iterable[str], path: str) -> list[str]:
    """The examples in a command's help that show the form of an argument."""
    examples = [line.removeprefix(_EXAMPLE).partition("  ")[0] for line in help_lines if line.startswith(_EXAMPLE)]
    plain = re.compile(rf"trizone {path}( \w[\w-]*)*( --\w.*)?")
    return [example for example in examples if not plain.fullmatch(example)]


def _bullets(entries: Iterable[str]) -> str:
    return "\n".join(wrap(f"- {entry}", indent="  ") for entry in entries)


def _is_argument(parameter: Any) -> bool:
    return bool(parameter.param_type_name == "argument")


def _options(command: Any) -> list[Any]:
    """The options of a command, except for those that the conventions or docs/reference/json.md describe."""
    return [
        parameter
        for parameter in command.params
        if not (parameter.hidden or _is_argument(parameter) or parameter.help == _DATA_HELP)
        and not ("--json" in parameter.opts and parameter.is_flag)
    ]


def _entries(command: Any) -> dict[str, str]:
    """Map the name of each parameter that needs a description to its entry in a list."""
    arguments = [
        argument for argument in filter(_is_argument, command.params) if not _OBVIOUS_ARGUMENT.fullmatch(argument.help)
    ]
    entries = {}
    for parameter in (*arguments, *_options(command)):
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


def _name(parameter: Any) -> str:
    """An option's first spelling, or an argument as in a usage line, such as `FILE...` or `[TABLE]`."""
    if not _is_argument(parameter):
        return str(parameter.opts[0])
    name: str = parameter.metavar or parameter.name.upper()
    if name.startswith("["):
        return name
    return (name if parameter.required else f"[{name}]") + ("..." if parameter.nargs == -1 else "")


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
