"""The first `make up` reports pip's progress, errors and exit status."""

import subprocess
import sys
from pathlib import Path

import pytest

from scripts.setup_packages import steps

pytestmark = pytest.mark.unit

SCRIPT = Path(__file__).parents[2] / "scripts" / "setup_packages.py"
PIP = """\
Obtaining file:///home/me/trizone
  Installing build dependencies: started
Collecting grpcio==1.75.0 (from trizone-server==0.1.0)
  Downloading grpcio-1.75.0-cp311-cp311-manylinux2014_x86_64.whl.metadata (3.7 kB)
Collecting pysyncobj==0.3.17 (from trizone-server==0.1.0)
  Using cached pysyncobj-0.3.17.tar.gz (67 kB)
Collecting grpcio==1.75.0 (from trizone-server==0.1.0)
Downloading https://files/of/grpcio-1.75.0-cp311-cp311-manylinux2014_x86_64.whl (6.5 MB)
Installing collected packages: pysyncobj, grpcio, trizone-server
Successfully installed grpcio-1.75.0 pysyncobj-0.3.17 trizone-server-0.1.0
"""


def test_pip_output_is_summarized_as_progress_steps() -> None:
    assert list(steps(PIP.splitlines())) == [
        "preparing",
        "resolving versions: 1 packages, grpcio",
        "resolving versions: 2 packages, pysyncobj",
        "fetching: 1 packages, pysyncobj (67 kB)",
        "resolving versions: 2 packages, grpcio",
        "fetching: 2 packages, grpcio (6.5 MB)",
        "installing 3 packages",
    ]


@pytest.mark.slow
def test_pip_failure_is_printed_and_fails_the_script(tmp_path: Path) -> None:
    command = [sys.executable, "-P", SCRIPT, "--no-index", "no-such-package"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=100)
    assert result.returncode != 0
    assert "No matching distribution found for no-such-package" in result.stderr
