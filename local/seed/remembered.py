"""The seed that a data directory was last started with, which `trizone reset` restores."""

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from local.base.errors import EXIT_USAGE, CommandError
from local.data_dir.folder import ClusterFolder
from runtime.files import write_atomically

_FILE: Final = "seed.json"
_LOADING_FILE: Final = "seed.loading"


@dataclass(frozen=True, slots=True)
class Source:
    """Everything that is needed to read a seed again."""

    paths: tuple[Path, ...] = ()
    # Empty for the cluster's default.
    region: str = ""
    parameters: Mapping[str, str] = field(default_factory=dict)
    # The environment variables that the tables depended on. They override those of the process that reads the seed.
    variables: Mapping[str, str] = field(default_factory=dict)
    # The directory that holds the files, if a client has sent them.
    upload: Path | None = None

    def overridden(self, parameters: Mapping[str, str]) -> Source:
        """Return this source with the parameters added. Raises CommandError."""
        if parameters and not self.paths:
            message = f"the parameter {next(iter(parameters))!r} is given, but there is no seed"
            raise CommandError(message, hint="specify a seed, or omit the parameter", exit_code=EXIT_USAGE)
        return replace(self, parameters={**self.parameters, **parameters})


def parse_parameters(pairs: Sequence[str]) -> dict[str, str]:
    """Parse the NAME=VALUE pairs of --seed-parameter. A name's last value wins. Raises CommandError."""
    parameters = {}
    for pair in pairs:
        name, equals, parameters[name] = pair.partition("=")
        if not (name and equals):
            message = f"--seed-parameter must have the form NAME=VALUE, got {pair!r}"
            raise CommandError(message, hint="for example, pass --seed-parameter Stage=test", exit_code=EXIT_USAGE)
    return parameters


def environment_region(environment: Mapping[str, str] = os.environ) -> str:
    """The region that the user's AWS variables name, or "" if they name none."""
    return environment.get("AWS_REGION") or environment.get("AWS_DEFAULT_REGION") or ""


def remember_seed(folder: ClusterFolder, source: Source) -> None:
    """Record the seed's source in the data directory. The region defaults to the environment's region."""
    record = {
        "paths": [str(path.absolute()) for path in source.paths],
        "region": source.region or environment_region(),
        "parameters": dict(source.parameters),
        "variables": dict(source.variables),
        "upload": source.upload and str(source.upload.absolute()),
    }
    write_atomically(folder.path / _FILE, json.dumps(record, indent=1) + "\n")


def remembered_seed(folder: ClusterFolder) -> tuple[Path, ...]:
    """Return the recorded seed's absolute paths, or () if the directory was never seeded. Raises CommandError."""
    return remembered_source(folder).paths


def remembered_region(folder: ClusterFolder) -> str:
    """The region of the seed, or "" for the cluster's default. Raises CommandError."""
    return remembered_source(folder).region


def unfinished_seed(folder: ClusterFolder) -> tuple[Path, ...]:
    """Return the recorded seed's paths if its last load failed or was interrupted, and otherwise ()."""
    return remembered_seed(folder) if (folder.path / _LOADING_FILE).exists() else ()


@contextmanager
def loading(folder: ClusterFolder) -> Iterator[None]:
    """Mark the seed as unfinished until the block ends without an exception."""
    mark = folder.path / _LOADING_FILE
    # The directory is read-only in a container that only runs commands.
    with suppress(OSError):
        mark.touch()
    yield
    with suppress(OSError):
        mark.unlink()


def remembered_source(folder: ClusterFolder) -> Source:
    """Read the recorded source, which has no paths if the directory was never seeded. Raises CommandError."""
    path = folder.path / _FILE
    try:
        record = json.loads(path.read_bytes())
        paths, upload = tuple(map(Path, record["paths"])), record.get("upload")
        parameters, variables = dict(record.get("parameters", {})), dict(record.get("variables", {}))
        return Source(paths, str(record["region"]), parameters, variables, Path(upload) if upload else None)
    except FileNotFoundError:
        return Source()
    except (ValueError, TypeError, KeyError) as error:
        raise CommandError(f"{path} is damaged", hint="delete the file, and start the cluster with --seed") from error
