"""Shows the cluster's warnings and errors about a seed."""

from __future__ import annotations

import os
import warnings
from collections.abc import Mapping
from typing import Any

from .errors import InvalidUsage, SeedWarning


class SeedReports:
    def __init__(self) -> None:
        self._shown: set[str] = set()

    def check(self, response: Mapping[str, Any], *, is_own_seed: bool) -> None:
        """Show each seed warning once. Raises InvalidUsage if the seed needs a variable set here but not for the
        cluster.
        """
        __tracebackhide__ = True
        for text in response.get("warnings", ()):
            if text not in self._shown:
                self._shown.add(text)
                try:
                    warnings.warn(SeedWarning(text), stacklevel=1)
                except SeedWarning as warning:
                    # With `-W error`, it would fail whichever test happens to run first.
                    warnings.showwarning(warning, SeedWarning, __file__, 0)
        for name in response.get("unset_variables", ()) if is_own_seed else ():
            if name in os.environ:
                raise InvalidUsage(
                    f"the seed depends on the environment variable {name}, which is set here but not for the cluster\n"
                    f"next: add {name.removeprefix('TF_VAR_')}=VALUE to trizone_seed_parameters"
                )
