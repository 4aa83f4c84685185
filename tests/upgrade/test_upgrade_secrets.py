"""A rolling upgrade moves the secrets out of the data directory of a running cluster."""

from pathlib import Path

import pytest
from in_process_cli import run_trizone

from local.start import plans
from testbed.harness.settings import settings_text

pytestmark = pytest.mark.cluster


def test_upgrade_moves_the_keys_and_finish_moves_the_fault_token(tmp_path: Path) -> None:
    data, config = tmp_path / "data", tmp_path / "cluster.yaml"
    config.write_text(settings_text(nodes=3, routers=1, overrides={"partitions": {"count": 1}}, data_folders={}))

    def run(*arguments: object) -> str:
        result = run_trizone(*arguments, "--data", data)
        assert result.code == 0, result
        return result.out

    try:
        with pytest.MonkeyPatch.context() as previous_release:
            previous_release.setattr(plans, "with_secrets_outside", lambda _root, wanted, _echo, is_stopped: wanted)
            run("up", "--secure", "--detach", "--fault-injection", "--config", config, "--http-port", 0)
        variables, token = run("env"), (data / "fault-token").read_text()
        run("upgrade")
        assert [path.name for path in (data / "security").rglob("*.*")] == ["ca.pem"]
        assert (data / "fault-token").read_text() == token
        run("upgrade", "finish")
        assert ((data / "fault-token").exists(), (tmp_path / "data.secrets/fault-token").read_text()) == (False, token)
        assert run("env") == variables
        run("fault", "list")
    finally:
        run_trizone("down", "--data", data)
