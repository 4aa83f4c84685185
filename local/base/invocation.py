"""How this command was called, so that a hint can be copied and pasted.

Used by every module of tools that tells a person what to type. Invariant: what is shown can be pasted into a shell in
the folder the person is in.
"""

from __future__ import annotations

import shlex
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

NAME = "trizone"
# The default of `--data`.
DATA_VARIABLE = "TRIZONE_DATA"
INSTALL_SDK = (
    "add it to Trizone's environment from a clone, with `pipx inject trizone-server ./client`,"
    " `uv tool install . --with ./client` or `pip install ./client`"
)


def command_name(called_as: str, folder: Path, on_path: str | None) -> str:
    """What to type for the command that was called as `called_as` (sys.argv[0]) by somebody in `folder`.

    `on_path` is what the bare name would run. Another program's name (`python -m cli.main`, a test) says nothing about
    where the command is: then it is the bare name.
    """
    called = folder / called_as
    if Path(called_as).name != NAME or (on_path is not None and Path(on_path) == called):
        return NAME
    if not called.is_relative_to(folder):
        return str(called)
    below = called.relative_to(folder)
    # A shell looks for a name without a slash on the path only.
    return str(below) if len(below.parts) > 1 else f"./{below}"


def option(name: str, path: Path | str) -> str:
    """` --name path` as a shell takes it."""
    return f" {name} {shlex.quote(str(path))}"


def shortest(path: Path) -> Path:
    """The same absolute path as a person would type it here."""
    here = Path.cwd()
    return path.relative_to(here) if path.is_relative_to(here) else path


@dataclass(frozen=True, slots=True)
class Commands:
    """What a person types for one cluster; without more said, that of the default folder."""

    up: str = f"{NAME} up"
    down: str = f"{NAME} down"
    status: str = f"{NAME} status"
    upgrade: str = f"{NAME} upgrade"
    finish_upgrade: str = f"{NAME} upgrade finish"


DEFAULT_COMMANDS = Commands()
TRIZONE = shlex.quote(command_name(sys.argv[0], Path.cwd(), shutil.which(NAME)))
