"""The portable branches for processes, signals and ports, each in a small process of its own."""

import os
import signal
import socket
import subprocess
import sys

import psutil
import pytest
from portable_mode import TIMEOUT_S

from local.base.processes import identify, wait_for_all

pytestmark = [pytest.mark.integration, pytest.mark.slow]

# Starts a child and a grandchild, and prints their pids.
OWNER = """
import signal, sys
from pathlib import Path
from local.base.processes import start
from services.jobs.children import Child
command = ["sh", "-c", "sleep 600 & echo $$ $! >&0; wait"]
function = Child(command)
function.channel.setblocking(True)
server = start(["sleep", "600"], Path(sys.argv[1]), die_with_parent=True)
print(server.pid, function.channel.recv(100).decode().strip())
signal.pause()
"""


def test_simulated_macos_rejects_and_records_linux_only_calls(mac):
    script = """
import os, psutil, pytest, resource, socket
assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] == 256 and not hasattr(os, "pipe2")
psutil.Process().status()
pytest.raises(RuntimeError, os.fork)
pytest.raises(OSError, open, "/proc/meminfo")
pytest.raises(OSError, socket.socketpair, socket.AF_UNIX, socket.SOCK_SEQPACKET)
pytest.raises(OSError, socket.socket(socket.AF_UNIX).bind, b"\\0name")
"""
    mac.output_of("-c", script)
    attempts = [line.partition(" in ")[0] for line in mac.take_violations()]
    assert attempts == ["os.fork", "/proc/meminfo", "SOCK_SEQPACKET", "an abstract socket"]


def test_suspended_child_processes_die_when_their_parent_is_killed(mac, tmp_path):
    with mac.python("-c", OWNER, str(tmp_path / "log")) as owner:
        tied = [identify("tied", int(pid)) for pid in owner.stdout.readline().split()]
        watchers = [identify("watcher", child.pid) for child in psutil.Process(owner.pid).children()]
        for record in tied:
            os.kill(record.pid, signal.SIGSTOP)
        os.killpg(owner.pid, signal.SIGKILL)
    wait_for_all([*tied, *watchers], TIMEOUT_S)
    assert (len(tied), [record for record in (*tied, *watchers) if record.is_alive]) == (3, [])


def test_exited_child_process_leaves_no_helper_process_or_open_file_descriptor(mac):
    script = """
import contextlib, psutil
from runtime.system.lifeline import TiedProcess
own = psutil.Process()
before = own.num_fds()
waited, polled = TiedProcess(["true"]), TiedProcess(["false"])
while polled.poll() is None:
    pass
with contextlib.suppress(FileNotFoundError):
    TiedProcess(["no-such-program"])
print(waited.wait(), polled.returncode, own.children(), own.num_fds() - before)
"""
    assert mac.output_of("-c", script) == "0 1 [] 0\n"


def test_process_liveness_check_is_correct_after_a_clock_change_and_for_zombies(mac):
    script = """
import os, psutil, subprocess
from local.base.processes import identify
child = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
record = identify("child", child.pid)
create_time = psutil.Process.create_time
psutil.Process.create_time = lambda process: create_time(process) + 30
print(record.is_alive)
def deny_access(process):
    raise psutil.AccessDenied(process.pid)
psutil.Process.num_threads = deny_access
child.stdin.close()
os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
print(record.is_alive)
"""
    assert mac.output_of("-c", script).split() == ["True", "False"]


def test_signal_ignored_by_the_parent_stays_ignored_in_the_child_command(mac, tmp_path):
    script = """
import os, signal, sys
from pathlib import Path
from local.base.signals import StopRequests
from local.temporary.command import run_command
signal.signal(signal.SIGHUP, signal.SIG_IGN)
with StopRequests() as stops:
    print(run_command(["sh", "-c", "kill -HUP $$; exit 5"], os.environ, Path(sys.argv[1]), stops))
"""
    assert mac.output_of("-c", script, str(tmp_path)) == "5\n"


@pytest.mark.skipif(sys.platform != "linux", reason="init runs only in a Linux container")
def test_container_init_forwards_signals_and_returns_the_child_exit_status():
    script = """
import signal
from deploy.single.init import fork_init
fork_init()
print(signal.pthread_sigmask(signal.SIG_BLOCK, ()), flush=True)
signal.pause()
"""
    with subprocess.Popen([sys.executable, "-c", script], stdout=subprocess.PIPE, text=True) as init:
        blocked = init.stdout.readline()
        init.terminate()
    assert (blocked, init.returncode) == ("set()\n", 128 + signal.SIGTERM)


def test_port_with_a_listener_is_reported_busy_even_if_bind_succeeds(mac):
    script = """
import socket, sys
from local.settings.ports import is_free
socket.socket.bind = socket.socket.listen = lambda *_: None
print(*(is_free(host, int(port)) for port in sys.argv[1:] for host in ("127.0.0.1", "0.0.0.0")))
"""
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket() as idle:
        idle.bind(("127.0.0.1", 0))
        ports = [str(sock.getsockname()[1]) for sock in (listening, idle)]
        assert mac.output_of("-c", script, *ports) == "False False True True\n"


def test_port_lock_is_released_when_its_process_exits(mac):
    script = """
import sys
from local.settings.ports import PortClaims
with PortClaims() as claims:
    print(claims.claim(int(sys.argv[1])))
    sys.stdin.read()
"""
    with socket.create_server(("127.0.0.1", 0)) as reserved:
        port = str(reserved.getsockname()[1])
        with mac.python("-c", script, port, stdin=subprocess.PIPE) as holder:
            assert holder.stdout.readline() == "True\n"
            assert mac.output_of("-c", script, port) == "False\n"
        assert mac.output_of("-c", script, port) == "True\n"
        assert not os.path.exists(f"/tmp/trizone-port-{port}")


@pytest.mark.parametrize(("hard", "soft"), [(2000, 1024), (300, 300)])
def test_supervisor_raises_the_soft_open_file_limit_without_output(mac, tmp_path, hard, soft):
    script = """
import resource, sys
from pathlib import Path
from local.data_dir.folder import ClusterFolder
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from local.base.signals import StopRequests
from local.supervision.supervisor import Supervisor
resource.setrlimit(resource.RLIMIT_NOFILE, (256, int(sys.argv[2])))
Supervisor(ClusterFolder(Path(sys.argv[1])), read_settings(SHIPPED_CONFIG), StopRequests(), print, die_with_parent=True)
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
"""
    assert mac.output_of("-c", script, str(tmp_path), str(hard)) == f"{soft}\n"
