"""Which form of the hot modules a process runs: the C extensions that scripts.compile made of them, or their sources.

Called by trizone_server before any hot module is imported. Extensions lie in a folder of their own, where Python does
not look by itself. Invariant: all of them are used or none, and only if they were made of exactly the sources that are
here.
"""

from __future__ import annotations

import hashlib
import json
import os
import sys
from collections.abc import Sequence
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path
from types import ModuleType

ROOT = Path(__file__).parents[1]
# 0: run the sources, whatever is compiled.
VARIABLE = "TRIZONE_COMPILED"
MANIFEST = "manifest.json"
# Has the code of all modules, so that they call each other directly; their own extensions only point into it.
LIBRARY = "trizone_hot"
COMPILED, INTERPRETED = "compiled", "interpreted"


def folder_of(root: Path) -> Path:
    """Where the extensions for this Python and this kind of machine lie."""
    return root / "extensions" / EXTENSION_SUFFIXES[0].split(".")[1]


def fingerprint(root: Path, modules: Sequence[str]) -> str:
    """Of all sources in the packages of `modules`: compiled code holds types and constants of its neighbours."""
    digest = hashlib.sha256()
    for package in sorted({module.partition(".")[0] for module in modules}):
        for source in sorted((root / package).rglob("[!.]*.py")):
            digest.update(source.read_bytes())
    return digest.hexdigest()


def current_modules(root: Path) -> list[str]:
    """The modules that have extensions; none if a source has changed since they were made."""
    try:
        manifest = json.loads((folder_of(root) / MANIFEST).read_bytes())
    except (OSError, ValueError):
        return []
    modules: list[str] = manifest["modules"]
    return modules if manifest["fingerprint"] == fingerprint(root, modules) else []


class ExtensionFinder:
    """For sys.meta_path: finds extensions before their sources are found."""

    def __init__(self, folder: Path, modules: Sequence[str]) -> None:
        self._folder = folder
        self._names = frozenset((*modules, f"{LIBRARY}__mypyc"))

    def find_spec(self, name: str, _path: Sequence[str] | None, _target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in self._names:
            return None
        return spec_from_file_location(name, self._folder / (name.replace(".", "/") + EXTENSION_SUFFIXES[0]))


def _wanted_modules() -> list[str]:
    return [] if os.environ.get(VARIABLE) == "0" else current_modules(ROOT)


def activate() -> None:
    """From now on import extensions, if there are current ones and none of their sources is imported yet."""
    modules = [] if form() == COMPILED else _wanted_modules()
    if modules and sys.modules.keys().isdisjoint(modules):
        sys.meta_path.insert(0, ExtensionFinder(folder_of(ROOT), modules))


def form() -> str:
    """COMPILED or INTERPRETED: what this process runs."""
    return COMPILED if any(isinstance(finder, ExtensionFinder) for finder in sys.meta_path) else INTERPRETED


def form_of_children() -> str:
    """The same for processes of ours that this one starts now."""
    return COMPILED if _wanted_modules() else INTERPRETED


def describe() -> str:
    """That form for people, with the way to the faster one."""
    if form_of_children() == COMPILED:
        return COMPILED
    if os.environ.get(VARIABLE) == "0":
        return f"{INTERPRETED}, because {VARIABLE}=0 is set"
    if not (ROOT / "Makefile").exists():
        return f"{INTERPRETED}; `make wheel` in a clone builds a compiled wheel, which is faster"
    if (folder_of(ROOT) / MANIFEST).exists():
        return f"{INTERPRETED}: sources have changed since `make compile`"
    return f"{INTERPRETED}; `make compile` makes it faster (takes a few minutes, needs a C compiler)"
