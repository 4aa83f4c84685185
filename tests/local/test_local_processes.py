"""Real processes: identifying them by pid and start time, signalling them, waiting for them, and probing ports."""

import http.server
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from local.base.errors import CommandError
from local.base.processes import (
    LOG_BYTES_MAX,
    ProcessRecord,
    ProcessTable,
    identify,
    last_lines,
    member_command,
    send,
    start,
    wait_for_end,
)
from local.base.signals import StopRequests
from local.clients.status_probe import NodeProbe, query_routers
from local.settings.ports import CHOSEN_PORT_MIN, RANGE_VARIABLE, ephemeral_begin, is_free, spare_ports
from local.supervision.children import Children
from runtime.listening import reachable_host
from topology.base.addresses import is_loopback
from topology.settings.cluster import NodeSettings, RouterSettings

pytestmark = pytest.mark.integration

# Runs until a signal ends it.
SLEEP = [sys.executable, "-S", "-c", "import signal; print('ready', flush=True); signal.pause()"]
# Longer than pytest lets a test run, so a wait that returns was ended by its event.
NEVER_S = 3600.0


def record_of(child: subprocess.Popen[bytes], name: str = "n1") -> ProcessRecord:
    record = identify(name, child.pid)
    assert record is not None
    return record


@pytest.fixture
def child(tmp_path: Path) -> Iterator[subprocess.Popen[bytes]]:
    process = start(SLEEP, tmp_path / "n1.log", die_with_parent=False)
    yield process
    process.kill()
    process.wait()


def test_process_starts_in_a_new_session_and_appends_to_its_log_file(tmp_path: Path) -> None:
    code = "import os; print(os.getsid(0) == os.getpid(), os.environ['PYTHONUNBUFFERED'])"
    log = tmp_path / "n1.log"
    log.write_text("before\n")
    process = start([sys.executable, "-S", "-c", code], log, die_with_parent=False)
    assert process.wait(20) == 0
    assert log.read_text() == "before\nTrue 1\n"


def test_live_process_is_found_by_its_pid_file(tmp_path: Path, child: subprocess.Popen[bytes]) -> None:
    table = ProcessTable(tmp_path)
    record = record_of(child)
    assert table.find("n1") is None
    table.add(record)
    assert ProcessTable(tmp_path).find("n1") == record
    assert table.live(["n2", "n1"]) == [record]
    # Removing an outdated record does not delete the pid file of its successor.
    table.remove(replace(record, pid=record.pid + 1))
    assert table.find("n1") == record
    table.remove(record)
    assert table.find("n1") is None
    table.remove(record)


@pytest.mark.parametrize(
    "text", ["", "12", "{", '{"pid": 1}', "\x00"], ids=["empty", "number", "cut", "partial", "nul"]
)
def test_damaged_pid_file_is_ignored(tmp_path: Path, text: str) -> None:
    (tmp_path / "n1.pid").write_text(text)
    assert ProcessTable(tmp_path).find("n1") is None


def test_process_with_a_recycled_pid_is_ignored_and_never_signalled(
    tmp_path: Path, child: subprocess.Popen[bytes]
) -> None:
    earlier = replace(record_of(child), identity=record_of(child).identity + "0")
    table = ProcessTable(tmp_path)
    table.add(earlier)
    assert table.find("n1") is None
    assert not earlier.is_alive
    assert not send(earlier, signal.SIGKILL)
    assert wait_for_end([earlier], 5.0) == [earlier]
    assert child.poll() is None


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux moves its boot time with the wall clock")
def test_process_is_still_found_after_the_wall_clock_is_stepped(tmp_path, child, monkeypatch):
    ProcessTable(tmp_path).add(record := record_of(child))
    boot_time = psutil.boot_time()
    monkeypatch.setattr("psutil._pslinux.boot_time", lambda: boot_time + 3600)
    assert record_of(child).started_s > record.started_s + 3000
    assert ProcessTable(tmp_path).find("n1") == record
    assert send(record, signal.SIGKILL)


@pytest.mark.parametrize(("shift_s", "is_found"), [(0, True), (60, False)])
def test_pid_file_of_the_previous_release_is_matched_by_its_start_time(tmp_path, child, shift_s, is_found):
    started_s = psutil.Process(child.pid).create_time() - shift_s
    (tmp_path / "n1.pid").write_text(json.dumps({"name": "n1", "pid": child.pid, "started_s": started_s}))
    assert ProcessTable(tmp_path).find("n1") == (record_of(child) if is_found else None)


def test_pid_file_follows_a_renamed_directory_but_not_a_copy(tmp_path, child):
    (tmp_path / "original").mkdir()
    ProcessTable(tmp_path / "original").add(record_of(child))
    assert ProcessTable(shutil.copytree(tmp_path / "original", tmp_path / "copy")).find("n1") is None
    renamed = (tmp_path / "original").rename(tmp_path / "renamed")
    (tmp_path / "original").mkdir()
    assert ProcessTable(renamed).find("n1") == record_of(child)


def test_copied_pid_file_of_the_previous_release_is_ignored(tmp_path):
    run = tmp_path / "the original" / "run"
    run.mkdir(parents=True)
    command = [*SLEEP, "--config", str(run.with_name("cluster.yaml")), "--id", "n1"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            started_s = psutil.Process(process.pid).create_time()
            (run / "n1.pid").write_text(json.dumps({"name": "n1", "pid": process.pid, "started_s": started_s}))
            assert ProcessTable(run).find("n1") == record_of(process)
            assert ProcessTable(shutil.copytree(run, tmp_path / "copy")).find("n1") is None
        finally:
            process.kill()


def test_wait_for_a_child_that_is_wrongly_taken_for_dead_ends(tmp_path, child, monkeypatch):
    monkeypatch.setattr("local.supervision.children.KILL_TIMEOUT_S", 0.01)
    with StopRequests() as stops:
        children = Children(ProcessTable(tmp_path), stops, drain_ms=0, report=print)
        children.add("n1", child)
        children.kill([ProcessRecord("n1", child.pid)])
    assert child.poll() is None


def test_zombie_process_counts_as_ended(child: subprocess.Popen[bytes]) -> None:
    record = record_of(child)
    os.kill(child.pid, signal.SIGKILL)
    assert wait_for_end([record], 20.0) == [record]
    assert identify("n1", child.pid) is None
    assert not send(record, signal.SIGTERM)
    assert child.wait() == -signal.SIGKILL


def test_wait_returns_as_soon_as_a_process_exits(child: subprocess.Popen[bytes], tmp_path: Path) -> None:
    other = start(SLEEP, tmp_path / "n2.log", die_with_parent=False)
    try:
        records = [record_of(child), record_of(other, "n2")]
        assert wait_for_end(records, 0.01) == []
        threading.Timer(0.1, other.kill).start()
        assert wait_for_end(records, NEVER_S) == [records[1]]
    finally:
        other.kill()
        other.wait()


def test_sigkill_also_kills_the_children_of_a_process(tmp_path: Path) -> None:
    code = (
        "import subprocess, sys;"
        " p = subprocess.Popen([sys.executable, '-S', '-c', 'import signal; signal.pause()']);"
        " print(p.pid, flush=True); p.wait()"
    )
    log = tmp_path / "n1.log"
    process = start([sys.executable, "-S", "-c", code], log, die_with_parent=False)
    grandchild = None
    while grandchild is None:
        assert wait_for_end([record_of(process)], 0.02) == []
        text = log.read_text()
        grandchild = identify("child", int(text)) if text.endswith("\n") else None
    assert send(record_of(process), signal.SIGKILL)
    process.wait()
    assert wait_for_end([grandchild], 20.0) == [grandchild]


def test_processes_of_a_killed_supervisor_die_with_it(tmp_path: Path) -> None:
    log = tmp_path / "n1.log"
    code = (
        "import sys, signal; from pathlib import Path; from local.base.processes import start;"
        f" p = start({SLEEP!r}, Path({str(log)!r}), die_with_parent=True); print(p.pid, flush=True); signal.pause()"
    )
    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE) as supervisor:
        assert supervisor.stdout is not None
        pid = int(supervisor.stdout.readline())
        record = identify("n1", pid)
        assert record is not None
        while "ready" not in (log.read_text() if log.exists() else ""):
            assert wait_for_end([record], 0.02) == []
        supervisor.kill()
        assert wait_for_end([record], 20.0) == [record]


def test_oversized_log_is_rotated_at_the_next_start(tmp_path: Path) -> None:
    log = tmp_path / "n1.log"
    with log.open("wb") as file:
        file.truncate(LOG_BYTES_MAX + 1)
    start([sys.executable, "-S", "-c", "print('new')"], log, die_with_parent=False).wait(20)
    assert log.read_text() == "new\n"
    assert (tmp_path / "n1.log.1").stat().st_size == LOG_BYTES_MAX + 1


@pytest.mark.parametrize(("old", "kept"), [("", ""), ("whole\n", "whole\n"), ("whole\nhal", "whole\nhal\n")])
def test_process_output_is_appended_to_an_existing_log_on_a_new_line(tmp_path: Path, old: str, kept: str) -> None:
    log = tmp_path / "n1.log"
    log.write_text(old)
    start([sys.executable, "-S", "-c", "print('new')"], log, die_with_parent=False).wait(20)
    assert log.read_text() == f"{kept}new\n"


def test_log_tail_returns_the_requested_number_of_lines(tmp_path: Path) -> None:
    path = tmp_path / "log"
    assert last_lines(path, 3) == []
    path.write_text("".join(f"line {number}\n" for number in range(10_000)))
    assert last_lines(path, 2) == ["line 9998", "line 9999"]


def test_node_process_command_keeps_the_working_directory_off_sys_path() -> None:
    command = member_command("node", Path("/d/cluster.yaml"), "n1")
    assert command == [
        sys.executable,
        "-P",
        "-m",
        "trizone_server.run",
        "node",
        "--config",
        "/d/cluster.yaml",
        "--id",
        "n1",
    ]


def test_sigterm_interrupts_a_wait_and_is_handled_once() -> None:
    before = signal.getsignal(signal.SIGTERM)
    with StopRequests() as stops:
        assert not stops.take()
        os.kill(os.getpid(), signal.SIGTERM)
        wait_for_end([], NEVER_S, stops.wake)
        assert stops.take()
        assert not stops.take()
    assert signal.getsignal(signal.SIGTERM) == before


@pytest.fixture
def ignored(request: pytest.FixtureRequest) -> Iterator[signal.Signals]:
    """A signal that the caller of the command had ignored."""
    number: signal.Signals = request.param
    before = signal.signal(number, signal.SIG_IGN)
    yield number
    signal.signal(number, before)


@pytest.mark.parametrize("ignored", [signal.SIGHUP, signal.SIGINT], indirect=True, ids=["nohup", "background job"])
def test_process_started_with_sighup_or_sigint_ignored_keeps_ignoring_it(ignored: signal.Signals) -> None:
    with StopRequests() as stops:
        os.kill(os.getpid(), ignored)
        assert not stops.take()
        os.kill(os.getpid(), signal.SIGTERM)
        assert stops.take()
    assert signal.getsignal(ignored) == signal.SIG_IGN


@pytest.mark.parametrize("ignored", [signal.SIGTERM], indirect=True)
def test_sigterm_requests_a_stop_even_if_inherited_as_ignored(ignored: signal.Signals) -> None:
    with StopRequests() as stops:
        os.kill(os.getpid(), ignored)
        assert stops.take()


def test_permission_error_from_a_signal_names_the_process(
    monkeypatch: pytest.MonkeyPatch, child: subprocess.Popen[bytes]
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(1, "Operation not permitted")

    monkeypatch.setattr(os, "kill", refuse)
    with pytest.raises(CommandError, match=f"cannot signal n1 .pid {child.pid}.") as caught:
        send(record_of(child), signal.SIGTERM)
    monkeypatch.undo()
    assert "user who started" in caught.value.hint


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("127.0.0.1", True),
        ("127.9.9.9", True),
        ("::1", True),
        ("localhost", True),
        ("0.0.0.0", False),
        ("::", False),
        ("10.0.0.1", False),
        ("n1", False),
    ],
)
def test_loopback_hosts_are_distinguished_from_other_hosts(host: str, expected: bool) -> None:
    assert is_loopback(host) is expected


def test_port_with_a_listener_is_not_free() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert not is_free("127.0.0.1", port)
    assert is_free("127.0.0.1", port)
    # The resolver refuses a name with spaces without querying a name server.
    assert is_free("no such host", port)


def test_automatically_chosen_ports_are_below_the_ephemeral_range() -> None:
    ports = spare_ports(Path("/data/0"), {})
    assert sorted(ports) == list(range(CHOSEN_PORT_MIN, ephemeral_begin()))
    assert ports == spare_ports(Path("/data/0"), {})
    assert len({spare_ports(Path(f"/data/{number}"), {})[0] for number in range(200)}) > 150


def test_environment_variable_sets_the_range_for_automatically_chosen_ports() -> None:
    assert sorted(spare_ports(Path("/data"), {RANGE_VARIABLE: "20000-20002"})) == [20000, 20001, 20002]


@pytest.mark.parametrize("text", ["20000", "20001-20000", "0-10", "65000-65536", "a-b", "20000-20100 "])
def test_an_invalid_port_range_is_refused(text: str) -> None:
    with pytest.raises(CommandError, match=f"invalid TRIZONE_PORT_RANGE '{text}': expected FIRST-LAST"):
        spare_ports(Path("/data"), {RANGE_VARIABLE: text})


@pytest.fixture
def silent_port() -> Iterator[int]:
    """A port that accepts connections but never responds, like a process that got SIGSTOP."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


@pytest.fixture
def closed_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


@pytest.mark.rotating("local", "services/reset.py", "testbed/harness")
@pytest.mark.slow
def test_probes_distinguish_a_timeout_from_a_refused_connection(silent_port: int, closed_port: int) -> None:
    def node(name: str, port: int) -> NodeSettings:
        return NodeSettings(id=name, az="a", port=port, metrics_port=1)

    with NodeProbe([node("n1", silent_port), node("n2", closed_port)], "c") as probe:
        responses = probe.query(0.4)
    assert [response.status for response in responses] == [None, None]
    assert [response.node_id for response in responses] == ["n1", "n2"]
    assert [response.reason for response in responses] == ["timed out", "no connection"]

    def router(name: str, port: int) -> RouterSettings:
        return RouterSettings(id=name, az="a", http_port=port, metrics_port=1)

    routers = query_routers([router("r1", silent_port), router("r2", closed_port)], 0.3)
    assert [(response.ready, response.reason) for response in routers] == [
        (False, "timed out"),
        (False, "no connection"),
    ]


def test_unrelated_http_server_is_not_mistaken_for_a_ready_router(tmp_path: Path) -> None:
    class Quiet(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *_: object) -> None:
            return

    with http.server.HTTPServer(("127.0.0.1", 0), lambda *a: Quiet(*a, directory=str(tmp_path))) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            router = RouterSettings(id="r1", az="a", http_port=server.server_port, metrics_port=1)
            (response,) = query_routers([router], 5.0)
        finally:
            server.shutdown()
            thread.join()
    assert not response.ready
    assert response.reason.startswith("HTTP 404: ")
    assert "\n" not in response.reason


@pytest.mark.parametrize(("host", "expected"), [("0.0.0.0", "127.0.0.1"), ("::", "::1"), ("n1", "n1")])
def test_wildcard_address_is_reached_through_loopback(host: str, expected: str) -> None:
    assert reachable_host(host) == expected


# Ends the first thread only (system call exit, not exit_group): what a killed process looks like while another thread
# of it waits for the disk.
FIRST_THREAD_ENDS = """
import ctypes, platform, sys, threading
threading.Thread(target=sys.stdin.read).start()
print("ready", flush=True)
ctypes.CDLL(None).syscall({"x86_64": 60, "aarch64": 93}[platform.machine()], 0)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="uses a Linux system call and /proc")
def test_process_with_a_zombie_main_thread_is_alive_while_another_thread_runs() -> None:
    child = subprocess.Popen(
        [sys.executable, "-c", FIRST_THREAD_ENDS], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert child.stdin is not None
    assert child.stdout is not None
    try:
        assert child.stdout.readline() == "ready\n"
        stat = Path(f"/proc/{child.pid}/stat")
        while stat.read_text().rsplit(")", 1)[1].split()[0] != "Z":
            pass  # bounded by the timeout of the test
        assert identify("n1", child.pid) is not None
    finally:
        child.kill()
        child.stdin.close()
        child.stdout.close()
        child.wait()
    assert identify("n1", child.pid) is None
