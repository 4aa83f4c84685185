"""Where Python looks for modules, so that `cli`, `node` or `router` are those of Trizone.

Used by trizone_server.__main__ and trizone_server.run before anything else is imported. Any project may have folders or
files with these names: what is installed has them inside this package, and only processes of ours see them. Invariant:
no module of the folder a person stands in, or of PYTHONPATH, comes before ours or before what we depend on.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

HERE = os.path.dirname(os.path.abspath(__file__))


def root() -> str:
    """The folder that holds `cli`, `node` and the others: this package, or in the repository the one around it."""
    return HERE if os.path.isdir(os.path.join(HERE, "runtime")) else os.path.dirname(HERE)


def ordered(path: Sequence[str], first: str, pythonpath: Sequence[str], home: str) -> list[str]:
    """`path` with `first` in front, and what PYTHONPATH asked for behind all else.

    It stays on the path: some systems name their installed packages there. For the same reason `home`, where this
    package was found, keeps its place.
    """
    last = {os.path.abspath(entry) for entry in pythonpath} - {home}
    others = [entry for entry in path if entry != first]
    return [first, *(entry for entry in others if entry not in last), *(entry for entry in others if entry in last)]


def prepare() -> None:
    """Put the path of this process in order, with compiled modules before their sources."""
    # Python itself puts the folder of the script, or with -m the current one, in front, unless it was started with -P.
    path = sys.path if sys.flags.safe_path else sys.path[1:]
    pythonpath = os.environ.get("PYTHONPATH")
    sys.path[:] = ordered(path, root(), pythonpath.split(os.pathsep) if pythonpath else [], os.path.dirname(HERE))
    # Only now: before, another project's `runtime` may be found.
    from runtime import compiled

    compiled.activate()
