"""Sets up another version of Trizone to compare with.

Only that version's Makefile, cluster.yaml and `trizone` command are used, so the layout of its sources does not matter.
"""

import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.harness.cluster import CONFIG
from local.base.errors import EXIT_USAGE, CommandError
from runtime import compiled


@contextmanager
def checkout(base: str) -> Iterator[Path]:
    """Yield `base` if it is a clone that is set up, and otherwise a temporary clone of that commit.

    The temporary clone is compiled if this tree is.
    """
    if Path(base, ".venv/bin/trizone").exists():
        yield Path(base).resolve()
        return
    archive = subprocess.run(["git", "archive", "--end-of-options", base], cwd=CONFIG.parent, capture_output=True)
    if archive.returncode:
        raise CommandError(f"{base!r} is neither a commit nor a clone after `make setup`", exit_code=EXIT_USAGE)
    with tempfile.TemporaryDirectory(prefix="trizone-base-") as folder:
        subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
        compiles = compiled.form_of_children() == compiled.COMPILED and Path(folder, "runtime/compiled.py").exists()
        make = ["make", "-s", "VENV=.venv", f"PYTHON={sys.executable}", "compile" if compiles else "setup"]
        if subprocess.run(make, cwd=folder).returncode:
            raise CommandError(f"{base} could not be set up")
        yield Path(folder)
