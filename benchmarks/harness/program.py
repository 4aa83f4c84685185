"""What all subcommands share: their argument parser, their output, and the handling of errors and Ctrl-C."""

import argparse
import os
import platform
import re
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from benchmarks.load.generators import Generator
from local.base.errors import EXIT_FAILED, CommandError, InterruptedByUser
from local.base.signals import StopRequests
from runtime import compiled
from runtime.clock import SystemClock

TMPFS_WARNING = "warning: the data lies in memory, where a sync costs nothing; --folder DIR on a disk measures it"


now_s = SystemClock.monotonic


def argument_parser(module: str, docstring: str | None) -> argparse.ArgumentParser:
    """The parser of a subcommand, given its module's `__name__` and `__doc__`."""
    subcommand, summary = module.rpartition(".")[2], (docstring or "").partition("\n")[0]
    return argparse.ArgumentParser(prog=f"python -m benchmarks {subcommand}", description=summary)


def add_folder_option(parser: argparse.ArgumentParser) -> None:
    default = Path(tempfile.gettempdir())
    parser.add_argument("--folder", type=Path, default=default, help="where to store the data (default %(default)s)")


def echo(text: str) -> None:
    """Print a line and flush it, so that it also appears at once in a pipe."""
    print(text, flush=True)


def echo_conditions(conditions: dict[str, Any]) -> None:
    """Print the conditions of the measurement on one line."""
    echo(", ".join(f"{name.replace('_', ' ')} {value}" for name, value in conditions.items()))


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
    """The conditions that affect every benchmark."""
    return {
        "cores": os.cpu_count(),
        "processor": _processor(),
        "python": platform.python_version(),
        "form": compiled.form_of_children(),
        "generator": generator.name,
    }


def report_error(error: CommandError) -> int:
    """Print the error, and return its exit status."""
    print(f"error: {error}", file=sys.stderr)
    if error.hint:
        print(f"next: {error.hint}", file=sys.stderr)
    return error.exit_code


def run_program(program: Callable[[StopRequests], int]) -> int:
    """Run `program` and return its exit status. An error is printed, and Ctrl-C gives the status 1."""
    try:
        with StopRequests() as stops:
            return program(stops)
    except CommandError as error:
        return report_error(error)
    except InterruptedByUser:
        return EXIT_FAILED
