"""Finds the first line of the JavaScript function around a calling line, to name it in a report.

The search uses indentation, so it needs no parser.
"""

import linecache
import os
import re
from functools import lru_cache
from typing import Final

# A line that continues an earlier one, or has no code
_NO_HEAD: Final = re.compile(r"\s*([)\]}>*]|//|/\*|$)")
_CONTAINER: Final = re.compile(r"\b(class|namespace)\b|^(export|module\.exports).*(=|default) \{$")


@lru_cache(maxsize=1024)
def head_of(caller: str) -> str:
    """Return the first line of the top-level statement or the member that contains `PATH:LINE in FUNCTION`, or ""."""
    match = re.fullmatch(r"(.+):(\d+) in .+", caller)
    lines = linecache.getlines(match[1])[: int(match[2])] if match and os.path.isfile(match[1]) else []
    enclosing = lines[-1:]
    for line in reversed(lines):
        if _depth(line) < _depth(enclosing[-1]) and not _NO_HEAD.match(line):
            enclosing.append(line)
    return next((line for line in reversed(enclosing) if not _CONTAINER.search(line)), "")


def _depth(line: str) -> int:
    return len(line) - len(line.lstrip())
