"""What `trizone doctor` finds: a fact, how bad it is, and what to do. Pure.

Made by cli.inspection.installation, cli.inspection.machine and cli.inspection.condition, shown by
cli.inspection.doctor. Invariant: whatever is not OK has an advice that can be followed.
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
class DoctorFinding:
    level: Level
    about: str
    text: str
    advice: str = ""


def good(about: str, text: str) -> DoctorFinding:
    """All is well with this."""
    return DoctorFinding(Level.OK, about, text)


def warning(about: str, text: str, advice: str) -> DoctorFinding:
    """It works, and should be mended."""
    return DoctorFinding(Level.WARNING, about, text, advice)


def problem(about: str, text: str, advice: str) -> DoctorFinding:
    """It must be mended."""
    return DoctorFinding(Level.PROBLEM, about, text, advice)
