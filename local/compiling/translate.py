"""Translates the hot modules to C with mypyc. It runs as a process of its own, which frees mypy's memory on exit.

Run by local.compiling.build in a copy of the sources, with the output directory as its argument.
"""

import json
import sys
import sysconfig
from pathlib import Path

from mypyc.build import mypycify

from local.compiling.build import EXTENSIONS_FILE, hot_modules
from runtime.compiled import LIBRARY


def translate(output: Path) -> None:
    """Write the C files, and a list of the extensions that they make up."""
    sources = [module.replace(".", "/") + ".py" for module in hot_modules()]
    options = ["--config-file=", "--strict", "--explicit-package-bases", f"--cache-dir={output / 'cache'}"]
    options += [f"--python-version={sysconfig.get_python_version()}"]
    # `make check` already reports the errors that these options hide.
    options += ["--follow-imports=silent", "--no-warn-unused-ignores"]
    extensions = mypycify(
        [*options, *sources],
        opt_level="2",
        debug_level="0",
        group_name=LIBRARY,
        target_dir=str(output),
        multi_file=True,
    )
    described = [
        {
            "name": one.name,
            "sources": one.sources,
            "flags": [*one.extra_compile_args, *(f"-I{folder}" for folder in one.include_dirs)],
        }
        for one in extensions
    ]
    (output / EXTENSIONS_FILE).write_text(json.dumps(described))


if __name__ == "__main__":
    translate(Path(sys.argv[1]))
