"""Runs the `trizone` command in the test's process, and lists its subcommands.

This saves the second that a new process takes to start. Everything from the command line to the exit code is real,
except for the terminal.
"""

import io
import re
import sys
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass
from functools import cache
from itertools import chain
from typing import TYPE_CHECKING, Any

from typer.main import get_command

from cli import main

if TYPE_CHECKING:
    from testbed.harness.cluster import LocalCluster

EXAMPLE = "Example: "
_COLOR = re.compile(r"\x1b\[[0-9;]*m")


@dataclass(frozen=True, slots=True)
class CommandResult:
    """A command's exit code and output, without color codes."""

    code: int
    out: str
    err: str


def run_trizone(*arguments: object) -> CommandResult:
    """Run `trizone ARGUMENTS...`."""
    original_argv = sys.argv
    out, err = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True) for _ in range(2))
    sys.argv = ["trizone", *map(str, arguments)]
    code: object = 0
    try:
        with redirect_stdout(out), redirect_stderr(err):
            main.main()
    except SystemExit as error:
        code = error.code
    finally:
        sys.argv = original_argv
    texts = []
    for stream in (out, err):
        stream.seek(0)
        texts.append(_COLOR.sub("", stream.read()))
    return CommandResult(code if isinstance(code, int) else 0, *texts)


def run_on(cluster: LocalCluster, *arguments: object) -> CommandResult:
    """`trizone ARGUMENTS... --data ...`. For a command that starts processes, use `cluster.command` instead."""
    return run_trizone(*arguments, "--data", cluster.data)


@dataclass(frozen=True)
class Leaf:
    """A command that has no subcommands. `path` omits `trizone`."""

    path: str
    command: Any

    @property
    def examples(self) -> list[str]:
        """The example command lines in its help, without the explanations that follow two spaces."""
        lines = [line.strip() for line in (self.command.help or "").splitlines()]
        found = [line.removeprefix(EXAMPLE) for line in lines if line.startswith(EXAMPLE)]
        return [line.split("  ")[0].strip() for line in found]


@cache
def tree() -> Any:
    """The root command, with every subcommand loaded."""
    root: Any = get_command(main.app)
    for command in chain(*main.COMMANDS.values()):
        root.add_command(command.load())
    return root


def leaves(command: Any, path: str = "") -> Iterator[Leaf]:
    if not hasattr(command, "commands"):
        yield Leaf(path, command)
        return
    for name, child in command.commands.items():
        yield from leaves(child, f"{path} {name}".strip())


def groups(command: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Every command group, with its path."""
    if hasattr(command, "commands"):
        yield path, command
        for name, child in command.commands.items():
            yield from groups(child, f"{path} {name}".strip())
