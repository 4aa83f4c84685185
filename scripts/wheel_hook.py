"""A hatchling build hook that adds a few top-level files and any up-to-date compiled extensions to the wheel.

Files mapped in pyproject.toml would also be copied by an editable install, and those copies would become stale.
"""

import runpy
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class WheelHook(BuildHookInterface):  # type: ignore[type-arg]
    """hatchling finds this class because it is the only hook in the file."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Add the files to `build_data`, unless the build is for an editable install."""
        if version == "editable":
            return
        root = Path(self.root)
        # `trizone compile` needs requirements.lock and typings.
        for name in ("cluster.yaml", "requirements.lock", "typings"):
            build_data["force_include"][name] = f"trizone_server/{name}"
        # Load the module by path, because Trizone is not installed in the build environment.
        compiled = runpy.run_path(str(root / "runtime" / "compiled.py"))
        if compiled["current_modules"](root):
            folder = compiled["folder_of"](root).relative_to(root)
            build_data["force_include"][str(folder)] = f"trizone_server/{folder}"
            build_data.update(pure_python=False, infer_tag=True)
