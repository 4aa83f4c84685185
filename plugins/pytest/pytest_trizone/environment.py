"""Sets environment variables temporarily, without undoing changes that fixtures make in the meantime."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, MutableMapping
from typing import Any, Final

REGION_VARIABLES: Final = frozenset({"AWS_REGION", "AWS_DEFAULT_REGION"})
# An Overlay treats boto3's default session like an environment variable with this name.
DEFAULT_SESSION: Final = "boto3.DEFAULT_SESSION"


class Overlay:
    """Overrides environment variables from its creation until it is closed. A value of None removes a variable."""

    def __init__(self, values: Mapping[str, Any], *, allows_defaults: bool = False) -> None:
        """With `allows_defaults`, `os.environ.setdefault` overrides a variable that only this overlay has set."""
        self._values = dict(values)
        self._earlier = {name: _get(name) for name in values}
        for name, value in values.items():
            if value != self._earlier[name]:
                _put(name, value)
        self._regions = {name: _stored(name) for name in REGION_VARIABLES & values.keys()}
        # A fixture may have replaced os.environ with a plain dict.
        self._attributes = getattr(os.environ, "__dict__", {}) if allows_defaults else {}
        self._attributes["setdefault"] = self._set_default

    def _set_default(self, key: str, value: str) -> str:
        if key in self._values and self._earlier[key] is None and _get(key) == self._values[key]:
            os.environ[key] = value
        return MutableMapping.setdefault(os.environ, key, value)

    def release_changed(self) -> set[str]:
        """Return the names of the overridden variables that other code has set since.

        This includes a region variable that was set again to the same value. The overlay stops managing such a
        variable.
        """
        changed = {name for name, value in self._values.items() if _get(name) != value}
        repeated = {name for name, stored in self._regions.items() if _stored(name) is not stored} - changed
        for name in repeated:
            del self._values[name], self._regions[name]
        return changed | repeated

    def close(self) -> None:
        """Restore each variable that still has this overlay's value. Call it again if a fixture puts one back."""
        self._attributes.pop("setdefault", None)
        for name, value in self._values.items():
            if value != self._earlier[name] and _get(name) == value:
                _put(name, self._earlier[name])


def _get(name: str) -> Any:
    return sys.modules["boto3"].DEFAULT_SESSION if name == DEFAULT_SESSION else os.environ.get(name)


def _put(name: str, value: Any) -> None:
    if name == DEFAULT_SESSION:
        vars(sys.modules["boto3"])["DEFAULT_SESSION"] = value
    elif value is None:
        del os.environ[name]
    else:
        os.environ[name] = value


def _stored(name: str) -> object:
    """Return an object whose identity changes with each assignment to the variable, even of an equal value."""
    # Windows has no `environb`.
    encoded = getattr(os, "environb", None)
    return os.environ.get(name) if encoded is None else encoded.get(name.encode())
