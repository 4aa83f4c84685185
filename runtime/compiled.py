"""Selects whether a process runs the hot modules as C extensions (built by local.compiling) or from source.

trizone_server activates the extensions before any hot module is imported. They are stored in a separate folder that is
not on the import path. Invariant: either all extensions are used or none, and only if they were built from exactly the
current sources.
"""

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
# Set to 0 to run the sources even if extensions exist.
VARIABLE = "TRIZONE_COMPILED"
MANIFEST = "manifest.json"
# One library holds the code of all modules, so that they call each other directly. Each module's extension is a shim.
LIBRARY = "trizone_hot"
COMPILED, INTERPRETED = "compiled", "interpreted"


def folder_of(root: Path) -> Path:
    """Return the folder of the extensions for this Python version and platform."""
    return root / "extensions" / EXTENSION_SUFFIXES[0].split(".")[1]


def fingerprint(root: Path, modules: Sequence[str]) -> str:
    """Hash every source in the packages of `modules`: compiled code embeds types and constants of other modules."""
    digest = hashlib.sha256()
    for package in sorted({module.partition(".")[0] for module in modules}):
        for source in sorted((root / package).rglob("[!.]*.py")):
            digest.update(source.read_bytes())
    return digest.hexdigest()


def _read_manifest(root: Path) -> tuple[list[str], str]:
    """Return the compiled modules, and the fingerprint that their sources had when they were compiled."""
    try:
        manifest = json.loads((folder_of(root) / MANIFEST).read_bytes())
    except OSError, ValueError:
        return [], ""
    return manifest["modules"], manifest["fingerprint"]


def current_modules(root: Path) -> list[str]:
    """Return the modules that have extensions, or an empty list if a source has changed since the build."""
    modules, expected = _read_manifest(root)
    return modules if expected == fingerprint(root, modules) else []


class ExtensionFinder:
    """A finder for sys.meta_path that prefers extensions to their sources, provided that they are up to date."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self.modules, self._fingerprint = _read_manifest(root)
        self._names = frozenset((*self.modules, f"{LIBRARY}__mypyc"))

    @cached_property
    def is_current(self) -> bool:
        """Whether the extensions match the sources. Lazy, because the check reads hundreds of files."""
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
    """Import extensions from now on, provided that they are up to date and no hot module has been imported yet."""
    if _is_disabled() or _active_finder():
        return
    finder = ExtensionFinder(ROOT)
    if finder.modules and sys.modules.keys().isdisjoint(finder.modules):
        sys.meta_path.insert(0, finder)


def form() -> str:
    """Return COMPILED if this process runs the extensions, and INTERPRETED otherwise."""
    finder = _active_finder()
    return COMPILED if finder and finder.is_current else INTERPRETED


def form_of_children() -> str:
    """Return COMPILED if a Trizone process started now would run the extensions, and INTERPRETED otherwise."""
    return COMPILED if not _is_disabled() and current_modules(ROOT) else INTERPRETED


def could_be_faster() -> bool:
    """Whether new processes would run from source although compiling would let them use extensions."""
    # If this process runs the extensions, they are already known to be up to date.
    return not _is_disabled() and form() == INTERPRETED and not current_modules(ROOT)


def describe(program: str = "trizone") -> str:
    """Describe whether new processes run compiled and, if not, why. `program` is the user's `trizone` command."""
    if _is_disabled():
        return f"{INTERPRETED}, because {VARIABLE}=0 is set"
    if not could_be_faster():
        return COMPILED
    if (folder_of(ROOT) / MANIFEST).exists():
        return f"{INTERPRETED}: sources have changed since `{program} compile`"
    return f"{INTERPRETED}; `{program} compile` makes it faster (takes a few minutes, needs a C compiler)"
