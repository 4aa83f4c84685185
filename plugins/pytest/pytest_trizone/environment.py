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

    def __init__(self, values: Mapping[str, Any]) -> None:
        self._values = dict(values)
        self._earlier = {name: _get(name) for name in values}
        for name, value in values.items():
            _put(name, value)

    def close(self) -> None:
        """Restore each variable that still has this overlay's value. Call it again if a fixture puts one back."""
        for name, value in self._values.items():
            if _get(name) == value:
                _put(name, self._earlier[name])


class SetupOverlay(Overlay):
    """The overlay during the setup of a wide fixture, which may choose values of its own for the variables."""

    def __init__(self, values: Mapping[str, Any]) -> None:
        super().__init__(values)
        self._assignments = {name: _assignment_of(name) for name in REGION_VARIABLES & values.keys()}
        # A fixture may have replaced os.environ with a plain dict, whose methods cannot be overridden.
        self._overridden_methods = getattr(os.environ, "__dict__", {})
        self._overridden_methods["setdefault"] = self._set_default

    def _set_default(self, key: str, value: str) -> str:
        """Like `os.environ.setdefault`, except that a variable counts as unset if only this overlay has set it."""
        if key in self._values and self._earlier[key] is None and _get(key) == self._values[key]:
            os.environ[key] = value
        return MutableMapping.setdefault(os.environ, key, value)

    def release_changed(self) -> set[str]:
        """Return the names of the variables that the fixture has set. `close` leaves them as they are."""
        changed = {name for name, value in self._values.items() if _get(name) != value}
        for name, assignment in self._assignments.items():
            # The fixture may have chosen the same region as the overlay.
            if name not in changed and _assignment_of(name) is not assignment:
                changed.add(name)
                del self._values[name]
        return changed

    def close(self) -> None:
        self._overridden_methods.pop("setdefault", None)
        super().close()


def _get(name: str) -> Any:
    return sys.modules["boto3"].DEFAULT_SESSION if name == DEFAULT_SESSION else os.environ.get(name)


def _put(name: str, value: Any) -> None:
    if value == _get(name):
        return
    if name == DEFAULT_SESSION:
        vars(sys.modules["boto3"])["DEFAULT_SESSION"] = value
    elif value is None:
        del os.environ[name]
    else:
        os.environ[name] = value


def _assignment_of(name: str) -> object:
    """Return the stored value of a variable. Each assignment stores a new object, even if the value is equal."""
    # Windows has no `environb`.
    encoded = getattr(os, "environb", None)
    return os.environ.get(name) if encoded is None else encoded.get(name.encode())
