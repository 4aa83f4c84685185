"""Keeps every command that takes `--data` away from processes that do not run from that directory.

Invariant: a command is checked unless this module lists it, so a new command is safe by default.
"""

import re
from pathlib import Path
from typing import Any, Final

import typer

from local.base.errors import CommandError

# These use only files. `doctor` and `inspect compare` ask `require_own_ports` before they go further.
_OFFLINE: Final = re.compile(
    r"init|logs|doctor|policy test|certs .*|inspect (nodes|partitions|log|items|transactions|catalog|compare)"
)
# These signal only the processes in the directory's pid files, which must stay possible whoever has the other ports.
_STOPPING: Final = frozenset(("down", "stop", "kill"))
# With this parameter, the command does not use the directory's cluster.
_ELSEWHERE: Final = {"load run": "endpoint", "backup list": "from_url", "node add": "join"}


class CheckedContext(typer.Context):
    """Checks the data directory just before it runs a command's function."""

    def invoke(self, callback: Any, /, *args: Any, **values: Any) -> Any:
        if "data" in values and self.invoked_subcommand is None:
            _check(self.command_path.removeprefix(f"{self.find_root().command_path} "), values)
        return super().invoke(callback, *args, **values)


def _check(command: str, values: dict[str, Any]) -> None:
    is_elsewhere = values.get(_ELSEWHERE.get(command, "")) or values.get("against", "running") != "running"
    if is_elsewhere or _OFFLINE.fullmatch(command):
        return
    # cli.main imports this module, and must stay quick to import.
    from cli.console import note
    from local.data_dir.folder import ClusterFolder, default_folder
    from local.data_dir.ownership import require_own_ports

    try:
        # `up` moves away from the ports of other programs, or refuses to start.
        require_own_ports(ClusterFolder(Path(values["data"] or default_folder())), of_copies_only=command == "up")
    except CommandError as error:
        if command not in _STOPPING:
            raise
        note(f"note: {error}, which is left alone")
