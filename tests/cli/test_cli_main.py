"""The command line: exit codes, error messages with hints, and no tracebacks."""

import errno
import io
import json
import os
import re
import resource
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from refusals import refusal

from cli import console
from cli.console import say
from local.base.errors import explain
from local.data_dir.folder import ClusterFolder
from local.settings.config_file import read_settings
from local.settings.resolve import resolve
from local.start.one_cluster import first_command, installed_client, warn_of_risks

pytestmark = pytest.mark.unit


def run(*arguments: object) -> tuple[int, str, str]:
    result = run_trizone(*arguments)
    assert "Traceback" not in result.err
    return result.code, result.out, result.err


COMMANDS = ["up", "init", "down", "status", "health", "start", "stop", "kill", "logs", "version"]


def test_help_lists_every_command() -> None:
    code, text, _ = run("--help")
    assert code == 0
    assert all(re.search(rf"\b{command}\b", text) for command in COMMANDS)


def test_version_is_printed_as_text_or_json() -> None:
    assert run("version")[:2] == (0, f"trizone {version('trizone-server')}\n")
    assert json.loads(run("version", "--json")[1]) == {"version": version("trizone-server")}


@pytest.mark.parametrize(
    ("arguments", "code", "expected"),
    [
        pytest.param(["fly"], 2, "No such command", id="unknown command"),
        pytest.param(["up", "--http-port", "65536"], 2, "--http-port", id="port out of range"),
        pytest.param(["kill"], 2, "NAME", id="no name"),
        pytest.param(["up", "--config", "none.yaml"], 2, "next: specify one with --config", id="no settings file"),
        pytest.param(["up", "--config", "bad.yaml"], 2, "bad.yaml:2: durability: 'x' is not one of", id="bad settings"),
        pytest.param(
            ["status", "--data", "none"], 1, "start one with `trizone up --data none`", id="status without a cluster"
        ),
        pytest.param(["logs", "n1", "--data", "none"], 1, "there is no cluster in", id="logs without a cluster"),
        pytest.param(["start", "n1", "--data", "none"], 1, "there is no cluster in", id="start without a cluster"),
    ],
)
def test_invalid_command_reports_the_error_and_creates_no_files(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, arguments: list[str], code: int, expected: str
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "bad.yaml").write_text("nodes: []\ndurability: x\n")
    found, _, err = run(*arguments)
    assert found == code
    assert expected in err
    assert sorted(path.name for path in tmp_path.iterdir()) == ["bad.yaml"]


def test_down_succeeds_without_a_cluster(tmp_path: Path) -> None:
    code, out, _ = run("down", "--data", tmp_path / "none")
    assert code == 0
    assert out.startswith(f"nothing is running in {tmp_path / 'none'}: the directory contains no cluster")
    assert list(tmp_path.iterdir()) == []


SHIPPED = Path(__file__).parents[2] / "cluster.yaml"


def stopped_cluster(path: Path) -> ClusterFolder:
    """A data directory as `up` leaves it, with nothing running."""
    folder = ClusterFolder(path)
    folder.create()
    folder.remember(
        resolve(
            read_settings(SHIPPED),
            folder=folder.path,
            previous=None,
            http_port=9000,
            running=frozenset(),
            is_free=lambda host, port: True,
            spare_ports=range(20_000, 30_000),
            cores=4,
        )
    )
    return folder


@pytest.mark.parametrize("command", [["down"], ["up", "--config", str(SHIPPED)]], ids=["down", "up"])
def test_os_error_is_printed_as_a_message_with_a_hint(tmp_path: Path, command: list[str]) -> None:
    folder = stopped_cluster(tmp_path / "data")
    (folder.path / "lock").mkdir()
    code, _, err = run(*command, "--data", folder.path)
    assert code == 1
    assert f"error: {folder.path / 'lock'}: Is a directory" in err
    assert "next: " in err


@pytest.mark.parametrize(
    ("error", "message", "hint"),
    [
        (
            OSError(errno.ENOSPC, "No space left on device", "/d/x"),
            "/d/x: No space left on device",
            "free some disk space",
        ),
        (PermissionError(errno.EACCES, "Permission denied", "/d/x"), "/d/x: Permission denied", "owns /d/x"),
        (PermissionError(errno.EPERM, "Operation not permitted"), "Operation not permitted", "owns it"),
        (OSError(errno.EROFS, "Read-only file system", "/d"), "/d: Read-only file system", "--data DIR"),
        (OSError("odd"), "odd", "try again"),
    ],
)
def test_each_os_error_gets_a_matching_hint(error: OSError, message: str, hint: str) -> None:
    explained = explain(error)
    assert (str(explained), explained.exit_code) == (message, 1)
    assert hint in explained.hint


@pytest.mark.parametrize(
    "command", [["status"], ["start", "n1"], ["up", "--config", str(SHIPPED)]], ids=lambda command: command[0]
)
def test_missing_cluster_id_is_reported_and_not_regenerated(tmp_path: Path, command: list[str]) -> None:
    folder = stopped_cluster(tmp_path / "data")
    (folder.path / "cluster-id").unlink()
    code, _, err = run(*command, "--data", folder.path)
    assert code == 1
    assert f"error: {folder.path / 'cluster-id'} is missing" in err
    assert not (folder.path / "cluster-id").exists()
    assert list((folder.path / "run").iterdir()) == []


def test_down_succeeds_when_the_cluster_id_file_is_missing(tmp_path: Path) -> None:
    folder = stopped_cluster(tmp_path / "data")
    (folder.path / "cluster-id").unlink()
    assert run("down", "--data", folder.path)[0] == 0


def test_down_works_on_a_full_disk(tmp_path: Path) -> None:
    """A file size limit of zero stands in for the full disk."""
    folder = stopped_cluster(tmp_path / "data")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        code, out, err = run("down", "--data", folder.path)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert (code, "nothing is running" in out) == (0, True), err


class BrokenFile(io.StringIO):
    """A closed terminal: every write fails."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self.number = number
        self.writes = 0

    def write(self, text: str) -> int:
        self.writes += 1
        raise OSError(self.number, os.strerror(self.number))


@pytest.mark.parametrize("number", [errno.EPIPE, errno.EIO, errno.ENOSPC], ids=lambda number: errno.errorcode[number])
def test_cli_stops_printing_after_a_write_to_stdout_fails(monkeypatch: pytest.MonkeyPatch, number: int) -> None:
    broken = BrokenFile(number)
    monkeypatch.setattr(console, "out", console.QuietConsole(file=broken))
    console.say("stopping")
    assert broken.writes == 1
    console.say("stopped")
    assert broken.writes == 1, "no further write is attempted"


@pytest.mark.rotating("cli")
@pytest.mark.slow
def test_exit_code_is_kept_when_the_output_pipe_is_closed(tmp_path: Path) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    command = [sys.executable, "-m", "cli.main", "status", "--data", str(tmp_path)]
    result = subprocess.run(command, stdout=writer, stderr=writer, check=False, timeout=60)
    os.close(writer)
    assert result.returncode == 1


def test_temporary_cluster_warns_if_its_backup_archive_is_not_temporary() -> None:
    settings, lines = read_settings(SHIPPED), list[str]()
    shared = settings.model_copy(update={"archive": settings.archive.model_copy(update={"url": "/srv/backups"})})
    warn_of_risks(settings, lines.append, is_temporary=True)
    warn_of_risks(shared, lines.append)
    assert lines == []
    warn_of_risks(shared, lines.append, is_temporary=True)
    assert lines[0].startswith("warning: the archive /srv/backups is not temporary")


def test_up_warns_of_nodes_that_other_machines_can_reach(capsys: pytest.CaptureFixture[str]) -> None:
    settings = read_settings(SHIPPED)
    warn_of_risks(settings, say)
    assert capsys.readouterr().out == ""
    open_node = settings.nodes[1].model_copy(update={"host": "0.0.0.0"})
    warn_of_risks(settings.model_copy(update={"nodes": (settings.nodes[0], open_node, settings.nodes[2])}), say)
    warning = capsys.readouterr().out
    assert warning.startswith("warning: other machines can reach nodes n2 on 0.0.0.0; ")


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("upgrade finish --without nn3 --without n1", "node 'nn3' not found in this cluster"),
        ("upgrade finish --without n1,nn3", "node 'nn3' not found in this cluster; did you mean \"n3\"?"),
        ("kill N1", "process 'N1' not found in this cluster; did you mean \"n1\"?"),
        ("health r11", "process 'r11' not found in this cluster; did you mean \"r1\"?"),
        ("fault slow_dsk n1", 'did you mean "slow-disk"? Expected one of: kill, pause'),
        ("fault clock n1 --offset_ms 5 --zzz", "--drift-ppm"),
        ("fault isolate azb", "AZ 'azb' not found in this cluster; did you mean \"az-b\"?"),
        ("fault cut n1 R1", "process or AZ 'R1' not found in this cluster; did you mean \"r1\"?"),
    ],
)
def test_misspelt_name_is_refused_with_a_did_you_mean_suggestion(tmp_path: Path, line: str, expected: str) -> None:
    (stopped_cluster(tmp_path).path / "fault-token").write_text("token")
    assert expected in refusal(run_trizone, *line.split(), "--data", tmp_path).usage_message


@pytest.mark.parametrize(
    ("line", "nearest"),
    [
        ("chaos run kill-leadr", "kill-leader"),
        ("chaos run kill-leader --against compse", "compose"),
        ("load run ycsb-a --via htpp", "http"),
        ("load run ycsb_a", "ycsb-a"),
        ("load run ycsb-a --keys unifrom", "uniform"),
    ],
)
def test_misspelt_choice_suggests_the_nearest_instead_of_listing_all(line: str, nearest: str) -> None:
    message = refusal(run_trizone, *line.split()).usage_message
    assert f'did you mean "{nearest}"?' in message
    assert "one of" not in message


def test_unknown_scenario_error_lists_the_valid_names_if_none_is_similar() -> None:
    assert "kill-leader, " in run_trizone("chaos", "run", "qqq").err


@pytest.mark.parametrize("line", ["kill us-west1", "logs us-west1/n1"])
def test_misspelt_region_is_reported_as_an_unknown_region_not_an_unknown_process(tmp_path: Path, line: str) -> None:
    ClusterFolder(tmp_path).remember_regions(["us-east-1", "us-west-1"])
    message = refusal(run_trizone, *line.split(), "--data", tmp_path).usage_message
    assert "region 'us-west1' not found in this cluster; did you mean \"us-west-1\"?" in message


@pytest.mark.parametrize(
    ("programs", "expected"),
    [
        (["path/aws", "venv/aws", "path/curl"], "=local aws dynamodb list-tables"),
        (["venv/aws", "path/curl"], "=local venv/aws dynamodb list-tables"),
        (["path/curl"], "curl http://127.0.0.1:8000 "),
        ([], "pip install awscli"),
    ],
)
def test_up_command_suggests_aws_cli_or_curl_depending_on_what_is_installed(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, programs: list[str], expected: str
) -> None:
    for program in programs:
        (tmp_path / program).parent.mkdir(exist_ok=True)
        (tmp_path / program).touch(mode=0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path / "path"))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "venv" / "python"))
    assert expected in first_command(read_settings(SHIPPED), installed_client())
