"""Parses a page of the manual into the steps that a reader takes. page_run executes them.

Every block that looks like a command must be a step, the output of a step, or marked as not run. The section
"Documentation tests" of docs/development/development.md describes the markup.
"""

import re
from dataclasses import dataclass, replace
from itertools import pairwise

SHELL = ("sh", "bash", "shell", "console")
SHOWN = ("text", "")
PROGRAMS = ("python", "py", "javascript")
FENCE = re.compile(r"^```(?P<language>\w*)(?P<options>.*)$")
CTRL_C = re.compile(r"^<!-- Ctrl-C(?: terminal=(?P<terminal>\w+))? -->$")
FILE_NAME = re.compile(r"^# (?P<name>[\w./-]+\.\w+)$")
EXIT_STATUS = re.compile(r"# exit status (?P<status>\d+)\b")
NOT_RUN = re.compile(r"^<!-- not run: (?P<reason>.+) -->$")
# Matches text that varies, or any number of lines if it is alone on a line.
ANY = "..."
FIRST_TERMINAL = "1"
PROJECT_TERMINAL = "project"


class PageError(Exception):
    """The page cannot be followed. The message gives the line and the reason."""


@dataclass(frozen=True, slots=True)
class Block:
    """A fenced block. `line` is the number of its first line of content."""

    line: int
    language: str
    options: dict[str, str]
    lines: tuple[str, ...]
    reason_not_run: str


@dataclass(frozen=True, slots=True)
class Commands:
    """Lines to type into a terminal, and the output that the page shows for them, if any."""

    line: int
    terminal: str
    lines: tuple[str, ...]
    shown: tuple[str, ...] | None
    stays: bool


@dataclass(frozen=True, slots=True)
class Interrupt:
    """Ctrl-C in a terminal, and the output that the page shows for it."""

    line: int
    terminal: str
    shown: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class Watch:
    """Wait until a running command has printed the lines that the page shows."""

    line: int
    terminal: str
    shown: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SavedFile:
    """A file that the reader saves in a terminal's directory."""

    line: int
    terminal: str
    name: str
    text: str


Step = Commands | Interrupt | SavedFile | Watch


def steps_of(text: str) -> list[Step]:
    """The steps of a page, in order. Raises PageError for a block that looks like a step but cannot be run."""
    steps: list[Step] = []
    for current, following in pairwise([*_blocks_and_interrupts(text), None]):
        shown = following.lines if isinstance(following, Block) and _is_output(following) else None
        if isinstance(current, Interrupt):
            steps.append(replace(current, shown=shown))
        elif current is not None and not current.reason_not_run:
            steps += _steps(current, shown)
    return steps


def _is_output(block: Block) -> bool:
    return block.language in SHOWN and "terminal" not in block.options


def _steps(block: Block, shown: tuple[str, ...] | None) -> list[Step]:
    if block.language in SHOWN:
        return [] if _is_output(block) else [Watch(block.line, block.options["terminal"], block.lines)]
    terminal = block.options.get("terminal", FIRST_TERMINAL)
    if block.language in SHELL:
        stays = "stays" in block.options
        if stays and not shown:
            raise PageError(f"{block.line}: no output is shown, so it is unknown when the command is ready")
        return [Commands(block.line, terminal, block.lines, shown, stays)]
    name = FILE_NAME.match(block.lines[0]) if block.lines else None
    if name is None:
        if block.language in PROGRAMS:
            raise PageError(f"{block.line}: a program without a file name, and without a reason why it is not run")
        return []
    return [SavedFile(block.line, terminal, name["name"], "\n".join(block.lines) + "\n")]


def _blocks_and_interrupts(text: str) -> list[Block | Interrupt]:
    found: list[Block | Interrupt] = []
    lines = text.splitlines()
    number = 0
    while number < len(lines):
        line = lines[number]
        number += 1
        if pressed := CTRL_C.match(line):
            found.append(Interrupt(number, pressed["terminal"] or FIRST_TERMINAL))
        elif opened := FENCE.match(line):
            if "```" not in lines[number:]:
                raise PageError(f"{number}: an unclosed block")
            end = lines.index("```", number)
            marker = NOT_RUN.match(lines[number - 2])
            reason = marker["reason"] if marker else ""
            options = dict(option.partition("=")[::2] for option in opened["options"].split())
            found.append(Block(number + 1, opened["language"], options, tuple(lines[number:end]), reason))
            number = end + 1
        elif line.startswith("    ") and not lines[number - 2].strip():
            raise PageError(f"{number}: an indented block: fence it, so that it can be run")
    return found


def expected_status(command: str) -> int:
    """The exit status in the command's comment, or 0 if it has none."""
    named = EXIT_STATUS.search(command)
    return int(named["status"]) if named else 0


def end_of_shown(shown: tuple[str, ...], output: str) -> int:
    """If `output` starts with the shown lines, return the offset at which they end. Otherwise, return -1.

    Empty lines and the number of spaces between words are ignored, because column widths vary. Each part is matched at
    its first occurrence, so the output is read only once. A regular expression would backtrack on lines with many dots.
    """
    ends, lines = _lines_of(output)
    place = 0
    for number, run in enumerate(_runs(shown)):
        places = range(place, len(lines) - len(run) + 1) if number else (place,)
        found = next(
            (
                first
                for first in places
                if len(lines) >= first + len(run)
                and all(map(_is_line, run, lines[first : first + len(run)], strict=True))
            ),
            None,
        )
        if found is None:
            return -1
        place = found + len(run)
    return ends[place]


def _lines_of(output: str) -> tuple[list[int], list[str]]:
    """The complete, non-empty lines of the output, preceded by the offsets at which the first 0, 1, 2, ... end."""
    ends, lines, at = [0], [], 0
    for line in re.findall(r"[^\n]*\n", output):
        at += len(line)
        if line.strip():
            lines.append(line)
            ends.append(at)
        else:
            ends[-1] = at
    return ends, lines


def _runs(shown: tuple[str, ...]) -> list[list[str]]:
    """Split the shown lines at each line of dots. The first run must match at the start of the output."""
    runs: list[list[str]] = [[]]
    for line in shown:
        if line.strip() == ANY:
            runs.append([])
        elif line.strip():
            runs[-1].append(line)
    return runs


def _is_line(shown: str, line: str) -> bool:
    """Whether an output line matches a shown line, in which each `...` matches anything."""
    first, *parts = " ".join(shown.split()).split(ANY)
    text = re.sub(r" +", " ", line.rstrip("\n"))
    text = text.lstrip() if first else text
    if not parts:
        return text.rstrip() == first
    if not text.startswith(first):
        return False
    place = len(first)
    for part in parts[:-1]:
        place = text.find(part, place)
        if place < 0:
            return False
        place += len(part)
    return not parts[-1] or text[place:].rstrip().endswith(parts[-1])


def is_as_shown(shown: tuple[str, ...], output: str) -> bool:
    """Whether the entire output matches the shown lines."""
    # A final line of dots matches the rest of the output.
    is_open = bool(shown) and shown[-1].strip() == ANY
    text = output.rstrip() + "\n"
    end = end_of_shown(shown, text)
    return end == len(text) or (is_open and end >= 0)
