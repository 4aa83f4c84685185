"""Error rates that are set when a cluster starts."""

import subprocess
from contextlib import closing
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from refusals import refused
from table_builder import create_table

from local.base.processes import module_command
from local.clients.request_faults import RequestFaults
from local.data_dir.folder import ClusterFolder
from testbed.harness.clients import client_of

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("cli", "local/start", "services/interception")]

KEY = {"pk": {"S": "a"}}


def test_error_rate_outlasts_resets_and_restarts_until_it_is_cleared(tmp_path: Path) -> None:
    folder = ClusterFolder(tmp_path / "data")

    def trizone(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = module_command("trizone_server", *arguments, "--data", str(folder.path))
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)

    try:
        started = trizone("up", "--detach", "--http-port", "0", "--read-error-rate", "1")
        assert "100 % of reads and 0 % of writes are throttled" in started.stdout
        client = client_of(folder.settings().endpoint_of(folder.settings().routers[0]))
        create_table(client, "Songs", "pk")
        client.put_item(TableName="Songs", Item=KEY)
        assert client.describe_table(TableName="Songs")["Table"]["ItemCount"] == 1
        assert "cannot change the error rates" in trizone("up", "--detach", "--read-error-rate", "0.5").stderr

        assert (trizone("kill", "r1").returncode, trizone("start", "r1").returncode) == (0, 0)
        with closing(RequestFaults(folder)) as rules:
            rules.add({"kind": "error"})
            rules.clear_unless_lasting()
        with refused("ThrottlingException"):
            client.get_item(TableName="Songs", Key=KEY)
        listed = run_trizone("fault", "list", "--data", folder.path)
        assert listed.out == "every read request will be throttled (until healed)\n"
        assert run_trizone("fault", "clear", "--data", folder.path).code == 0
        assert client.get_item(TableName="Songs", Key=KEY, ConsistentRead=True)["Item"] == KEY
    finally:
        trizone("down")
    assert folder.own_settings().fault_injection.read_error_rate == 0, "the option applies to one run"
