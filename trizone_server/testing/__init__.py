"""The pytest plugin, for a project that has installed the server but perhaps not pytest-trizone.

A process loads `pytest_trizone` only once, from whichever distribution is installed. Its classes are therefore
identical whether they are imported from this module or from `pytest_trizone`.
"""

import sys
from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import find_spec, module_from_spec
from pathlib import Path
from typing import TYPE_CHECKING

_NAME = "pytest_trizone"
_SERVER = Path(__file__).parents[1]

if _NAME not in sys.modules and find_spec(_NAME) is None:
    # Find the wheel's copy or the repository's original, without adding either directory to the import path.
    _spec = PathFinder.find_spec(_NAME, [str(_SERVER), str(_SERVER.parent / "plugins" / "pytest")])
    assert _spec is not None
    assert _spec.loader is not None
    sys.modules[_NAME] = module_from_spec(_spec)
    _spec.loader.exec_module(sys.modules[_NAME])

if TYPE_CHECKING:
    # Type checkers find the wheel's copy under this name, because the plugin's own imports are relative.
    from trizone_server.pytest_trizone import Cluster, Fault, TrizoneError  # type: ignore[import-untyped]
else:
    from pytest_trizone import Cluster, Fault, TrizoneError

for _module in ("cluster", "errors", "plugin"):
    sys.modules[f"{__name__}.{_module}"] = globals()[_module] = import_module(f"{_NAME}.{_module}")

__all__ = ["Cluster", "Fault", "TrizoneError"]
