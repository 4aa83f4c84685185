"""The session of javascript/session.mjs: the AWS SDK for JavaScript v3 in the versions that its lock file names.

Its packages are installed by `make test-slow` (npm_packages).
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(400),
    pytest.mark.rotating("router/http", "tests/clients/conftest.py", "tests/clients/javascript"),
]

SOURCE = Path(__file__).parent / "javascript"
SESSION_TIMEOUT_S = 120


def test_a_session_of_the_sdk_for_javascript(
    npm_packages: Callable[[Path], Path], pytestconfig: pytest.Config, table: str, secure_environment: dict[str, str]
) -> None:
    # Beside node_modules, where its imports look.
    session = Path(shutil.copy(SOURCE / "session.mjs", npm_packages(SOURCE)))
    refusals = [] if pytestconfig.getoption("--endpoint") else ["--refusals"]
    done = subprocess.run(
        ["node", str(session), secure_environment["AWS_ENDPOINT_URL"], table, *refusals],
        env=secure_environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=SESSION_TIMEOUT_S,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "session done" in done.stdout
