"""Runs javascript_dax/session.mjs, which uses AWS's DAX client for JavaScript v3, with its default retries.

tests/dax/test_dax_cluster_failures.py runs the same client over daxs://.
"""

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from dax_clients import dax_client

from testbed.harness.cluster import LocalCluster

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("router/http", "tests/clients/conftest.py", "dax", "tests/clients/javascript_dax"),
]

SOURCE = Path(__file__).parent / "javascript_dax"
SESSION_TIMEOUT_S = 90


def test_javascript_dax_client_gets_the_same_responses_as_over_http(
    npm_packages: Callable[[Path], Path], dax_cluster: LocalCluster, new_dax_table: Callable[..., str]
) -> None:
    session = shutil.copy(SOURCE / "session.mjs", npm_packages(SOURCE))
    table, twin = new_dax_table("S", "N"), new_dax_table("S", "N")
    theirs, ours = ({"pk": {"S": pk}, "sk": {"N": "2.5"}} for pk in ("from JavaScript", "from Python"))
    values = {"price": {"N": "3.14"}, "tags": {"SS": ["a"]}, "é": {"L": [{"NULL": True}, {"BOOL": True}]}}
    with dax_client(dax_cluster) as dax:
        assert "Item" not in dax.get_item(TableName=table, Key=theirs)
        dax.put_item(TableName=table, Item=ours | values)
        done = subprocess.run(
            ["node", session, dax_cluster.dax_endpoint(), dax_cluster.endpoint(), table, twin],
            capture_output=True,
            text=True,
            check=False,
            timeout=SESSION_TIMEOUT_S,
        )
        assert (done.returncode, done.stdout) == (0, "session done\n"), done.stderr
        # The clients encode 2.5 differently, but each one's write replaces the other's cache entry.
        assert dax.get_item(TableName=table, Key=theirs)["Item"] == theirs | values
        assert "Item" not in dax.get_item(TableName=table, Key=ours)
