"""What compiling needs from the operating system: a C compiler and Python's header files."""

from __future__ import annotations

import os
import shlex
import shutil
import sysconfig
from pathlib import Path


def compiler() -> list[str]:
    """The command of the C compiler."""
    return shlex.split(os.environ.get("CC", "")) or ["cc"]


def missing_tool() -> str:
    """What the user must install before anything can be compiled, or an empty string."""
    if shutil.which(compiler()[0]) is None:
        return f"C compiler `{compiler()[0]}` not found (Debian and Ubuntu: apt-get install gcc)"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "Python header files not found (Debian and Ubuntu: apt-get install python3-dev)"
    return ""
