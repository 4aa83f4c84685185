"""Which form of the hot modules a process runs: the C extensions that local.compiling made of them, or their sources.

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
from functools import cached_property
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


def _read_manifest(root: Path) -> tuple[list[str], str]:
    """The modules that were compiled, and the fingerprint of their sources at that time."""
    try:
        manifest = json.loads((folder_of(root) / MANIFEST).read_bytes())
    except (OSError, ValueError):
        return [], ""
    return manifest["modules"], manifest["fingerprint"]


def current_modules(root: Path) -> list[str]:
    """The modules that have extensions; none if a source has changed since they were made."""
    modules, expected = _read_manifest(root)
    return modules if expected == fingerprint(root, modules) else []


class ExtensionFinder:
    """For sys.meta_path: finds extensions before their sources are found, provided that they are current."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self.modules, self._fingerprint = _read_manifest(root)
        self._names = frozenset((*self.modules, f"{LIBRARY}__mypyc"))

    @cached_property
    def is_current(self) -> bool:
        """Checked once, when first needed: it reads hundreds of files, and some commands import no hot module."""
        return self._fingerprint == fingerprint(self._root, self.modules)

    def find_spec(self, name: str, _path: Sequence[str] | None, _target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in self._names or not self.is_current:
            return None
        return spec_from_file_location(name, folder_of(self._root) / (name.replace(".", "/") + EXTENSION_SUFFIXES[0]))


def _is_disabled() -> bool:
    return os.environ.get(VARIABLE) == "0"


def _active_finder() -> ExtensionFinder | None:
    return next((finder for finder in sys.meta_path if isinstance(finder, ExtensionFinder)), None)


def activate() -> None:
    """From now on import extensions, if there are current ones and none of their sources is imported yet."""
    if _is_disabled() or _active_finder():
        return
    finder = ExtensionFinder(ROOT)
    if finder.modules and sys.modules.keys().isdisjoint(finder.modules):
        sys.meta_path.insert(0, finder)


def form() -> str:
    """COMPILED or INTERPRETED: what this process runs."""
    finder = _active_finder()
    return COMPILED if finder and finder.is_current else INTERPRETED


def form_of_children() -> str:
    """The same for processes of ours that this one starts now."""
    return COMPILED if not _is_disabled() and current_modules(ROOT) else INTERPRETED


def could_be_faster() -> bool:
    """Whether compiling would change the form of new processes."""
    # If this process runs the extensions, it has checked them already.
    return not _is_disabled() and form() == INTERPRETED and not current_modules(ROOT)


def describe(program: str = "trizone") -> str:
    """That form for people, with the way to the faster one. `program` is how they run the `trizone` command."""
    if _is_disabled():
        return f"{INTERPRETED}, because {VARIABLE}=0 is set"
    if not could_be_faster():
        return COMPILED
    if (folder_of(ROOT) / MANIFEST).exists():
        return f"{INTERPRETED}: sources have changed since `{program} compile`"
    return f"{INTERPRETED}; `{program} compile` makes it faster (takes a few minutes, needs a C compiler)"
