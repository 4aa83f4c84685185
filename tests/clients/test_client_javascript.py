"""Runs javascript/session.mjs with the locked version of the AWS SDK for JavaScript v3."""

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


def test_javascript_sdk_creates_uses_and_deletes_a_table(
    npm_packages: Callable[[Path], Path], pytestconfig: pytest.Config, table: str, secure_environment: dict[str, str]
) -> None:
    # The script must be next to node_modules for its imports to resolve.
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
