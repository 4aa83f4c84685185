"""What `trizone doctor` finds: a fact, how bad it is, and what to do. Pure.

Made by inspection.installation, inspection.machine and inspection.condition, shown by inspection.doctor. Law: whatever
is not OK has an advice that can be followed.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass


class Level(enum.StrEnum):
    """How bad it is."""

    OK = "ok"
    WARNING = "warning"  # works, but slower or less safely than it could
    PROBLEM = "problem"  # does not work, or will lose data


@dataclass(frozen=True, slots=True)
class Finding:
    """One line."""

    level: Level
    about: str
    text: str
    advice: str = ""


def good(about: str, text: str) -> Finding:
    """All is well with this."""
    return Finding(Level.OK, about, text)


def warning(about: str, text: str, advice: str) -> Finding:
    """It works, and should be mended."""
    return Finding(Level.WARNING, about, text, advice)


def problem(about: str, text: str, advice: str) -> Finding:
    """It must be mended."""
    return Finding(Level.PROBLEM, about, text, advice)
