"""examples/cached_reads.py reports missing prerequisites. tests/docs checks the successful run in docs/aws/dax.md."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.cluster

EXAMPLE = Path(__file__).parents[2] / "examples" / "cached_reads.py"


def stderr_of_failed_run(cluster: LocalCluster, **variables: str) -> str:
    environment = os.environ | cluster.environment() | variables
    done = subprocess.run([sys.executable, EXAMPLE], env=environment, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (1, "", 1), done.stderr
    return done.stderr


def test_example_script_explains_how_to_enable_dax_when_the_cluster_has_none(shared_cluster: LocalCluster) -> None:
    assert "has no DAX cache. Run `trizone down`, and then `trizone up --dax`." in stderr_of_failed_run(shared_cluster)


def test_example_script_explains_how_to_install_a_missing_dax_client(
    shared_cluster: LocalCluster, tmp_path: Path
) -> None:
    (tmp_path / "amazondax.py").write_text("raise ModuleNotFoundError\n")
    assert "-m pip install amazon-dax-client" in stderr_of_failed_run(shared_cluster, PYTHONPATH=str(tmp_path))
