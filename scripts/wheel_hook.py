"""What the build of a wheel adds to the packages: a few top-level files, and the extensions if they are current.

Called by hatchling (pyproject.toml). A hook, because a file that pyproject.toml itself maps would be copied by an
editable installation too, and the copy would not follow the one in the repository.
"""

from __future__ import annotations

import runpy
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class WheelHook(BuildHookInterface):  # type: ignore[type-arg]
    """Found by hatchling, for it is the only one in this file."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Before a build; `version` tells an editable one apart."""
        if version == "editable":
            return
        root = Path(self.root)
        # `trizone compile` needs the last two.
        for name in ("cluster.yaml", "requirements.lock", "typings"):
            build_data["force_include"][name] = f"trizone_server/{name}"
        # By its path: nothing of ours is installed where a wheel is built.
        compiled = runpy.run_path(str(root / "runtime" / "compiled.py"))
        if compiled["current_modules"](root):
            folder = compiled["folder_of"](root).relative_to(root)
            build_data["force_include"][str(folder)] = f"trizone_server/{folder}"
            build_data.update(pure_python=False, infer_tag=True)
