"""`pip install`, and one line that says how far it is: `python -P scripts/setup_packages.py PIP-ARGUMENTS...`.

Called by the Makefile in an environment that is still empty, so it uses nothing but Python. Pip alone says a hundred
lines or, told to be quiet, nothing for minutes. Invariant: errors are pip's own, on standard error, and so is the exit
status.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator

# With the size behind it, a package itself; what pip asks first are its `.metadata`.
_FETCHED = re.compile(r"\s*(?:Downloading|Using cached) (?:\S*/)?([^/\s]+?)-\d\S*\.(?:whl|tar\.gz) (\(.*\))")
_CHOSEN = re.compile(r"Collecting ([A-Za-z0-9._-]+)")
_INSTALLED = re.compile(r"Installing collected packages: (.*)")
_CLEAR = "\r\x1b[K"


def steps(lines: Iterable[str]) -> Iterator[str]:
    """What pip is doing, in few words, as its lines come."""
    chosen: set[str] = set()
    fetched = 0
    for line in lines:
        if found := _CHOSEN.match(line):
            chosen.add(found[1].lower())
            yield f"resolving versions: {len(chosen)} packages, {found[1]}"
        elif found := _FETCHED.match(line):
            fetched += 1
            yield f"fetching: {fetched} packages, {found[1]} {found[2]}"
        elif line.startswith("Obtaining "):
            yield "preparing"
        elif found := _INSTALLED.match(line):
            yield f"installing {len(found[1].split(', '))} packages"


def main(arguments: list[str]) -> int:
    """Run pip; its exit status."""
    options = ["--disable-pip-version-check", "--no-color", "--progress-bar", "off"]
    command = [sys.executable, "-m", "pip", "install", *options, *arguments]
    is_terminal = sys.stdout.isatty()
    width = shutil.get_terminal_size().columns - 1
    printed: set[str] = set()
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, errors="replace") as pip:
        assert pip.stdout is not None
        for step in steps(pip.stdout):
            if is_terminal:
                sys.stdout.write(_CLEAR + f"  {step}"[:width])
            elif (stage := step.partition(":")[0]) not in printed:
                # In a file, a line for each stage: pip goes to and fro between them.
                printed.add(stage)
                sys.stdout.write(f"  {stage}\n")
            sys.stdout.flush()
    if is_terminal:
        sys.stdout.write(_CLEAR)
    return pip.returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
