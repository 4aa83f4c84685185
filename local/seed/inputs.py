"""The inputs that the files of a seed can refer to: parameters, the region, environment variables and other files."""

import os
import shlex
from collections.abc import Iterable, Mapping
from pathlib import Path

from local.base.errors import EXIT_USAGE, CommandError
from runtime.spelling import did_you_mean
from runtime.texts import printable


def parameter_hint(name: str) -> str:
    """Return the hint that tells the user how to supply the parameter `name`."""
    return f"pass --seed-parameter {shlex.quote(printable(name) + '=VALUE')}"


def version_of(path: Path) -> tuple[int, int] | None:
    """Return a value that changes with a file's content or a directory's entries, or None if the path is missing."""
    try:
        state = path.stat()
    except OSError, ValueError:
        return None
    return state.st_mtime_ns, state.st_size


class Inputs:
    """Supplies all inputs to the seed readers, records their use, and confines an upload to its directory."""

    def __init__(
        self, region: str, parameters: Mapping[str, str], environment: Mapping[str, str], upload: Path | None = None
    ) -> None:
        """`upload` is the directory of an uploaded seed. Such a seed cannot read other files or the environment."""
        self.used_region = ""
        self.used_variables: dict[str, str] = {}
        self.unset_variables: set[str] = set()
        self.used_files: dict[Path, tuple[int, int] | None] = {}
        self.warnings: dict[str, None] = {}
        # The absolute paths of the files that were read as part of another file.
        self.included_files: set[Path] = set()
        self.is_upload = upload is not None
        self._region = region
        self._parameters = parameters
        self._environment = {} if upload else environment
        self._upload = upload and os.path.abspath(upload)
        self._known: set[str] = set()

    def region(self) -> str:
        """Return the region that is being seeded, and record that the seed depends on it."""
        self.used_region = self._region
        return self._region

    def declare(self, names: Iterable[str]) -> None:
        """Accept these parameter names from the user, even if no table needs them."""
        self._known.update(names)

    def parameter(self, name: str) -> str | None:
        """Return the value that the user gave for a parameter, or None, and record the name as known."""
        self._known.add(name)
        return self._parameters.get(name)

    def variable(self, name: str) -> str | None:
        """Return the value of an environment variable, or None. An uploaded seed sees no variables."""
        if (value := self._environment.get(name)) is None:
            self.unset_variables.add(name)
        else:
            self.used_variables[name] = value
        return value

    def reach(self, path: Path) -> bool:
        """Record a path that a seed file refers to, and return whether it exists. Call this before reading the path.

        For an uploaded seed, a path outside its directory counts as missing.
        """
        if self._upload and not Path(os.path.abspath(path)).is_relative_to(self._upload):
            return False
        return self.used_files.setdefault(path, version_of(path)) is not None

    def warn(self, warning: str) -> None:
        """Record a warning about something that the seed leaves out. Duplicates are shown once."""
        self.warnings[printable(warning)] = None

    def check_parameters(self) -> None:
        """Raises CommandError for a parameter that no file has declared or used."""
        for name in self._parameters:
            if name not in self._known:
                message = f"no file of the seed takes the parameter {name!r}{did_you_mean(name, sorted(self._known))}"
                raise CommandError(printable(message), hint="correct its name, or omit it", exit_code=EXIT_USAGE)
