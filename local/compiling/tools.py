"""Checks for the system tools that compiling needs: a C compiler and Python's header files."""

import os
import shlex
import shutil
import subprocess
import sysconfig
from pathlib import Path


def compiler() -> list[str]:
    return shlex.split(os.environ.get("CC", "")) or ["cc"]


def missing_tool() -> str:
    """Describe the tool that the user must install before compiling, or return "" if none is missing."""
    name = compiler()[0]
    if (path := shutil.which(name)) is None or _is_placeholder(Path(path)):
        return f"C compiler `{name}` not found (Debian and Ubuntu: apt-get install gcc; macOS: xcode-select --install)"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "Python header files not found (Debian and Ubuntu: apt-get install python3-dev)"
    return ""


def _is_placeholder(program: Path) -> bool:
    """Whether `program` is the macOS stub of `cc`, which only offers to install Apple's developer tools."""
    selector = program.with_name("xcode-select")
    return selector.exists() and subprocess.run([selector, "-p"], capture_output=True, check=False).returncode != 0
