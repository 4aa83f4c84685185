"""The findings of `trizone doctor`, each with a severity and advice. Pure.

Invariant: every warning and problem has advice that the user can follow.
"""

import enum
from dataclasses import dataclass


class Level(enum.StrEnum):
    OK = "ok"
    WARNING = "warning"  # works, but is slower or less safe than it could be
    PROBLEM = "problem"  # does not work, or will lose data


@dataclass(frozen=True, slots=True)
class DoctorFinding:
    level: Level
    about: str
    text: str
    advice: str = ""


def good(about: str, text: str) -> DoctorFinding:
    return DoctorFinding(Level.OK, about, text)


def warning(about: str, text: str, advice: str) -> DoctorFinding:
    return DoctorFinding(Level.WARNING, about, text, advice)


def problem(about: str, text: str, advice: str) -> DoctorFinding:
    return DoctorFinding(Level.PROBLEM, about, text, advice)
