"""Ctrl-C at any moment, even during imports, ends a command with status 130 and no output."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from local.base.processes import ProcessTable, identify
from local.data_dir.folder import ClusterFolder
from local.settings.config_file import read_settings
from local.settings.resolve import resolve

pytestmark = [pytest.mark.integration, pytest.mark.rotating("cli")]

ROOT = Path(__file__).parents[2]


@pytest.fixture
def command(tmp_path: Path) -> list[str]:
    """The command as it is installed, logging its imports to standard error."""
    script = tmp_path / "bin" / "trizone"
    script.parent.mkdir()
    script.write_text("from cli.main import main\nmain()\n")
    return [sys.executable, "-X", "importtime", str(script)]


def interrupted_at(command: list[str], module: str) -> tuple[int, str, list[str]]:
    """Exit status and output of a command that gets its Ctrl-C when it has just imported `module`."""
    # A small pipe holds the command back when this process is slow to read.
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd=ROOT, pipesize=4096
    ) as process:
        assert process.stderr is not None
        for line in process.stderr:
            if line.split("|")[-1].strip() == module:
                process.send_signal(signal.SIGINT)
                break
        else:
            raise AssertionError(f"{module} was never imported")
        # `communicate` would skip buffered text, and might begin within a line.
        err = process.stderr.read()
        out, _ = process.communicate(timeout=60)
    return process.returncode, out, [line for line in err.splitlines() if not line.startswith("import time:")]


@pytest.mark.parametrize(
    "module",
    [
        "cli.interrupts",
        "typer",
        "grpc",
        pytest.param("pydantic", marks=pytest.mark.slow),
        pytest.param("local.status.cluster_status", marks=pytest.mark.slow),
    ],
)
def test_ctrl_c_during_imports_exits_silently(command: list[str], module: str) -> None:
    assert interrupted_at([*command, "status"], module) == (130, "", [])


@pytest.fixture
def silent_cluster(tmp_path: Path) -> Iterator[tuple[Path, socket.socket]]:
    """The directory of a cluster whose router accepts connections but never responds."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        folder = ClusterFolder(tmp_path / "data")
        folder.create()
        folder.remember(
            resolve(
                read_settings(ROOT / "cluster.yaml"),
                folder=folder.path,
                previous=None,
                http_port=server.getsockname()[1],
                running=frozenset(),
                is_free=lambda host, port: True,
                spare_ports=range(20_000, 30_000),
                cores=4,
            )
        )
        ProcessTable(folder.run_path).add(identify("r1", os.getpid()))
        yield folder.path, server


@pytest.mark.parametrize("arguments", [["status"], ["health", "r1"]], ids=" ".join)
@pytest.mark.slow
def test_ctrl_c_while_waiting_for_a_response_exits_silently(
    command: list[str], silent_cluster: tuple[Path, socket.socket], arguments: list[str]
) -> None:
    data, server = silent_cluster
    server.settimeout(60)
    command_line = [command[0], command[-1], *arguments, "--data", str(data)]
    with subprocess.Popen(command_line, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd=ROOT) as process:
        connection, _ = server.accept()
        with connection:
            process.send_signal(signal.SIGINT)
            out, err = process.communicate(timeout=60)
    assert (process.returncode, out, err) == (130, "", "")


def interrupted_in(place: str, *arguments: str) -> tuple[int, str, str]:
    command = [sys.executable, str(Path(__file__).with_name("interrupted_command.py")), place, *arguments]
    result = subprocess.run(command, capture_output=True, text=True, cwd=ROOT, timeout=60, check=False)
    return result.returncode, result.stdout, result.stderr


@pytest.mark.slow
@pytest.mark.parametrize("name", ["status", "transactions"])
def test_ctrl_c_at_the_start_of_a_grpc_call_exits_silently(
    silent_cluster: tuple[Path, socket.socket], name: str
) -> None:
    assert interrupted_in("call_begun", name, "--data", str(silent_cluster[0])) == (130, "", "")


@pytest.mark.parametrize("place", ["destructor", "finalizer", "lock_taken", "lock_released", "long_call"])
@pytest.mark.slow
def test_ctrl_c_exits_silently_even_in_code_that_is_hard_to_interrupt(place: str) -> None:
    assert interrupted_in(place) == (130, "", "")
