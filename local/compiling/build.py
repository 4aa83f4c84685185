"""Builds the extensions of the hot modules, in a clone or in an installed package.

Invariants: the build reads a copy of the sources, so editing them meanwhile cannot produce a mixture. The directory of
extensions appears complete or not at all, and only after a new process has imported every extension.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from importlib.machinery import EXTENSION_SUFFIXES
from importlib.util import find_spec
from pathlib import Path

from local.base.errors import CommandError
from local.base.processes import usable_cores
from local.compiling.packages import DISTRIBUTION, declared_requirements, missing_packages
from local.compiling.tools import compiler, missing_tool
from local.compiling.workspace import workspace
from runtime.compiled import MANIFEST, VARIABLE, current_modules, fingerprint, folder_of
from runtime.system.files import sync_file
from runtime.system.processes import EXTENSION_FLAGS

EXIT_NO_COMPILER = 3
EXTENSIONS_FILE = "extensions.json"
# Hidden visibility lets mypyc's functions call each other directly. -ffp-contract=off rounds as the interpreter does.
_FLAGS = ("-fPIC", "-fwrapv", "-DNDEBUG", "-fvisibility=hidden", "-ffp-contract=off", "-w")
_IMPORT_ALL = """
import importlib
from runtime import compiled
compiled.activate()
assert compiled.form() == compiled.COMPILED
for module in compiled.current_modules(compiled.ROOT):
    importlib.import_module(module)
"""
_ERROR_LINES_SHOWN = 10
_ONLY_SLOWER = "fix the problem and try again, or run Trizone uncompiled, which is only slower"


@dataclass(frozen=True, slots=True)
class Extension:
    """One shared library, as local.compiling.translate describes it."""

    name: str
    sources: list[str]
    flags: list[str]


def hot_modules() -> list[str]:
    lines = Path(__file__).with_name("hot_modules.txt").read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def is_compiled(root: Path) -> bool:
    return current_modules(root) == hot_modules()


def compile_modules(root: Path, echo: Callable[[str], None]) -> None:
    """Build the extensions for the sources in `root`, unless they are current. Raises CommandError."""
    if is_compiled(root):
        return
    if missing := missing_tool():
        raise CommandError(f"cannot compile: {missing}", hint=_ONLY_SLOWER, exit_code=EXIT_NO_COMPILER)
    try:
        with workspace(root, echo) as work:
            # Another build may have finished during the wait for the lock.
            if not is_compiled(root):
                _Build(root, work, echo).run()
    except OSError as error:
        hint = f"make sure that {root} is writable and that its disk has 1 GB free, then try again"
        raise CommandError(f"cannot compile: {error}", hint=hint) from error


class _Build:
    def __init__(self, root: Path, work: Path, echo: Callable[[str], None]) -> None:
        self._root = root
        self._work = work
        self._echo = echo
        self._sources = work / "sources"
        self._packages = work / "packages"

    def run(self) -> None:
        modules = hot_modules()
        self._copy_sources()
        self._install_packages()
        self._echo(f"translating {len(modules)} modules to C")
        output = self._work / "c"
        self._run("mypyc", [sys.executable, "-m", "local.compiling.translate", output])
        extensions = [Extension(**one) for one in json.loads((output / EXTENSIONS_FILE).read_bytes())]
        files = [(extension, source) for extension in extensions for source in extension.sources]
        self._echo(f"compiling {len(files)} files (this takes a few minutes)")
        with ThreadPoolExecutor(usable_cores()) as pool:
            list(pool.map(lambda file: self._compile(*file), files))
            list(pool.map(self._link, extensions))
        manifest = {"modules": modules, "fingerprint": fingerprint(self._sources, modules)}
        (folder_of(self._sources) / MANIFEST).write_text(json.dumps(manifest))
        self._run("importing the extensions", [sys.executable, "-c", _IMPORT_ALL])
        self._publish()

    def _copy_sources(self) -> None:
        packages = [marker.parent for marker in self._root.glob("*/__init__.py")]
        for folder in (*packages, self._root / "typings"):
            shutil.copytree(folder, self._sources / folder.name, ignore=shutil.ignore_patterns("__pycache__", ".*"))

    def _install_packages(self) -> None:
        """Install missing build dependencies for this build only, so that the user's environment does not change."""
        missing = missing_packages(declared_requirements())
        if not missing:
            return
        self._echo("downloading mypyc and type stubs")
        options = ["--quiet", "--disable-pip-version-check", "--no-input", "--target", self._packages]
        constraints = ["--constraint", self._root / "requirements.lock"]
        hint = f"install the `build` extra of {DISTRIBUTION} yourself, then try again"
        python = sys.executable
        if find_spec("pip") is None:
            # `uv tool` and pipx can install Trizone into an environment without pip.
            self._run("venv", [python, "-P", "-m", "venv", self._work / "pip"], hint)
            python = str(self._work / "pip" / "bin" / "python")
        self._run("pip", [python, "-P", "-m", "pip", "install", *options, *constraints, *missing], hint)

    def _compile(self, extension: Extension, source: str) -> None:
        flags = [f"-I{sysconfig.get_path('include')}", *extension.flags, *_FLAGS]
        flags += shlex.split(os.environ.get("CFLAGS", ""))
        self._run("the C compiler", [*compiler(), *flags, "-c", source, "-o", f"{source}.o"])

    def _link(self, extension: Extension) -> None:
        target = folder_of(self._sources) / (extension.name.replace(".", "/") + EXTENSION_SUFFIXES[0])
        target.parent.mkdir(parents=True, exist_ok=True)
        objects = [f"{source}.o" for source in extension.sources]
        self._run("the linker", [*compiler(), *EXTENSION_FLAGS, *objects, "-o", target])

    def _publish(self) -> None:
        built, target = folder_of(self._sources), folder_of(self._root)
        # After a power failure, a manifest beside empty extensions would keep every process from starting.
        for path in built.rglob("*.*"):
            with path.open("rb") as file:
                sync_file(file.fileno())
        with suppress(FileNotFoundError):
            target.rename(self._work / "replaced")
        built.rename(target)

    def _run(self, step: str, command: Sequence[object], hint: str = _ONLY_SLOWER) -> None:
        paths = [str(self._packages), *filter(None, [os.environ.get("PYTHONPATH")])]
        environment = {
            **os.environ,
            "PYTHONPATH": os.pathsep.join([str(self._sources), *paths]),
            "MYPYPATH": "typings",
            "TMPDIR": str(self._work),
            VARIABLE: "1",
        }
        words = [str(word) for word in command]
        ended = subprocess.run(words, cwd=self._sources, env=environment, capture_output=True, check=False)
        if ended.returncode:
            lines = (ended.stdout + ended.stderr).decode(errors="replace").splitlines()[-_ERROR_LINES_SHOWN:]
            raise CommandError("\n".join([f"cannot compile: {step} failed", *lines]), hint=hint)
