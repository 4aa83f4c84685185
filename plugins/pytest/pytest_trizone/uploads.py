"""Selects the files to upload to a cluster that cannot read them: the seed's files, and the files they refer to."""

from __future__ import annotations

import glob
import os
import re
from base64 import b64encode
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from .errors import InvalidUsage

# In Base64, this still fits into a request.
SEED_BYTES_MAX: Final = 47 << 20
FILES_MAX: Final = 1000
# The server ignores all other files in a directory. `cdk.out` marks a directory as the output of `cdk synth`.
_SEED_FILE: Final = re.compile(
    r"[^.].*\.(json|jsonl|ndjson|ya?ml|csv|tsv|template|tf)(\.gz|\.zst)?|cdk\.out", re.IGNORECASE
)
# Other files, such as private keys, are never sent.
_REFERENCED_FILE: Final = re.compile(r".*\.(json|ya?ml|tf|tofu|tfvars|[cm]?js|ts)")
_SERVICE: Final = re.compile(r"""^\ufeff?service\s*:|"service"\s*:""", re.MULTILINE)
_FILE: Final = re.compile(r"\bfile\(([^()\n]{1,1000})\)")
# The lists of item files in the settings of serverless-dynamodb.
_SOURCES: Final = re.compile(r'\b(?:raw)?sources"?:\s*(\[[^[\]]*\]|(?:- .*\.json.*\s*)+)')
_JSON_NAME: Final = re.compile(r"(?:\$\{[^{}]*\}|[\w./@-]){1,1000}\.json")
_LOCAL_MODULE: Final = re.compile(r'\bsource\s*=\s*"(\.\.?/[^"]*)"')
_INNERMOST_VARIABLE: Final = re.compile(r"\$\{[^{}]*\}")
_MODULE_FILES: Final = ("${}.tf", "${}.tf.json", "${}.tofu", "terraform.tfvars${}", "${}.auto.tfvars${}")


def uploads_of(paths: Sequence[Path]) -> list[object]:
    """The `seed` argument of `reset`. Raises InvalidUsage."""
    __tracebackhide__ = True
    try:
        given = [path.resolve() if path.is_dir() else Path(os.path.abspath(path)) for path in paths]
        own = [list(_files_in(path)) if path.is_dir() else [path] for path in given]
        files = [_with_references(some) for some in own]
        if sum(file.stat().st_size for some in files for file in some) > SEED_BYTES_MAX:
            raise InvalidUsage(f"a seed for a running cluster can have at most {SEED_BYTES_MAX >> 20} MiB")
        return list(map(_upload, given, own, files))
    except OSError as error:
        raise InvalidUsage(f"{error.filename}: cannot read the seed: {error.strerror}") from None


def _upload(path: Path, own: list[Path], files: list[Path]) -> object:
    root = Path(os.path.commonpath([path.parent, *(file.parent for file in files)]))
    contents = {file.relative_to(root).as_posix(): b64encode(file.read_bytes()).decode() for file in files}
    return contents if len(files) == len(own) else {"path": path.relative_to(root).as_posix(), "files": contents}


def _files_in(path: Path) -> Iterator[Path]:
    for directory, inner, names in os.walk(path):
        is_cdk_output = "cdk.out" in names
        inner[:] = [one for one in inner if (one.startswith("assembly-") if is_cdk_output else one[0] != ".")]
        yield from (Path(directory, name) for name in sorted(names) if _SEED_FILE.fullmatch(name))


def _with_references(own: list[Path]) -> list[Path]:
    # Each file comes with the directory of the Serverless Framework service that refers to it.
    pending: list[tuple[Path, Path | None]] = [(file, None) for file in own]
    seen, files = set(pending), dict.fromkeys(own)
    for file, service in pending:
        for entry in _references(file, service):
            if entry not in seen and _REFERENCED_FILE.fullmatch(entry[0].name) and entry[0].is_file():
                seen.add(entry)
                pending.append(entry)
                files[entry[0]] = None
        if len(files) > FILES_MAX:
            raise InvalidUsage(f"a seed can have at most {FILES_MAX} files")
    return list(files)


def _references(file: Path, service: Path | None) -> Iterator[tuple[Path, Path | None]]:
    if not (service or file.suffix in (".yml", ".yaml", ".tf") or file.name == "serverless.json"):
        return
    text = file.read_text("utf-8", "replace")
    names = _FILE.findall(text.replace("${path.module}", "."))
    if file.suffix == ".tf":
        names += [*_MODULE_FILES, *(f"{source}/${{}}.tf" for source in _LOCAL_MODULE.findall(text))]
    elif service or _SERVICE.search(text):
        service = service or file.parent
        names += _JSON_NAME.findall(" ".join(_SOURCES.findall(text)))
    else:
        return
    for name in names:
        name = name.strip().strip("'\"")
        # A variable matches any text.
        while (simpler := _INNERMOST_VARIABLE.sub("\n", name)) != name:
            name = simpler
        pattern = glob.escape(os.path.normpath((service or file.parent) / name)).replace("\n", "*")
        yield from ((Path(match), service) for match in sorted(glob.glob(pattern)))
