"""The `trizone` command within the test's process: every command there is, what one prints, and how it ends.

Used by tests that look at or run many commands, where a process for each would cost a second. Invariant: the whole way
from the command line to the exit code is real; only the terminal is not.
"""

from __future__ import annotations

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
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")


@dataclass(frozen=True, slots=True)
class Ended:
    """How a command ended; texts are without colours."""

    code: int
    out: str
    err: str


def run_trizone(*arguments: object) -> Ended:
    """`trizone ARGUMENTS...`."""
    before = sys.argv
    out, err = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True) for _ in range(2))
    sys.argv = ["trizone", *map(str, arguments)]
    code: object = 0
    try:
        with redirect_stdout(out), redirect_stderr(err):
            main.main()
    except SystemExit as ended:
        code = ended.code
    finally:
        sys.argv = before
    said = []
    for stream in (out, err):
        stream.seek(0)
        said.append(_COLOUR.sub("", stream.read()))
    return Ended(code if isinstance(code, int) else 0, *said)


def run_on(cluster: LocalCluster, *arguments: object) -> Ended:
    """`trizone ARGUMENTS... --data ...`. For a command that starts processes, use `cluster.command` instead."""
    return run_trizone(*arguments, "--data", cluster.data)


@dataclass(frozen=True)
class Leaf:
    """A command that can be called; `path` without `trizone`."""

    path: str
    command: Any

    @property
    def examples(self) -> list[str]:
        """What its help shows, without the explanations behind two spaces."""
        lines = [line.strip() for line in (self.command.help or "").splitlines()]
        found = [line.removeprefix(EXAMPLE) for line in lines if line.startswith(EXAMPLE)]
        return [line.split("  ")[0].strip() for line in found]


@cache
def tree() -> Any:
    """The whole command, with every subcommand loaded."""
    root: Any = get_command(main.app)
    for command in chain(*main.COMMANDS.values()):
        root.add_command(command.load())
    return root


def leaves(command: Any, path: str = "") -> Iterator[Leaf]:
    """Every command that can be called."""
    if not hasattr(command, "commands"):
        yield Leaf(path, command)
        return
    for name, child in command.commands.items():
        yield from leaves(child, f"{path} {name}".strip())


def groups(command: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Every group of commands, with what is typed for it."""
    if hasattr(command, "commands"):
        yield path, command
        for name, child in command.commands.items():
            yield from groups(child, f"{path} {name}".strip())
