"""The command behind `make raft`: finds a scenario, plays it, and prints its trace and its errors.

The exit status is 0 if the scenario ran to its end, 1 if a step failed, and 2 if it was refused before it ran.
"""

import os
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import TextIO

from runtime import texts
from runtime.files import read_limited
from runtime.spelling import expected_one_of
from simulation.raft.grammar import InvalidScenario, ScenarioError
from simulation.raft.player import Player
from simulation.raft.script import FILE_BYTES_MAX, parse

BUILT_IN = Path(__file__).parents[2] / "tests/replication/scenarios"
EXIT_FAILED = 1
EXIT_INVALID = 2
_USAGE = 'run `make raft SCENARIO=NAME` for a built-in scenario, or `make raft SCENARIO="PATH"` for a text file'


def find(name: str) -> Path:
    """Return the file at the path `name`, or else the built-in scenario with this name. Raises ScenarioError."""
    path = Path(os.path.expanduser(name))
    if name and os.path.lexists(path):
        return path
    if os.sep in name:
        raise ScenarioError("no such file", f"check the path; a relative one starts at {Path.cwd()}")
    known = {path.stem: path for path in sorted(BUILT_IN.glob("*.txt"))}
    if (stem := name.removesuffix(".txt").replace("-", "_")) not in known:
        cause = "no such file or built-in scenario" if name else "no scenario was given"
        raise ScenarioError(cause + expected_one_of(stem, known), _USAGE)
    return known[stem]


def read(path: Path) -> str:
    """Return the text of a scenario. Raises ScenarioError."""
    try:
        return texts.decode(read_limited(path, FILE_BYTES_MAX))
    except OSError as error:
        raise ScenarioError(error.strerror or str(error), _USAGE) from error
    except texts.TextDecodeError as error:
        raise ScenarioError(error.reason, "check that this is a plain text file", error.line) from error


def main(arguments: list[str]) -> int:
    name, player = " ".join(arguments), Player()
    errors: list[ScenarioError] = []
    status = EXIT_INVALID
    try:
        path = find(name)
        name = str(path)
        script = parse(read(path))
        status = EXIT_FAILED
        player.play(script)
    except InvalidScenario as invalid:
        errors = invalid.errors
    except ScenarioError as error:
        errors = [error]
    _write(sys.stdout, player.trace)
    for found in errors:
        _write(sys.stderr, [f"error: {found.describe(name)}", f"next: {found.hint}"])
    return status if errors else 0


def _write(stream: TextIO, lines: Iterable[str]) -> None:
    text = "".join(texts.printable(line.expandtabs()) + "\n" for line in lines)
    try:
        stream.write(text.encode(stream.encoding, "backslashreplace").decode(stream.encoding))
        stream.flush()
    except BrokenPipeError:
        # The reader has gone, as in `| head`. Python flushes the stream again when it exits.
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
