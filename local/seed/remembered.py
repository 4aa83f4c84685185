"""The seed that a data directory was last started with, which `trizone reset` restores."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from local.errors import CommandError
from local.folder import ClusterFolder
from runtime.files import write_whole

_FILE: Final = "seed.json"
_LOADING_FILE: Final = "seed.loading"


def environment_region(environment: Mapping[str, str] = os.environ) -> str:
    """The region that the user's AWS variables name, or "" if they name none."""
    return environment.get("AWS_REGION") or environment.get("AWS_DEFAULT_REGION") or ""


def remember_seed(folder: ClusterFolder, paths: Sequence[Path], region: str = "") -> None:
    """Record the paths and the region, by default that of the environment."""
    record = {"paths": [str(path.absolute()) for path in paths], "region": region or environment_region()}
    write_whole(folder.path / _FILE, json.dumps(record, indent=1) + "\n")


def remembered_seed(folder: ClusterFolder) -> tuple[Path, ...]:
    """The absolute paths of the seed; none if the directory was never seeded. Raises CommandError."""
    return _read(folder)[0]


def remembered_region(folder: ClusterFolder) -> str:
    """The region of the seed, or "" for the cluster's default. Raises CommandError."""
    return _read(folder)[1]


def unfinished_seed(folder: ClusterFolder) -> tuple[Path, ...]:
    """The remembered paths if the last load failed or was interrupted; otherwise none."""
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


def _read(folder: ClusterFolder) -> tuple[tuple[Path, ...], str]:
    path = folder.path / _FILE
    try:
        record = json.loads(path.read_bytes())
        return tuple(map(Path, record["paths"])), str(record["region"])
    except FileNotFoundError:
        return (), ""
    except (ValueError, TypeError, KeyError) as error:
        raise CommandError(f"{path} is damaged", hint="delete the file, and start the cluster with --seed") from error
