"""`make raft`: the traces that it prints, and its errors for each kind of mistake in a scenario."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from replication.events import EVENTS_MAX
from simulation.raft.command import BUILT_IN, EXIT_FAILED, EXIT_INVALID, main
from simulation.raft.script import FILE_BYTES_MAX

ROOT = Path(__file__).parents[2]
ELECTION = "setup\nn1 write a\nrun 50 ms\nkill n1\nrun until became the leader\nlogs\n"
LOSE_A_COMMIT = "setup\nn1 disk lies\nn2 disk lies\ncut n3 from n1 n2\nn1 write a\nrun 10 ms\nkill n1 n2\nstart n1 n2\n"

# Each mistake is in the last line.
REFUSED = {
    "": "the file has no commands",
    "# a comment": "the file has no commands",
    "setup\nkil n1": 'unknown command "kil"; did you mean "kill"?',
    "setup\n  kil n1": 'unknown command "kil"',
    "setup\n\x1b[2J": r'unknown command "\x1b[2J"',
    "setup\n" + "x" * 65: "a word is longer than 64 characters",
    "setup\nwrite a": '"write" needs a node before it',
    "setup\nn1 kill": '"kill" needs the node after it',
    "setup\nn1 wirte a": 'unknown word "wirte" after "n1"; did you mean "write"?',
    "setup\nkill leader": 'unknown node "leader"',
    "setup\nnode1 timeout": 'unknown node "node1"',
    "setup\nrun 1.5 ms": '"1.5" is not a whole number',
    "setup\nrun untill x": '"untill" is not a whole number; did you mean "until"?',
    "setup\nrun 2 s": 'unknown unit "s"',
    "setup\nrun 10": 'incomplete command "run 10"',
    "setup\nheal n1": 'unexpected "n1" after the end of the command',
    "setup\nquietly": '"quietly" needs a command after it',
    "setup\nexpect n1 is folower in term 1": 'unknown word "folower" after "expect n1 is"; did you mean "follower"?',
    "set heartbeat 1": 'unknown setting "heartbeat"; did you mean "heartbeat_s"?',
    "set heartbeat_s 0": 'heartbeat_s must be a number from 0.01 to 60, not "0"',
    "set append_bytes_max 1.5": "append_bytes_max must be a whole number",
    "set election_timeout_min_s 2\nsetup": "election_timeout_min_s must be less than election_timeout_max_s",
    "setup\nset heartbeat_s 1": '"set" must come before the first node starts',
    "setup\nsetup": '"setup" must come before the first node starts',
    "n1 write a": "no node has been started yet",
    "setup\nkill n4": "n4 has not been started",
    "setup\nstart n1": "n1 is already running",
    "setup\nkill n1\nn1 timeout": "n1 has been killed",
    "setup\nkill n1\nexpect leader n1 of term 1": "n1 has been killed",
    "setup\nwipe n1": "n1 is still running",
    "setup\ncut n1 from n1": "n1 cannot be cut from itself",
    "setup\nn1 transfer n1": 'n1 cannot be the target of its own "transfer"',
    "setup\nexpect write a is committed": 'no earlier line writes "a"',
    "setup\nrun 60000 ms\nrun 60000 ms": "the scenario runs for more than 120,000 ms",
    "setup\nn1 write" + " a" * 1001: "there are more than 1,000 writes",
    "setup" + "\nheal" * 1000: "there are more than 1,000 commands",
}
FAILED = {
    "setup\nexpect leader n2 of term 1": '"expect leader n2 of term 1" failed: n1 leads term 1',
    "setup\nexpect n2 is follower in term 2": "failed: n2 is follower in term 1",
    "setup\nn1 write a\nexpect write a is committed": "failed: the write is pending",
    "setup\nexpect voters n1 n2": "failed: according to n1, n1, n2 and n3 vote",
    "setup\nn1 write a\nexpect all applied a": "failed: n1 has applied nothing",
    "setup\nn1 write a\nexpect all applied": "failed: n1's log ends at 3/1, n2's log ends at 2/1",
    "setup\nn2 check n3": "n2 is not the leader: n1 leads term 1",
    "setup\nn1 write a\nn1 transfer n2": "n1 cannot hand over to n2",
    "setup\nn1 write a\nrun until n1 comitted up to": 'within 10,000 ms; did you mean "(n1 committed up to entry 3)"?',
    "start n1\nrun 119999 ms\nrun until elected": "the scenario runs for more than 120,000 ms",
    "set election_timeout_max_s 9\nsetup": "n1 does not win term 1 within 1000 ms",
    LOSE_A_COMMIT + "run 3000 ms": "replaced the committed entry 3/1 a with 3/2 no-op",
}


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "it's my $first scenario.txt"


@pytest.mark.unit
@pytest.mark.parametrize(("text", "cause"), (REFUSED | FAILED).items(), ids=(REFUSED | FAILED).values())
def test_error_names_the_line_and_the_cause_and_has_a_hint(path, capsys, text, cause):
    path.write_text(text + "\n")
    status, (trace, errors) = main([str(path)]), capsys.readouterr()
    error, hint = errors.splitlines()
    assert error.startswith(f"error: {path}:{len(text.splitlines()) or 1}: ")
    assert cause in error
    assert hint.startswith("next: ")
    commands = [line for line in trace.splitlines() if not line.startswith(" ")]
    assert (status, commands) == ((EXIT_INVALID, []) if text in REFUSED else (EXIT_FAILED, text.splitlines()))


@pytest.mark.unit
def test_malformed_lines_are_reported_together_up_to_a_limit(path, capsys):
    path.write_text("wrong\n" * 100)
    assert main([str(path)]) == EXIT_INVALID
    assert capsys.readouterr().err.count("unknown command") == 10


@pytest.mark.unit
def test_trace_that_would_be_too_large_to_read_back_stops_the_scenario(path, capsys):
    path.write_text("setup\nn1 write" + f" {'a' * 64}" * 200 + "\nlogs" * 100)
    assert main([str(path)]) == EXIT_FAILED
    assert "the trace is larger than 1 MiB" in capsys.readouterr().err


@pytest.mark.unit
@pytest.mark.parametrize(
    ("name", "error"),
    [
        ("", "no scenario was given; expected one of: catching_up, "),
        ("split_vot", 'split_vot: no such file or built-in scenario; did you mean "split_vote"?'),
        ("./move", "./move: no such file\n"),
        (".", ".: Is a directory"),
        ("latin.txt", "latin.txt:2: not valid UTF-8: byte 0xe9"),
        ("large.txt", "large.txt: the file is larger than 1 MiB"),
    ],
)
def test_scenario_that_cannot_be_read_is_refused(tmp_path, monkeypatch, capsys, name, error):
    monkeypatch.chdir(tmp_path)
    Path("latin.txt").write_bytes(b"setup\n# caf\xe9\n")
    Path("large.txt").write_bytes(b"#" * (FILE_BYTES_MAX + 1))
    assert main([name]) == EXIT_INVALID
    assert capsys.readouterr().err.startswith(f"error: {error}")


@pytest.mark.unit
@pytest.mark.parametrize(
    "data",
    [
        ELECTION.rstrip().encode(),
        (ELECTION + "\n\n").encode(),
        ELECTION.replace("\n", " \t\r\n").encode("utf-8-sig"),
        ELECTION.replace("\n", "\r").encode("utf-16"),
        ELECTION.replace("\n", "  # why\n  # more\n    ").encode(),
    ],
    ids=["no last newline", "blank lines", "BOM, CRLF and trailing spaces", "UTF-16 and CR", "comments and indents"],
)
def test_scenario_without_an_expectation_prints_its_trace_however_it_is_saved(path, capsys, data):
    path.write_bytes(data)
    assert main([str(path)]) == 0
    assert "n2 became the leader of term 2" in capsys.readouterr().out


@pytest.mark.unit
def test_trace_shows_events_after_a_replica_has_dropped_its_oldest(path, capsys):
    path.write_text("setup\n" + "n1 transfer n2\nrun 10 ms\nn2 transfer n1\nrun 10 ms\n" * (EVENTS_MAX // 2))
    assert main([str(path)]) == 0
    assert capsys.readouterr().out.count("became the leader") == EVENTS_MAX


@pytest.mark.unit
def test_nodes_restart_with_their_writes_after_a_compaction_or_a_snapshot(path):
    snapshot = "setup\nkill n3\nn1 write a b\nrun 10 ms\nn1 compact\nstart n3\nrun until SNAPSHOT_ACK\nrun 200 ms\n"
    path.write_text(snapshot + "n1 write c\nrun 10 ms\nkill n1 n3\nstart n1 n3\nrun 3000 ms\nexpect all applied a b c")
    assert main([str(path)]) == 0


@pytest.mark.integration
@pytest.mark.skipif(shutil.which("make") is None, reason="needs make")
def test_make_target_plays_a_file_with_any_name(path):
    shutil.copy(BUILT_IN / "move.txt", path)
    options = ["--no-print-directory", "--old-file=.venv/.installed", f"BIN={Path(sys.executable).parent}"]
    done = subprocess.run(["make", *options, "raft", f"SCENARIO={path}"], cwd=ROOT, capture_output=True, timeout=60)
    assert (done.returncode, done.stdout) == (0, path.read_bytes()), done.stderr


def start(scenario: str, stdout: int) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "simulation.raft", scenario]
    return subprocess.Popen(command, cwd=ROOT, stdout=stdout, stderr=subprocess.PIPE)


@pytest.mark.integration
def test_closed_pipe_ends_the_command_quietly():
    reader, writer = os.pipe()
    os.close(reader)
    with start("split-vote", stdout=writer) as process:
        os.close(writer)
        assert (process.communicate()[1], process.returncode) == (b"", 0)


@pytest.mark.integration
def test_ctrl_c_ends_the_command_quietly(path):
    os.mkfifo(path)
    # Opening a FIFO waits until the command has opened it too.
    with start(str(path), stdout=subprocess.DEVNULL) as process, path.open("w"):
        process.send_signal(signal.SIGINT)
        assert (process.communicate()[1], process.returncode) == (b"", -signal.SIGINT)
