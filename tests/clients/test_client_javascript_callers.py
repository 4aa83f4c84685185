"""local/explore/node/callers.js reports the source lines that call the AWS SDK for JavaScript.

tests/npm_plugin runs it under vitest and jest, against a cluster that checks signatures.
"""

import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.integration,
    pytest.mark.slow,
    pytest.mark.rotating("router/http", "tests/clients/conftest.py", "local/explore/node", "tests/clients/javascript"),
]

SOURCE = Path(__file__).parent / "javascript"
EXPLORE = Path(__file__).parents[2] / "local" / "explore" / "node"


def test_each_request_is_tagged_with_the_source_line_that_sent_it(
    npm_packages: Callable[[Path], Path], tmp_path: Path
) -> None:
    (tmp_path / "node_modules").symlink_to(npm_packages(SOURCE) / "node_modules")
    (tmp_path / "package.json").write_text('{"type": "module"}')
    # Installed below the project, as in a virtual environment.
    preload = shutil.copytree(EXPLORE, tmp_path / "venv") / "callers.js"
    (directory := tmp_path / "my (app)").mkdir()
    shutil.copy(SOURCE / "callers.mjs", directory)
    variables = {"NODE_OPTIONS": f"--require={preload}", "TRIZONE_EXPLORE_ROOT": str(tmp_path.resolve())}
    printed = subprocess.check_output(["node", "callers.mjs"], cwd=directory, env=os.environ | variables, text=True)
    assert printed.splitlines() == [
        "19 my (app)/callers.mjs:19 in notAwaited",
        *["23 my (app)/callers.mjs:23 in zählen"] * 2,
        "29 my (app)/callers.mjs:29 in <anonymous>",
        # The program's own stack format is kept, and the request is sent without a line.
        "31 undefined",
        "true 10",
    ]
