"""The manual's script makes a Java program trust a secure cluster."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from testbed.harness.cluster import LocalCluster

PAGE = "docs/operations/certificates.md"
pytestmark = [pytest.mark.cluster, pytest.mark.rotating(PAGE, "local/security")]

PROGRAM = """
public class Connect {
    public static void main(String[] arguments) throws Exception {
        java.net.URI.create(System.getenv("AWS_ENDPOINT_URL")).toURL().openConnection().connect();
    }
}
"""


def has_jdk() -> bool:
    """macOS has a `javac` without a JDK, which only reports that."""
    return bool(shutil.which("javac")) and subprocess.run(["javac", "-version"], check=False).returncode == 0


def test_java_trusts_a_secure_cluster_only_under_the_documented_script(
    make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    if not has_jdk():
        pytest.skip("no JDK is installed")
    page = (Path(__file__).parents[2] / PAGE).read_text(encoding="utf-8")
    (script,) = re.findall(r"^# trust\.sh\n.*?(?=^```)", page, re.MULTILINE | re.DOTALL)
    (tmp_path / "trust.sh").write_text(script)
    (tmp_path / "Connect.java").write_text(PROGRAM)
    environment = os.environ | make_cluster(secure=True).environment()

    def run(*command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    assert "PKIX path building failed" in run("java", "Connect.java").stderr
    trusting = run("sh", "trust.sh", "java", "Connect.java")
    assert trusting.returncode == 0, trusting.stderr
