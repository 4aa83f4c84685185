"""The command line: exit codes, texts that say what to do, and no traceback."""

from __future__ import annotations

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

from cli import console, main
from cli.console import say
from local.base.errors import explain
from local.data_dir.folder import ClusterFolder, read_settings
from local.settings.resolve import resolve
from local.start.one_cluster import first_command, installed_client, warn_of_risks

pytestmark = pytest.mark.unit


def run(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], *arguments: object
) -> tuple[int, str, str]:
    monkeypatch.setattr(sys, "argv", ["trizone", *map(str, arguments)])
    with pytest.raises(SystemExit) as ended:
        main.main()
    code = ended.value.code
    captured = capsys.readouterr()
    assert "Traceback" not in captured.err
    plain = [re.sub(r"\x1b\[[0-9;]*m", "", text) for text in (captured.out, captured.err)]
    return code if isinstance(code, int) else 0, plain[0], plain[1]


COMMANDS = ["up", "init", "down", "status", "health", "start", "stop", "kill", "logs", "version"]


def test_help_lists_every_command(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    code, text, _ = run(monkeypatch, capsys, "--help")
    assert code == 0
    assert all(re.search(rf"\b{command}\b", text) for command in COMMANDS)


def test_version(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(monkeypatch, capsys, "version")[:2] == (0, f"trizone {version('trizone-server')}\n")
    assert json.loads(run(monkeypatch, capsys, "version", "--json")[1]) == {"version": version("trizone-server")}


@pytest.mark.parametrize(
    ("arguments", "code", "expected"),
    [
        pytest.param(["fly"], 2, "No such command", id="unknown command"),
        pytest.param(["up", "--http-port", "65536"], 2, "--http-port", id="port out of range"),
        pytest.param(["kill"], 2, "NAME", id="no name"),
        pytest.param(["up", "--config", "none.yaml"], 2, "next: specify one with --config", id="no settings file"),
        pytest.param(["up", "--config", "bad.yaml"], 2, "bad.yaml:2: durability: 'x' is not one of", id="bad settings"),
        pytest.param(
            ["status", "--data", "none"], 1, "start one with `trizone up --data none`", id="status of nothing"
        ),
        pytest.param(["logs", "n1", "--data", "none"], 1, "there is no cluster in", id="logs of nothing"),
        pytest.param(["start", "n1", "--data", "none"], 1, "there is no cluster in", id="start of nothing"),
    ],
)
def test_mistakes(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    tmp_path: Path,
    arguments: list[str],
    code: int,
    expected: str,
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "bad.yaml").write_text("nodes: []\ndurability: x\n")
    found, _, err = run(monkeypatch, capsys, *arguments)
    assert found == code
    assert expected in err
    assert sorted(path.name for path in tmp_path.iterdir()) == ["bad.yaml"]


def test_down_of_nothing_succeeds(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    code, out, _ = run(monkeypatch, capsys, "down", "--data", tmp_path / "none")
    assert code == 0
    assert out.startswith(f"nothing is running in {tmp_path / 'none'}: the directory contains no cluster")
    assert list(tmp_path.iterdir()) == []


SHIPPED = Path(__file__).parents[2] / "cluster.yaml"


def made(path: Path) -> ClusterFolder:
    """A folder as `up` leaves it, with nothing running."""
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
def test_what_the_system_refuses_is_one_text(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path, command: list[str]
) -> None:
    folder = made(tmp_path / "data")
    (folder.path / "lock").mkdir()
    code, _, err = run(monkeypatch, capsys, *command, "--data", folder.path)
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
def test_every_refusal_says_what_to_do(error: OSError, message: str, hint: str) -> None:
    explained = explain(error)
    assert (str(explained), explained.exit_code) == (message, 1)
    assert hint in explained.hint


@pytest.mark.parametrize(
    "command", [["status"], ["start", "n1"], ["up", "--config", str(SHIPPED)]], ids=lambda one: one[0]
)
def test_a_lost_cluster_id_is_never_made_again(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path, command: list[str]
) -> None:
    folder = made(tmp_path / "data")
    (folder.path / "cluster-id").unlink()
    code, _, err = run(monkeypatch, capsys, *command, "--data", folder.path)
    assert code == 1
    assert f"error: {folder.path / 'cluster-id'} is missing" in err
    assert not (folder.path / "cluster-id").exists()
    assert list((folder.path / "run").iterdir()) == []


def test_down_needs_no_cluster_id(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    folder = made(tmp_path / "data")
    (folder.path / "cluster-id").unlink()
    assert run(monkeypatch, capsys, "down", "--data", folder.path)[0] == 0


def test_down_works_when_no_file_can_grow(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    """As on a full disk."""
    folder = made(tmp_path / "data")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        code, out, err = run(monkeypatch, capsys, "down", "--data", folder.path)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert (code, "nothing is running" in out) == (0, True), err


class GoneFile(io.StringIO):
    """Where a terminal was: every write fails."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self.number = number
        self.writes = 0

    def write(self, text: str) -> int:
        self.writes += 1
        raise OSError(self.number, os.strerror(self.number))


@pytest.mark.parametrize("number", [errno.EPIPE, errno.EIO, errno.ENOSPC], ids=lambda number: errno.errorcode[number])
def test_what_nobody_can_read_any_more_costs_nothing_but_the_text(monkeypatch: pytest.MonkeyPatch, number: int) -> None:
    gone = GoneFile(number)
    monkeypatch.setattr(console, "out", console.QuietConsole(file=gone))
    console.say("stopping")
    assert gone.writes == 1
    console.say("stopped")
    assert gone.writes == 1, "silent from then on"


@pytest.mark.rotating("cli")
@pytest.mark.slow
def test_an_error_that_nobody_can_read_still_gives_the_exit_code(tmp_path: Path) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    command = [sys.executable, "-m", "cli.main", "status", "--data", str(tmp_path)]
    done = subprocess.run(command, stdout=writer, stderr=writer, check=False, timeout=60)
    os.close(writer)
    assert done.returncode == 1


def test_a_temporary_cluster_warns_of_an_archive_that_outlives_it() -> None:
    settings, lines = read_settings(SHIPPED), list[str]()
    shared = settings.model_copy(update={"archive": settings.archive.model_copy(update={"url": "/srv/backups"})})
    warn_of_risks(settings, lines.append, is_temporary=True)
    warn_of_risks(shared, lines.append)
    assert lines == []
    warn_of_risks(shared, lines.append, is_temporary=True)
    assert lines[0].startswith("warning: the archive /srv/backups is not temporary")


def test_nodes_that_other_machines_can_reach_are_warned_of(capsys: pytest.CaptureFixture[str]) -> None:
    settings = read_settings(SHIPPED)
    warn_of_risks(settings, say)
    assert capsys.readouterr().out == ""
    open_node = settings.nodes[1].model_copy(update={"host": "0.0.0.0"})
    warn_of_risks(settings.model_copy(update={"nodes": (settings.nodes[0], open_node, settings.nodes[2])}), say)
    warning = capsys.readouterr().out
    assert warning.startswith("warning: other machines can reach nodes n2 on 0.0.0.0; ")


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("upgrade finish --without n1,nn3", "node 'nn3' not found in this cluster; did you mean \"n3\"?"),
        ("kill N1", "process 'N1' not found in this cluster; did you mean \"n1\"?"),
        ("health r11", "process 'r11' not found in this cluster; did you mean \"r1\"?"),
        ("fault slow_dsk n1", 'did you mean "slow-disk"? Expected one of: kill, pause'),
        ("fault clock_skew n1 --offset_ms 5 --zzz", "--drift-ppm"),
        ("fault az azb", "AZ 'azb' not found in this cluster; did you mean \"az-b\"?"),
        ("fault cut n1 R1", "process or AZ 'R1' not found in this cluster; did you mean \"r1\"?"),
    ],
)
def test_a_misspelt_name_is_refused_with_the_nearest_one(tmp_path: Path, words: str, expected: str) -> None:
    (made(tmp_path).path / "fault-token").write_text("token")
    ended = run_trizone(*words.split(), "--data", tmp_path)
    assert (ended.code, expected in ended.err) == (2, True), ended.err


@pytest.mark.parametrize(
    ("words", "nearest"),
    [
        ("chaos run kill-leadr", "kill-leader"),
        ("chaos run kill-leader --against compse", "compose"),
        ("load run ycsb-a --via htpp", "http"),
        ("load run ycsb_a", "ycsb-a"),
        ("load run ycsb-a --keys unifrom", "uniform"),
    ],
)
def test_misspelt_choice_suggests_the_nearest_instead_of_listing_all(words: str, nearest: str) -> None:
    ended = run_trizone(*words.split())
    assert ended.code == 2
    assert f'did you mean "{nearest}"?' in ended.err
    assert "one of" not in ended.err


def test_choice_that_resembles_none_lists_all() -> None:
    assert "kill-leader, " in run_trizone("chaos", "run", "qqq").err


@pytest.mark.parametrize("words", ["kill us-west1", "logs us-west1/n1"])
def test_a_misspelt_region_is_not_taken_for_a_process(tmp_path: Path, words: str) -> None:
    ClusterFolder(tmp_path).remember_regions(["us-east-1", "us-west-1"])
    ended = run_trizone(*words.split(), "--data", tmp_path)
    assert ended.code == 2
    assert "region 'us-west1' not found in this cluster; did you mean \"us-west-1\"?" in ended.err


@pytest.mark.parametrize(
    ("programs", "expected"),
    [
        (["path/aws", "venv/aws", "path/curl"], "=local aws dynamodb list-tables"),
        (["venv/aws", "path/curl"], "=local venv/aws dynamodb list-tables"),
        (["path/curl"], "curl http://127.0.0.1:8000 "),
        ([], "pip install awscli"),
    ],
)
def test_up_suggests_a_client_that_is_installed(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, programs: list[str], expected: str
) -> None:
    for program in programs:
        (tmp_path / program).parent.mkdir(exist_ok=True)
        (tmp_path / program).touch(mode=0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path / "path"))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "venv" / "python"))
    assert expected in first_command(read_settings(SHIPPED), installed_client())
