"""Turns the `seed` of a request into files, and reads them unless they are unchanged."""

from __future__ import annotations

import json
import shutil
from base64 import b64decode
from collections.abc import Mapping, Sequence
from functools import lru_cache
from hashlib import sha256
from pathlib import Path, PurePosixPath
from typing import Final

from local.errors import EXIT_USAGE, CommandError
from local.seed.files import FILES_MAX, find_files
from local.seed.model import Seed
from local.seed.reading import read_seed

SEEDS_CACHED_MAX: Final = 16
# Relative file names, and their content in Base64.
Upload = Mapping[str, str]


def seed_in(paths: tuple[Path, ...], region: str) -> Seed | None:
    """Raises CommandError."""
    if not paths:
        return None
    states = [(file.path, file.path.stat()) for file in find_files(paths)]
    return _read(paths, region, tuple((path, state.st_mtime_ns, state.st_size) for path, state in states))


@lru_cache(SEEDS_CACHED_MAX)
def _read(paths: tuple[Path, ...], region: str, _versions: tuple[tuple[Path, int, int], ...]) -> Seed:
    return read_seed(paths, region)


def store(seed: Sequence[str | Upload], directory: Path, *, takes_paths: bool) -> tuple[Path, ...]:
    """The seed's paths, after its uploads have been written below `directory`. Raises CommandError."""
    uploads = [one for one in seed if not isinstance(one, str)]
    if len(uploads) < len(seed) and not takes_paths:
        raise _refusal("this cluster does not read seeds from paths", "send the files' names and content")
    if sum(map(len, uploads)) > FILES_MAX:
        raise _refusal(f"a seed can have at most {FILES_MAX} files", "specify a smaller directory")
    home = directory / sha256(json.dumps(seed).encode()).hexdigest()[:16]
    if uploads and not home.exists():
        # An upload that fails must not be taken for a complete one by the next request.
        shutil.rmtree(directory / "partial", ignore_errors=True)
        for number, upload in enumerate(seed):
            if not isinstance(upload, str):
                _write(upload, directory / "partial" / str(number))
        (directory / "partial").rename(home)
    return tuple(
        path
        for number, one in enumerate(seed)
        for path in ([Path(one)] if isinstance(one, str) else sorted((home / str(number)).iterdir()))
    )


def keep_only(paths: Sequence[Path], directory: Path) -> None:
    """Delete the uploads in `directory` that these paths do not belong to."""
    for home in directory.glob("*"):
        if not any(path.is_relative_to(home) for path in paths):
            shutil.rmtree(home, ignore_errors=True)


def _write(upload: Upload, directory: Path) -> None:
    if not upload:
        raise _refusal("an element of the seed has no files", "check that the directory contains seed files")
    for name, content in upload.items():
        relative = PurePosixPath(name)
        if relative.is_absolute() or ".." in relative.parts or not relative.parts:
            raise _refusal(f"the seed's file name {name!r} must be a relative path without ..", "")
        try:
            (directory / relative).parent.mkdir(parents=True, exist_ok=True)
            (directory / relative).write_bytes(b64decode(content, validate=True))
        except (ValueError, FileExistsError, IsADirectoryError, NotADirectoryError) as error:
            raise _refusal(f"cannot store the seed's file {name!r}: {error}", "send its content in Base64") from error


def _refusal(message: str, hint: str) -> CommandError:
    return CommandError(message, hint=hint, exit_code=EXIT_USAGE)
