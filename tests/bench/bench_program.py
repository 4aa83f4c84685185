"""What the programs of the benchmark, run.py and compare.py, have in common: how they speak and how they end."""

from __future__ import annotations

import os
import platform
import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bench_generators import Generator

from local.base.errors import EXIT_FAILED, CommandError, InterruptedByUser
from local.base.signals import StopRequests
from runtime import compiled

IN_MEMORY = "warning: the data lies in memory, where a sync costs nothing; --folder DIR on a disk measures it"


def say(text: str) -> None:
    """One line, at once, also into a pipe."""
    print(text, flush=True)


def say_about(about: dict[str, Any]) -> None:
    """What the numbers depend on, in one line."""
    say(", ".join(f"{name.replace('_', ' ')} {value}" for name, value in about.items()))


def _processor() -> str:
    """The CPU model. Virtual machines often give only a brand, so the family, model and clock rate are added."""
    cpuinfo = Path("/proc/cpuinfo")
    fields = dict(re.findall(r"^(.+?)\s*: (.*)$", cpuinfo.read_text(), re.MULTILINE)) if cpuinfo.exists() else {}
    try:
        details = f"family {fields['cpu family']}, model {fields['model']}, {float(fields['cpu MHz']) / 1000:.1f} GHz"
        return f"{fields['model name']} ({details})"
    except KeyError:
        return platform.processor() or platform.machine()


def machine(generator: Generator) -> dict[str, Any]:
    """What every program's numbers depend on."""
    return {
        "cores": os.cpu_count(),
        "processor": _processor(),
        "python": platform.python_version(),
        "form": compiled.form_of_children(),
        "generator": generator.name,
    }


def run_program(program: Callable[[StopRequests], int]) -> int:
    """The exit status of `program`, or that of its error, which is told, or of Ctrl-C."""
    try:
        with StopRequests() as stops:
            return program(stops)
    except CommandError as error:
        print(f"error: {error}", file=sys.stderr)
        if error.hint:
            print(f"next: {error.hint}", file=sys.stderr)
        return error.exit_code
    except InterruptedByUser:
        return EXIT_FAILED
