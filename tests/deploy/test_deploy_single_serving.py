"""The single container's entry point, run without a container."""

import json
import os
import re
import socket
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest
import trizone
from refusals import refused
from table_builder import table_definition

from deploy.single.health import problem
from deploy.single.serving import READY_LINE
from local.base.processes import module_command
from local.control.access import control_address
from local.data_dir.folder import ClusterFolder
from local.settings.ports import RANGE_VARIABLE, PortClaims, free_ports
from runtime.root_key import VARIABLE
from testbed.harness.clients import client_of
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until

KEY = {"pk": {"S": "one"}}


def entry_point(home: Path, *arguments: str, options: str = "") -> subprocess.Popen[str]:
    environment = {"TRIZONE_DATA": str(home / "state" / "data"), "TRIZONE_OPTIONS": options, "TMPDIR": str(home)}
    environment[VARIABLE] = ""
    return subprocess.Popen(
        module_command("deploy.single", "-jar", "DynamoDBLocal.jar", *arguments),
        cwd=home,
        env=os.environ | environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


@contextmanager
def started(home: Path, port: int, *arguments: str) -> Iterator[subprocess.Popen[str]]:
    """The entry point with a seed, on loopback. It is killed at the end."""
    router = {"id": "r1", "az": "az-a", "listen_host": HOST, "http_port": 1, "grpc_port": port + 1}
    (home / "own.yaml").write_text(json.dumps({"routers": [router | {"metrics_port": port + 2}]}))
    (home / "seed.json").write_text(json.dumps(table_definition("Songs")))
    with entry_point(home, "-port", str(port), *arguments, options="--config own.yaml --seed seed.json") as process:
        try:
            yield process
        finally:
            children = psutil.Process(process.pid).children(recursive=True) if process.poll() is None else []
            process.kill()
            psutil.wait_procs(children, 30)


def read_until(process: subprocess.Popen[str], text: str) -> str:
    output = ""
    for line in process.stdout:
        output += line
        if text in line:
            return output
    pytest.fail(f"the process exited without printing {text!r}:\n{output}")


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


@pytest.fixture
def port(tmp_path: Path) -> Iterator[int]:
    with PortClaims() as claims:
        yield free_ports(tmp_path, HOST, 4, (), claims.claim)


@pytest.mark.rotating("deploy")
@pytest.mark.cluster
def test_tables_and_the_root_key_are_kept_in_the_working_directory(tmp_path: Path, port: int) -> None:
    old_file, link, endpoint = tmp_path / "shared-local-instance.db", tmp_path / "state/data", f"http://{HOST}:{port}"
    old_file.write_text("SQLite")
    with started(tmp_path, port, "-sharedDb") as process:
        assert problem(str(link)) == "the cluster is starting"
        assert "are not read or changed: shared-local-instance.db" in read_until(process, READY_LINE)
        assert problem(str(link)) == ""
        assert "InMemory:\tfalse\nDbPath:\t.\nSharedDb:\ttrue\n" in read_until(process, "CorsParams:")
        client_of(endpoint, region="eu-west-1").put_item(TableName="Songs", Item=KEY)
        client_of(endpoint).create_table(**table_definition("Secret"), SSESpecification={"Enabled": True})
        with pytest.raises(urllib.error.HTTPError, match="400") as caught:
            urllib.request.urlopen(endpoint, timeout=30)
        caught.value.close()
        assert ClusterFolder(link).settings().durability == "sync"
        assert control_address(ClusterFolder(link)) == ""
    assert "refused" in problem(str(link))
    (tmp_path / "trizone" / "root.key").unlink()
    with started(tmp_path, port, "-sharedDb", "-dbPath", ".") as process:
        read_until(process, READY_LINE)
        with trizone.Client([f"{HOST}:{port + 1}"], region="ap-south-1") as sdk:
            assert sdk.get_item("Songs", {"pk": "one"}, consistent=True) == {"pk": "one"}
        process.terminate()
        assert process.wait(60) == 0
    assert old_file.read_text() == "SQLite"
    assert (tmp_path / "trizone/root.key").read_text() == (tmp_path / "trizone/data.secrets/root.key").read_text()


@pytest.mark.cluster
def test_in_memory_mode_starts_with_the_seed_tables_and_deletes_all_data_on_exit(tmp_path: Path, port: int) -> None:
    with started(
        tmp_path, port, "-inMemory", f"--control-port={port + 3}", "--write-error-rate", "1", "-cors", "a.example"
    ) as process:
        read_until(process, "router r1 is serving")
        wait_until(lambda: is_open(port), timeout_s=60, what="the port to open")
        assert is_open(port + 3)
        assert client_of(f"http://{HOST}:{port}", retries=True).list_tables()["TableNames"] == ["Songs"]
        assert client_of(f"http://{HOST}:{port}", region="eu-west-1").list_tables()["TableNames"] == []
        folder = ClusterFolder(tmp_path / "state" / "data")
        assert (folder.settings().durability, folder.settings().partitions.count) == ("os", 1)
        assert "CorsParams" not in read_until(process, READY_LINE)
        with refused("ThrottlingException"):
            client_of(f"http://{HOST}:{port}").put_item(TableName="Songs", Item=KEY)
        process.terminate()
        logged = read_until(process, "CorsParams:\t*")
        assert logged.startswith(f"Port:\t{port}\nInMemory:\ttrue\nDbPath:\tnull\nSharedDb:\tfalse\n")
        assert logged.endswith("localhost,a.example\n")
        assert process.wait(60) == 0
    assert not folder.path.exists()


@pytest.mark.unit
def test_default_data_path_of_the_image_does_not_collide_with_the_db_path_flag() -> None:
    dockerfile = (Path(__file__).parents[2] / "deploy" / "Dockerfile").read_text()
    (link,) = re.findall(r"TRIZONE_DATA=(\S+)", dockerfile)
    # The data of `-dbPath DIR` is in DIR/trizone.
    assert "trizone" not in Path(link).parts


@pytest.mark.rotating("deploy")
@pytest.mark.integration
@pytest.mark.slow
def test_a_db_path_that_does_not_exist_is_not_created(tmp_path: Path) -> None:
    with entry_point(tmp_path, "-dbPath", "typo") as process:
        output, _ = process.communicate(timeout=60)
    assert (process.returncode, output.splitlines()[0]) == (2, f"error: -dbPath: {tmp_path}/typo is not a directory")
    assert not (tmp_path / "typo").exists()


@pytest.mark.rotating("deploy")
@pytest.mark.integration
@pytest.mark.slow
@pytest.mark.parametrize("flag", ["-port", "--control-port"])
def test_internal_services_never_take_a_port_given_on_the_command_line(tmp_path: Path, monkeypatch, flag: str) -> None:
    public = free_http_port(tmp_path, 1)
    monkeypatch.setenv(RANGE_VARIABLE, f"{public}-{public}")
    with entry_point(tmp_path, "-inMemory", flag, str(public)) as process:
        output, _ = process.communicate(timeout=60)
    assert f"cannot find 1 consecutive free ports between {public} and {public}" in output
