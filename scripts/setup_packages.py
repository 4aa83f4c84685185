"""Run `pip install` with a one-line progress display: `python -P scripts/setup_packages.py PIP-ARGUMENTS...`.

pip alone prints a hundred lines or, with --quiet, nothing for minutes. The Makefile runs this script in an empty
environment, so it uses only the standard library. pip's errors and exit status are passed through.
"""

import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator

# Matches the download of a package and its size, but not that of the `.metadata` file which pip fetches first.
_FETCHED = re.compile(r"\s*(?:Downloading|Using cached) (?:\S*/)?([^/\s]+?)-\d\S*\.(?:whl|tar\.gz) (\(.*\))")
_CHOSEN = re.compile(r"Collecting ([A-Za-z0-9._-]+)")
_INSTALLED = re.compile(r"Installing collected packages: (.*)")
_CLEAR = "\r\x1b[K"


def steps(lines: Iterable[str]) -> Iterator[str]:
    """Translate pip's output into short progress messages."""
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
    """Run pip and return its exit status."""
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
                # Without a terminal, print each stage only once, because pip alternates between them.
                printed.add(stage)
                sys.stdout.write(f"  {stage}\n")
            sys.stdout.flush()
    if is_terminal:
        sys.stdout.write(_CLEAR)
    return pip.returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
