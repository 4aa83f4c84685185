"""Finds the text of the function around a calling line. The search uses indentation, so it needs no parser."""

from __future__ import annotations

import linecache
import os
import re
import sys
from functools import lru_cache
from pathlib import Path
from typing import Final

# In JavaScript: a line that continues an earlier one, or has no code
_NO_HEAD: Final = re.compile(r"\s*([)\]}>*]|//|/\*|$)")
_CONTAINER: Final = re.compile(r"\b(class|namespace)\b|^(export|module\.exports).*(=|default) \{$")


@lru_cache(maxsize=1024)
def function_source(root: Path, caller: str) -> str:
    """Return the source of the function named by `caller`, or "" if it cannot be found.

    `caller` has the form `PATH:LINE in FUNCTION`.
    """
    match = re.fullmatch(r"(.+):(\d+) in (.+)", caller)
    if match is None or not os.path.isfile(root / match[1]):
        return ""
    lines, number = linecache.getlines(str(root / match[1])), int(match[2]) - 1
    depths = [len(line) - len(line.lstrip()) if line.strip() else sys.maxsize for line in lines]
    find_start = _start_in_python if match[1].endswith(".py") else _start_in_javascript
    if not 0 <= number < len(lines) or (start := find_start(lines, depths, number, match[3])) is None:
        return ""
    end = next((at for at in range(number + 1, len(lines)) if depths[at] <= depths[start]), len(lines))
    return "".join(lines[start:end])


def _start_in_python(lines: list[str], depths: list[int], number: int, name: str) -> int | None:
    # A docstring or a comment may mention the name too.
    head = f"def {name}" if name.isidentifier() else name
    return next((at for at in range(number, -1, -1) if head in lines[at] and depths[at] < depths[number]), None)


def _start_in_javascript(lines: list[str], depths: list[int], number: int, name: str) -> int | None:
    """An anonymous function is taken together with the top-level statement or the member that contains it."""
    enclosing = [number]
    for at in range(number - 1, -1, -1):
        if depths[at] < depths[enclosing[-1]] and not _NO_HEAD.match(lines[at]):
            enclosing.append(at)
    definition = re.compile(rf"\s*([a-z]+[ *]+)*(exports\.)?{re.escape(name)} *[(<:=]")
    named = (at for at in enclosing[1:] if definition.match(lines[at]))
    return next(named, next((at for at in reversed(enclosing) if not _CONTAINER.search(lines[at])), None))
