"""Stores the seed files that clients upload, and caches the parsed seeds."""

import errno
import json
import re
import shutil
from base64 import b64decode
from collections.abc import Mapping, Sequence
from hashlib import sha256
from pathlib import Path
from typing import Final

from local.base.errors import usage_error
from local.seed.files import FILES_MAX, find_files
from local.seed.inputs import version_of
from local.seed.model import Seed
from local.seed.reading import read_source
from local.seed.remembered import Source

SEEDS_CACHED_MAX: Final = 16
# Python creates and deletes nested directories by recursion.
PATH_DEPTH_MAX: Final = 100
# The other surrogates stand for bytes of a name that is not UTF-8.
_INVALID_IN_PATH: Final = re.compile(r"[\0\ud800-\udc7f\udd00-\udfff]")
# Relative file names and their content in Base64, or {"path": the name to load, "files": such a mapping}.
Upload = dict[str, str | dict[str, str]]
# Maps a source to the versions of its files and its parsed seed. The oldest entry is evicted first.
_cache: dict[object, tuple[object, Seed]] = {}


def seed_in(source: Source) -> Seed | None:
    """Read a seed, or return the cached object if none of its files has changed. Raises CommandError."""
    if not source.paths:
        return None
    key = source.paths, source.region, frozenset(source.parameters.items()), frozenset(source.variables.items())
    versions = [(file.path, version_of(file.path)) for file in find_files(source.paths)]
    known, seed = _cache.get(key, (None, Seed()))
    if known != versions or any(version_of(path) != version for path, version in seed.references.items()):
        seed = read_source(source)
        _cache[key] = versions, seed
        if len(_cache) > SEEDS_CACHED_MAX:
            del _cache[next(iter(_cache))]
    return seed


def store(seed: Sequence[str | Upload], directory: Path, *, takes_paths: bool) -> Source:
    """Write a seed's uploads below `directory`, and return the seed's source. Raises CommandError."""
    uploads = {number: _unpacked(one) for number, one in enumerate(seed) if not isinstance(one, str)}
    if len(uploads) < len(seed) and not takes_paths:
        raise usage_error("this cluster does not read seeds from paths", "send the files' names and content")
    if sum(len(files) for _, files in uploads.values()) > FILES_MAX:
        raise usage_error(f"a seed can have at most {FILES_MAX} files", "specify a smaller directory")
    home = directory.absolute() / sha256(json.dumps(seed).encode()).hexdigest()[:16]
    if uploads and not home.exists():
        # Write to a staging directory, so that the next request cannot mistake a failed upload for a complete one.
        shutil.rmtree(directory / "partial", ignore_errors=True)
        for number, (_, files) in uploads.items():
            _write(files, directory / "partial" / str(number))
        (directory / "partial").rename(home)
    paths: list[Path] = []
    for number, one in enumerate(seed):
        paths += [_path(one)] if isinstance(one, str) else [home / str(number) / name for name in uploads[number][0]]
    return Source(tuple(paths), upload=home if uploads else None)


def _unpacked(upload: Upload) -> tuple[list[str], dict[str, str]]:
    """Return the paths to load from an upload, and the Base64 content of all its files by name."""
    path, files = upload.get("path"), upload.get("files")
    if isinstance(path, str) and isinstance(files, dict) and len(upload) == 2:
        return [str(_relative(path))], files
    files = {name: content for name, content in upload.items() if isinstance(content, str)}
    if len(files) < len(upload):
        raise usage_error("the content of a seed's file must be a string", "send the content in Base64")
    return sorted({_relative(name).parts[0] for name in files}), files


def _path(name: str) -> Path:
    if _INVALID_IN_PATH.search(name):
        raise usage_error(f"the seed's path {name!r:.200} has an invalid character", "")
    if name.count("/") > PATH_DEPTH_MAX:
        raise usage_error(f"the seed's path {name!r:.200} is too long", f"use at most {PATH_DEPTH_MAX} directories")
    return Path(name)


def _relative(name: str) -> Path:
    relative = _path(name)
    if relative.is_absolute() or ".." in relative.parts or not relative.parts:
        raise usage_error(f"the seed's file name {name!r} must be a relative path without ..", "")
    return relative


def as_sent(message: str, directory: Path) -> str:
    """Strip the upload directory from the paths in a message, leaving the file names that the client sent."""
    return re.sub(rf"{re.escape(str(directory.absolute()))}/\w+/\d+/", "", message)


def report(seed: Seed, directory: Path) -> dict[str, list[str]]:
    """Return the response of `reset`: the seed's warnings and its unset variables."""
    warnings = [as_sent(warning, directory) for warning in seed.warnings]
    return {"warnings": warnings, "unset_variables": list(seed.unset_variables)}


def keep_only(paths: Sequence[Path], directory: Path) -> None:
    """Delete the uploads in `directory` that contain none of `paths`."""
    for home in directory.glob("*"):
        if not any(path.is_relative_to(home.absolute()) for path in paths):
            shutil.rmtree(home, ignore_errors=True)


def _write(upload: Mapping[str, str], directory: Path) -> None:
    if not upload:
        raise usage_error("an element of the seed has no files", "check that the directory contains seed files")
    for name, content in upload.items():
        relative = _relative(name)
        try:
            (directory / relative).parent.mkdir(parents=True, exist_ok=True)
            (directory / relative).write_bytes(b64decode(content, validate=True))
        except (ValueError, FileExistsError, IsADirectoryError, NotADirectoryError) as error:
            raise usage_error(
                f"cannot store the seed's file {name!r}: {error}", "send its content in Base64"
            ) from error
        except OSError as error:
            if error.errno != errno.ENAMETOOLONG:
                raise
            raise usage_error(f"the seed's file name {name!r:.200} is too long", "rename the file") from error
