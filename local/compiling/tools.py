"""What compiling needs from the operating system: a C compiler and Python's header files."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sysconfig
from pathlib import Path


def compiler() -> list[str]:
    """The command of the C compiler."""
    return shlex.split(os.environ.get("CC", "")) or ["cc"]


def missing_tool() -> str:
    """What the user must install before anything can be compiled, or an empty string."""
    name = compiler()[0]
    if (path := shutil.which(name)) is None or _is_placeholder(Path(path)):
        return f"C compiler `{name}` not found (Debian and Ubuntu: apt-get install gcc; macOS: xcode-select --install)"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "Python header files not found (Debian and Ubuntu: apt-get install python3-dev)"
    return ""


def _is_placeholder(program: Path) -> bool:
    """Without Apple's developer tools, /usr/bin/cc exists, but only opens a dialog that offers to install them."""
    selector = program.with_name("xcode-select")
    return selector.exists() and subprocess.run([selector, "-p"], capture_output=True, check=False).returncode != 0
