"""Formats the commands that appear in hints.

Invariant: a suggested command can be pasted into a shell in the user's current directory.
"""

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
    " `uv tool install --python 3.14 . --with ./client` or `pip install ./client`"
)


def command_name(called_as: str, folder: Path, on_path: str | None) -> str:
    """Return the name or path with which a user in `folder` can run this command again.

    `called_as` is sys.argv[0], and `on_path` is what the bare name resolves to on PATH. If the process has another name
    (`python -m cli.main`, a test), the command's location is unknown, so the bare name is returned.
    """
    called = folder / called_as
    if Path(called_as).name != NAME or (on_path is not None and Path(on_path) == called):
        return NAME
    if not called.is_relative_to(folder):
        return str(called)
    below = called.relative_to(folder)
    # A shell searches only PATH for a name without a slash.
    return str(below) if len(below.parts) > 1 else f"./{below}"


def option(name: str, path: Path | str) -> str:
    return f" {name} {shlex.quote(str(path))}"


def shortest(path: Path) -> Path:
    """Return the absolute `path` relative to the current directory, or unchanged if it is outside that directory."""
    here = Path.cwd()
    return path.relative_to(here) if path.is_relative_to(here) else path


@dataclass(frozen=True, slots=True)
class Commands:
    """The command lines that hints suggest for one cluster. The defaults apply to the default data directory."""

    up: str = f"{NAME} up"
    down: str = f"{NAME} down"
    status: str = f"{NAME} status"
    upgrade: str = f"{NAME} upgrade"


DEFAULT_COMMANDS = Commands()
TRIZONE = shlex.quote(command_name(sys.argv[0], Path.cwd(), shutil.which(NAME)))
