"""Wrap the text of the generated reference pages."""

import re
import textwrap

LINE_CHARACTERS_MAX = 120


def wrap(text: str, indent: str = "") -> str:
    """Wrap `text`, but not at a hyphen, or between an option and its value. `indent` starts all lines but the first."""
    joined = re.sub(r"(--[\w-]+) (?=[A-Z])", "\\1\N{NO-BREAK SPACE}", text)
    lines = textwrap.fill(joined, LINE_CHARACTERS_MAX, subsequent_indent=indent, break_on_hyphens=False)
    return lines.replace("\N{NO-BREAK SPACE}", " ")
