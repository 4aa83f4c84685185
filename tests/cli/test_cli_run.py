"""`trizone run` and `trizone up --temporary` as real processes: signals, exit status and cleanup."""

import json
import os
import pty
import re
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager

import psutil
import pytest
from in_process_cli import run_trizone
from table_builder import create_table

from local.base.processes import identify
from local.forking.server import TITLE
from runtime.system.processes import FORK_IS_SAFE
from testbed.harness.clients import client_of
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("cli", "local")]

TRIZONE = [sys.executable, "-P", "-m", "trizone_server"]
WAIT_S = 60
# Prints its environment and then each signal that it gets. SIGTERM ends it with status 7.
LISTENER = """
import json, os, signal, subprocess, sys
command = ["sh", "-c", "trap '' TERM; sleep 600 >/dev/null 2>&1 & echo $!"]
daemon = subprocess.run(command, capture_output=True, start_new_session=True)
watched = {signal.SIGINT, signal.SIGTERM, signal.SIGUSR1}
signal.pthread_sigmask(signal.SIG_BLOCK, watched)
print(json.dumps({**os.environ, "daemon": int(daemon.stdout)}), flush=True)
while (number := signal.sigwait(watched)) != signal.SIGTERM:
    print("got", number.name, flush=True)
sys.exit(7)
"""


class Sandbox:
    """A home, a temporary directory and a working directory that must all be empty again afterwards."""

    def __init__(self, path):
        self.path = path
        self.environment = {**os.environ, "TMPDIR": str(path), "HOME": str(path), "PYTHONUNBUFFERED": "1"}
        del self.environment["TRIZONE_ROOT_KEY_FILE"]
        self.processes = []

    @contextmanager
    def start(self, *arguments, prefix=(), **options):
        options = {"stdout": subprocess.PIPE, "text": True, "start_new_session": True} | options
        with subprocess.Popen(
            [*prefix, *TRIZONE, *arguments], cwd=self.path, env=self.environment, **options
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def run(self, *arguments):
        with self.start(*arguments, stderr=subprocess.PIPE) as process:
            out, err = process.communicate(timeout=WAIT_S)
        return process.returncode, out, err

    def watch(self, process, *others):
        pids = [*others, *(child.pid for child in psutil.Process(process.pid).children(recursive=True))]
        self.processes += filter(None, (identify("watched", pid) for pid in pids))

    def leftovers(self):
        return [*(record for record in self.processes if record.is_alive), *self.path.iterdir()]


@pytest.fixture
def sandbox(tmp_path):
    return Sandbox(tmp_path)


def listen(sandbox, *options, **popen):
    return sandbox.start("run", *options, "--", sys.executable, "-S", "-c", LISTENER, **popen)


def test_run_provides_a_cluster_and_forwards_signals_and_the_exit_status(sandbox):
    with listen(sandbox) as run:
        environment = json.loads(run.stdout.readline())
        # The fork server starts before the command is imported, and so before the janitor. There is no second one.
        children = sorted(psutil.Process(run.pid).children(), key=psutil.Process.create_time)
        titles = [" ".join(child.cmdline()).strip() for child in children]
        helpers = [title for title in titles if title in (TITLE, "trizone janitor")]
        assert helpers == [TITLE, "trizone janitor"] or not FORK_IS_SAFE
        client = client_of(environment["AWS_ENDPOINT_URL"], retries=True)
        stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        table = create_table(client, "things", "k", StreamSpecification=stream, SSESpecification={"Enabled": True})
        streams = client_of(environment["AWS_ENDPOINT_URL"], service="dynamodbstreams")
        assert len(streams.describe_stream(StreamArn=table["LatestStreamArn"])["StreamDescription"]["Shards"]) == 1

        # A process that another command starts belongs to the cluster too.
        sandbox.environment["TRIZONE_DATA"] = environment["TRIZONE_DATA"]
        assert sandbox.run("kill", "n1")[0] == 0
        client.put_item(TableName="things", Item={"k": {"S": "a"}})
        restarted = re.search(r"pid (\d+)", sandbox.run("start", "n1")[1])
        sandbox.watch(run, environment["daemon"], int(restarted[1]))

        for number in (signal.SIGINT, signal.SIGUSR1):
            run.send_signal(number)
            assert run.stdout.readline() == f"got {number.name}\n"
        run.terminate()
        assert run.wait(WAIT_S) == 7
    assert sandbox.leftovers() == []


@pytest.mark.parametrize("kill", [os.kill, os.killpg])
def test_run_leaves_nothing_behind_after_sigkill(sandbox, kill):
    with listen(sandbox, *(("--dax", "--secure") if kill is os.kill else ())) as run:
        sandbox.watch(run, json.loads(run.stdout.readline())["daemon"])
        assert len(sandbox.processes) >= 8
        kill(run.pid, signal.SIGKILL)
    wait_until(lambda: not sandbox.leftovers(), timeout_s=WAIT_S, what="the janitor to clean up")


def test_ctrl_c_at_a_terminal_reaches_the_command_once(sandbox):
    keyboard, terminal = pty.openpty()
    # Opening a terminal makes it the controlling terminal of the new session.
    with listen(sandbox, prefix=("sh", "-c", f'exec "$@" < {os.ttyname(terminal)}', "sh")) as run:
        run.stdout.readline()
        os.write(keyboard, b"\x03")
        assert run.stdout.readline() == "got SIGINT\n"
        # Signals are forwarded in order, so a second SIGINT would come before this one.
        run.send_signal(signal.SIGUSR1)
        assert run.stdout.readline() == "got SIGUSR1\n"
        run.send_signal(signal.SIGINT)
        assert run.stdout.readline() == "got SIGINT\n"
        run.terminate()
        assert run.wait(WAIT_S) == 7
    os.close(keyboard)
    os.close(terminal)


def test_a_killed_command_has_the_status_that_a_shell_reports(sandbox):
    status, out, err = sandbox.run(
        "run", "--quiet", "--regions", "east", "--regions", "west", "sh", "-c", "echo $AWS_REGION; kill -9 $$"
    )
    assert (status, out, err) == (128 + signal.SIGKILL, "east\n", "")
    assert sandbox.leftovers() == []


def test_run_command_kills_an_orphaned_child_even_if_its_environment_is_empty(sandbox, tmp_path_factory):
    pid_file = tmp_path_factory.mktemp("note") / "pid"
    # The command exits only after its child has dropped the environment.
    script = 'mkfifo "$0.pipe"; env -i /bin/sh -c \'echo $$ >"$0"; exec sleep 600\' "$0.pipe" & cat "$0.pipe" >"$0"'
    closing = ("sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh")
    with sandbox.start("run", "sh", "-c", script, str(pid_file), prefix=closing) as run:
        assert run.wait(WAIT_S) == 0
    if child := identify("child", int(pid_file.read_text())):
        os.kill(child.pid, signal.SIGKILL)
    assert (child, sandbox.leftovers()) == (None, [])


def test_run_reports_a_clear_error_if_the_working_directory_was_deleted(sandbox):
    deleting = ("sh", "-c", 'mkdir gone && cd gone && rmdir ../gone && exec "$@"', "sh")
    with sandbox.start("run", "true", prefix=deleting, stderr=subprocess.PIPE) as run:
        assert "the current directory no longer exists" in run.communicate(timeout=WAIT_S)[1]
    assert (run.returncode, sandbox.leftovers()) == (1, [])


@pytest.mark.parametrize("ending", ["ctrl-c", "down", "detached"])
def test_a_temporary_cluster_is_deleted_when_it_stops(sandbox, ending):
    with sandbox.start("up", "--temporary", "--http-port", "0", *(["--detach"] if ending == "detached" else [])) as up:
        text = ""
        while not re.search("Ctrl-C|stop it with", text):
            text += up.stdout.readline() or pytest.fail(text)
        sandbox.processes += [identify("watched", int(pid)) for pid in re.findall(r"started, pid (\d+)", text)]
        if ending == "detached":
            assert up.wait(WAIT_S) == 0
        assert client_of(re.search(r"endpoint +(\S+)", text)[1]).list_tables()["TableNames"] == []
        if ending == "ctrl-c":
            up.send_signal(signal.SIGINT)
        else:
            assert sandbox.run("down", "--data", re.search(r"--data (\S+)", text)[1])[0] == 0
        assert up.wait(WAIT_S) == 0
    assert len(sandbox.processes) == 4
    assert sandbox.leftovers() == []


def test_a_temporary_cluster_restarts_its_only_router_before_it_gets_a_second_one(sandbox):
    text = sandbox.run("up", "--temporary", "--http-port", "0", "--detach")[1]
    data = re.search(r"--data (\S+)", text)[1]
    try:
        first = identify("r1", int(re.search(r"router r1 .* started, pid (\d+)", text)[1]))
        assert "--temporary" in " ".join(psutil.Process(first.pid).cmdline())
        status, added, _ = sandbox.run("router", "add", "--data", data)
        assert (status, first.is_alive) == (0, False)
        assert re.findall(r"router (r.) is serving", added) == ["r1", "r2"]
    finally:
        sandbox.run("down", "--data", data)
    assert sandbox.leftovers() == []


def test_temporary_cluster_on_a_busy_port_suggests_a_command_with_another_port(sandbox):
    with socket.create_server(("127.0.0.1", 0)) as busy:
        _, _, err = sandbox.run("up", "--temporary", "--http-port", str(busy.getsockname()[1]))
    assert "choose another port: trizone up --temporary --http-port" in err
    assert sandbox.leftovers() == []


def test_startup_failure_on_a_full_disk_suggests_checking_free_space(sandbox):
    # The limit on the size of files stands in for a full disk. It would also truncate new .pyc files.
    limited = ("sh", "-c", 'ulimit -f 16 && PYTHONDONTWRITEBYTECODE=1 exec "$@"', "sh")
    with sandbox.start("run", "true", prefix=limited, stderr=subprocess.PIPE) as run:
        err = run.communicate(timeout=WAIT_S)[1]
    assert f"next: check the free space in {sandbox.path}" in err
    assert (run.returncode, sandbox.leftovers()) == (1, [])


def test_failed_cluster_start_cleans_up_and_does_not_run_the_command(sandbox, tmp_path_factory):
    seed = tmp_path_factory.mktemp("seed") / "table.json"
    seed.write_text('{\n"TableName": }')
    status, out, err = sandbox.run("run", "--seed", str(seed), "echo", "ran")
    assert (status, out) == (2, "")
    assert re.search(r"table\.json\D+2", err)
    assert sandbox.leftovers() == []


@pytest.mark.fast
@pytest.mark.parametrize(
    ("arguments", "status", "text"),
    [
        (("run", "--", "no-such-program"), 127, "command not found: 'no-such-program'"),
        (("run", "--", __file__), 126, "Permission denied"),
        (("run",), 2, "COMMAND"),
        (("run", "--config", "missing.yaml", "true"), 2, "settings file missing.yaml not found"),
        (("run", "--regions", "one", "true"), 2, "expected 2 to 8 regions"),
        (("up", "--temporary", "--data", "kept"), 2, "--temporary cannot be used with --data"),
        (("up", "--durability", "os"), 2, "require --temporary"),
    ],
)
def test_wrong_arguments_are_refused_before_anything_starts(arguments, status, text):
    result = run_trizone(*arguments)
    assert result.code == status
    assert text in result.err
