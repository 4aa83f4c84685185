"""`trizone compile`: builds the C extensions that make a cluster faster."""

from typing import Annotated

import typer

from cli.console import say
from local.compiling.build import compile_modules, hot_modules
from runtime.compiled import ROOT
from runtime.system.processes import lower_priority


def compile_command(
    low_priority: Annotated[
        bool, typer.Option("--low-priority", help="Use only the CPU time that other programs leave idle.")
    ] = False,
) -> None:
    """Compile the modules on the request path to C, which makes clusters faster.

    This takes a few minutes, and needs a C compiler and Python's header files. Run it again after each upgrade. If the
    package's `build` extra is not installed, it is downloaded to a temporary directory.

    Example: trizone compile
    """
    if low_priority:
        lower_priority()
    compile_modules(ROOT, say)
    say(f"{len(hot_modules())} modules are compiled; newly started processes will use them")
