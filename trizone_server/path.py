"""Orders the import path so that `cli`, `node` and `router` resolve to Trizone's modules.

This module runs before anything else is imported. Other projects may use the same package names, so an installation
nests Trizone's packages inside this one, where only Trizone's processes see them. No module in the working directory or
on PYTHONPATH may shadow Trizone's modules or their dependencies.
"""

import os
import sys
from collections.abc import Sequence

HERE = os.path.dirname(os.path.abspath(__file__))


def root() -> str:
    """Return the folder that holds `cli`, `node` and the rest: this package, or its parent in the repository."""
    return HERE if os.path.isdir(os.path.join(HERE, "runtime")) else os.path.dirname(HERE)


def ordered(path: Sequence[str], first: str, pythonpath: Sequence[str], home: str) -> list[str]:
    """Return `path` with `first` at the front and the entries of PYTHONPATH at the end.

    The PYTHONPATH entries are not dropped, because some systems list their installed packages there. For the same
    reason, `home` (the directory in which this package was found) keeps its position.
    """
    last = {os.path.abspath(entry) for entry in pythonpath} - {home}
    others = [entry for entry in path if entry != first]
    return [first, *(entry for entry in others if entry not in last), *(entry for entry in others if entry in last)]


def prepare() -> None:
    """Reorder this process's import path, and activate the compiled modules."""
    # Unless started with -P, Python prepends the script's folder, or with -m the working directory.
    path = sys.path if sys.flags.safe_path else sys.path[1:]
    pythonpath = os.environ.get("PYTHONPATH")
    sys.path[:] = ordered(path, root(), pythonpath.split(os.pathsep) if pythonpath else [], os.path.dirname(HERE))
    # Imported here, because another project's `runtime` could be found before the path is reordered.
    from runtime import compiled

    compiled.activate()
