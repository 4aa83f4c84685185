"""Resolves the names of functions and failure destinations, from cluster.yaml or else from the data directory.

`trizone trigger add` writes the files in the data directory. Invariant: a request supplies only a name, never a target.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from topology.settings.cluster import ClusterSettings
from topology.settings.functions import NAME, DestinationSettings, FunctionSettings, is_url
from topology.settings.secret_values import HIDDEN, revealed


def name_in(arn: str) -> str:
    """Return the name of the function, queue, topic or bucket in an ARN, without a version or alias."""
    return arn.split(":")[6 if arn.startswith("arn:aws:lambda:") else 5]


def qualifier_in(function_arn: str) -> str:
    return "".join(function_arn.split(":")[7:])


class Names:
    """Looks up functions and destinations, with absolute paths. Reads files, so it must not run on an event loop."""

    def __init__(self, settings: ClusterSettings, folder: Path) -> None:
        self._settings = settings
        self._folder = folder

    def function(self, name: str) -> FunctionSettings:
        """Look up a function by name. Raises LookupError with the reason."""
        function = self._find(FunctionSettings, self._settings.functions, name)
        with suppress(OSError):
            function = revealed(function, self._folder)
        if HIDDEN in function.env.values():
            raise LookupError(f"the variables of {name} are missing from the cluster's secrets; define it again")
        return self.located(function)

    def located(self, function: FunctionSettings) -> FunctionSettings:
        """Return the function's settings with absolute paths.

        A relative target is resolved against the base folder, which is also the default root for that target's imports.
        """
        if is_url(function.target):
            return function
        base, file = self._base(), Path(function.target.rpartition(":")[0])
        is_file = file.name.endswith(".py")
        paths = {"target": function.target} if is_file else {}
        if function.root or not is_file or (not file.is_absolute() and len(file.parts) > 1):
            paths["root"] = function.root
        if "/" in function.python:
            paths["python"] = function.python
        return function.model_copy(update={key: str(base / path) for key, path in paths.items()})

    def destination(self, name: str) -> DestinationSettings:
        """Look up a failure destination by name. Raises LookupError with the reason."""
        found = self._find(DestinationSettings, self._settings.failure_destinations, name)
        return found if is_url(found.target) else found.model_copy(update={"target": str(self._base() / found.target)})

    def path_of(self, kind: type[FunctionSettings | DestinationSettings], name: str) -> Path:
        return self._folder / ("functions" if kind is FunctionSettings else "failure_destinations") / f"{name}.json"

    def _find[Named: (FunctionSettings, DestinationSettings)](
        self, kind: type[Named], configured: Sequence[Named], name: str
    ) -> Named:
        if not NAME.fullmatch(name):
            raise LookupError(f"{name!r} is not a valid name")
        path = self.path_of(kind, name)
        try:
            found = next((one for one in configured if one.name == name), None)
            found = found or kind.model_validate_json(path.read_bytes())
        except FileNotFoundError:
            raise LookupError(f"{name} is not defined under `{path.parent.name}:` in cluster.yaml") from None
        except (OSError, ValueError) as error:
            raise LookupError(f"cannot read {path.parent.name}/{path.name} in the data directory") from error
        return found

    def _base(self) -> Path:
        """Return the base for relative paths: the folder of the file given to `trizone up`, or the data folder."""
        try:
            return Path((self._folder / "settings-file").read_text(encoding="utf-8").removesuffix("\n")).parent
        except OSError, ValueError:
            return self._folder
