"""What the files of a seed can refer to: parameters, the region, environment variables and other files."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable, Mapping
from pathlib import Path

from local.base.errors import EXIT_USAGE, CommandError
from runtime.spelling import did_you_mean
from runtime.texts import printable


def parameter_hint(name: str) -> str:
    """The hint for a value that the user has to give."""
    return f"pass --seed-parameter {shlex.quote(printable(name) + '=VALUE')}"


def version_of(path: Path) -> tuple[int, int] | None:
    """A value that changes with a file's content or a directory's entries. None if the path does not exist."""
    try:
        state = path.stat()
    except (OSError, ValueError):
        return None
    return state.st_mtime_ns, state.st_size


class Inputs:
    """Every reader gets its inputs here, so that their use is recorded and an upload stays within its directory."""

    def __init__(
        self, region: str, parameters: Mapping[str, str], environment: Mapping[str, str], upload: Path | None = None
    ) -> None:
        """`upload` is the directory of a seed that a client has sent, which must not see the rest of this machine."""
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
        """The region that is seeded."""
        self.used_region = self._region
        return self._region

    def declare(self, names: Iterable[str]) -> None:
        """Accept these parameters, even if no table needs them."""
        self._known.update(names)

    def parameter(self, name: str) -> str | None:
        """The value that the user has given, if any."""
        self._known.add(name)
        return self._parameters.get(name)

    def variable(self, name: str) -> str | None:
        """The value of an environment variable. An upload has none."""
        if (value := self._environment.get(name)) is None:
            self.unset_variables.add(name)
        else:
            self.used_variables[name] = value
        return value

    def reach(self, path: Path) -> bool:
        """Whether a file or directory that a seed file refers to exists. Call it before reading or listing one.

        For an upload, nothing exists outside its directory.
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
