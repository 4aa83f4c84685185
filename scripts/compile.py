"""Compiles the hot modules with mypyc: `python -m scripts.compile`, in the root of the repository.

Called by `make compile` and by the build of the image. Invariant: the folder of extensions appears whole or not at all,
with the fingerprint that the sources had before they were read (runtime.compiled).
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from typing import Any

from runtime.compiled import LIBRARY, MANIFEST, ROOT, current_modules, fingerprint, folder_of

EXIT_NO_COMPILER = 3
EXIT_INTERRUPTED = 130
# mypyc's own functions are called directly, and floats are rounded after every step as the interpreter does.
_FLAGS = ("-fPIC", "-fwrapv", "-DNDEBUG", "-fvisibility=hidden", "-ffp-contract=off", "-w")


def hot_modules() -> list[str]:
    lines = Path(__file__).with_name("hot_modules.txt").read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def _compiler() -> list[str]:
    return shlex.split(os.environ.get("CC") or "cc")


def _missing() -> str:
    """What this machine lacks to compile; empty: nothing."""
    if shutil.which(_compiler()[0]) is None:
        return f"C compiler `{_compiler()[0]}` not found (Debian and Ubuntu: apt-get install gcc)"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "Python header files not found (Debian and Ubuntu: apt-get install python3-dev)"
    return ""


def _translate(modules: list[str], work: Path) -> list[Any]:
    """Write the C files; returns setuptools' descriptions of the extensions."""
    # Only now: it takes seconds, and who merely asks for the list of modules need not have it.
    from mypyc.build import mypycify

    sources = [module.replace(".", "/") + ".py" for module in modules]
    options = [f"--cache-dir={work / 'cache'}", f"--python-version={sysconfig.get_python_version()}"]
    # `make check` is the judge of these, for the oldest Python.
    options += ["--follow-imports=silent", "--no-warn-unreachable", "--no-warn-unused-ignores"]
    return mypycify(
        [*options, *sources], opt_level="2", debug_level="0", group_name=LIBRARY, target_dir=str(work), multi_file=True
    )


def _compile(extension: Any, source: str) -> None:
    includes = [f"-I{folder}" for folder in (sysconfig.get_path("include"), *extension.include_dirs)]
    flags = [*extension.extra_compile_args, *_FLAGS, *shlex.split(os.environ.get("CFLAGS", ""))]
    subprocess.run([*_compiler(), *flags, *includes, "-c", source, "-o", f"{source}.o"], check=True)


def _link(extension: Any, folder: Path) -> None:
    target = folder / (extension.name.replace(".", "/") + EXTENSION_SUFFIXES[0])
    target.parent.mkdir(parents=True, exist_ok=True)
    shared = ["-bundle", "-undefined", "dynamic_lookup"] if sys.platform == "darwin" else ["-shared"]
    subprocess.run([*_compiler(), *shared, *(f"{source}.o" for source in extension.sources), "-o", target], check=True)


def build(modules: list[str]) -> None:
    """Make the extensions, on all cores: setuptools would compile the files of the library one by one."""
    folder = folder_of(ROOT)
    folder.parent.mkdir(exist_ok=True)
    manifest = {"modules": modules, "fingerprint": fingerprint(ROOT, modules)}
    with tempfile.TemporaryDirectory(dir=folder.parent) as work, ThreadPoolExecutor(os.cpu_count()) as pool:
        _say(f"translating {len(modules)} modules to C")
        extensions = _translate(modules, Path(work))
        files = [(extension, source) for extension in extensions for source in extension.sources]
        _say(f"compiling {len(files)} files (this takes a few minutes)")
        made = Path(work, "made")
        list(pool.map(lambda file: _compile(*file), files))
        list(pool.map(lambda extension: _link(extension, made), extensions))
        (made / MANIFEST).write_text(json.dumps(manifest))
        shutil.rmtree(folder, ignore_errors=True)
        made.rename(folder)


def _say(text: str) -> None:
    sys.stderr.write(text + "\n")


def main() -> int:
    """Compile unless that is done; the exit status."""
    modules = hot_modules()
    if current_modules(ROOT) != modules:
        if missing := _missing():
            _say(f"cannot compile: {missing}. Trizone also runs uncompiled, but more slowly")
            return EXIT_NO_COMPILER
        try:
            build(modules)
        except (subprocess.CalledProcessError, OSError) as error:
            _say(f"cannot compile: {error}")
            return 1
        except KeyboardInterrupt:
            return EXIT_INTERRUPTED
    _say(f"{len(modules)} modules are compiled; newly started processes will use them")
    return 0


if __name__ == "__main__":
    sys.exit(main())
