"""Starts and stops a private Docker engine on a machine where none is running.

The engine has its own socket and directories. Stopping it deletes its bridges, and restores the machine's firewall
rules and IP forwarding. Its images stay in the cache directory for the next run.
"""

import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path

from deploy.docker import PROBE_TIMEOUT_S, EngineError, Which, docker, reason_without_engine, run
from local.base.processes import identify, last_lines, send, start, wait_for_end

START_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 40.0
POLL_INTERVAL_S = 0.2
LOG_LINES_SHOWN = 8
# vfs is the fallback. It copies whole layers, but needs no kernel support.
STORAGE_DRIVERS = ("overlay2", "vfs")
PROGRAMS = ("docker", "dockerd", "ip", "iptables-save", "iptables-restore")
FORWARDING = Path("/proc/sys/net/ipv4/ip_forward")
FIREWALL_TABLES = ("filter", "nat")
# The bridges of the default network and of all other networks. dockerd leaves them behind when it exits.
BRIDGE = re.compile(r"docker0|br-[0-9a-f]+")


def reason_not_to_start(which: Which = shutil.which, user: int | None = None) -> str:
    """Return the reason why no engine can be started on this machine, or "" if it is worth trying."""
    missing = [program for program in PROGRAMS if which(program) is None]
    if missing:
        packages = "apt-get install docker.io docker-compose iproute2 iptables"
        return f"no Docker engine is running, and starting one requires {', '.join(missing)} (Debian: {packages})"
    if (os.geteuid() if user is None else user) != 0:
        return "no Docker engine is running, and only root can start one (dockerd)"
    return ""


def without_docker(rules: str, before: str) -> str:
    """Remove dockerd's additions from the iptables-save output `rules`, and restore the policies in `before`.

    Rules that appear in `before` are kept, even if another engine created them.
    """
    known = set(before.splitlines())
    policies = {
        line.split()[0]: line.split()[1]
        for line in before.splitlines()
        if line.startswith(":") and line.split()[1] != "-"
    }
    kept = []
    for line in rules.splitlines():
        words = line.split()
        if line not in known and any(word.lstrip(":").startswith("DOCKER") or BRIDGE.fullmatch(word) for word in words):
            continue
        # The engine's masquerading rules name its networks only by address, so remove every new one.
        if words[:2] == ["-A", "POSTROUTING"] and "MASQUERADE" in words and line not in known:
            continue
        if line.startswith(":") and words[1] != "-":
            line = f"{words[0]} {policies.get(words[0], 'ACCEPT')} {' '.join(words[2:])}"
        kept.append(line)
    return "\n".join(kept) + "\n"


def _docker_bridges() -> set[str]:
    return set(filter(BRIDGE.fullmatch, run(["ip", "-brief", "link", "show", "type", "bridge"]).split()))


class PrivateEngine:
    """A dockerd and its containerd that run for the duration of one command."""

    def __init__(self, cache: Path, runtime: Path, forwarding: Path = FORWARDING) -> None:
        """`cache` keeps images between runs. `runtime` holds this run's socket, pid file and log."""
        self._data = cache / "docker"
        self._runtime = runtime
        self._log = runtime / "dockerd.log"
        self.host = f"unix://{runtime / 'docker.sock'}"
        self._process: subprocess.Popen[bytes] | None = None
        self._firewall: dict[str, str] = {}
        self._forwarding_file = forwarding
        self._forwarding = ""
        self._bridges: set[str] = set()

    def start(self) -> None:
        """Start the engine, wait until it responds, and point this process's DOCKER_HOST at it.

        Raises EngineError with the last lines of the engine's log.
        """
        self._firewall = {table: run(["iptables-save", "--table", table]) for table in FIREWALL_TABLES}
        self._forwarding = self._forwarding_file.read_text()
        self._bridges = _docker_bridges()
        self._data.mkdir(parents=True, exist_ok=True, mode=0o700)
        os.environ["DOCKER_HOST"] = self.host
        failures = []
        for driver in STORAGE_DRIVERS:
            try:
                self._start(driver)
                return
            except EngineError as error:
                failures.append(f"{driver}: {error}")
                self.stop()
        raise EngineError("dockerd failed to start: " + "\n".join(failures))

    def _start(self, driver: str) -> None:
        program = shutil.which("dockerd")
        if program is None:
            raise EngineError("dockerd is not installed")
        command = [
            program,
            *("--data-root", str(self._data)),
            *("--exec-root", str(self._runtime / "exec")),
            *("--pidfile", str(self._runtime / "dockerd.pid")),
            *("--host", self.host),
            *("--storage-driver", driver),
        ]
        self._process = start(command, self._log, die_with_parent=False)
        deadline = time.monotonic() + START_TIMEOUT_S
        while reason := reason_without_engine():
            if self._process.poll() is not None or time.monotonic() > deadline:
                lines = "\n".join(last_lines(self._log, LOG_LINES_SHOWN))
                raise EngineError(f"{reason}; last lines of its log:\n{lines}")
            # dockerd does not signal that it is ready, so poll.
            time.sleep(POLL_INTERVAL_S)

    def stop(self) -> None:
        """Stop the engine and undo its changes to the machine. Raises EngineError if it has to be killed."""
        process, self._process = self._process, None
        if process is None:
            return
        try:
            process.terminate()
            process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            raise EngineError(f"dockerd did not stop within {STOP_TIMEOUT_S:g} s and was killed") from None
        finally:
            self._end_containerd()
            self._restore_machine()

    def _end_containerd(self) -> None:
        """Stop containerd, which is left running if dockerd was killed."""
        try:
            pid = int((self._runtime / "exec" / "containerd" / "containerd.pid").read_text())
        except OSError, ValueError:
            return
        record = identify("containerd", pid)
        if record is not None and send(record, signal.SIGTERM):
            wait_for_end([record], PROBE_TIMEOUT_S)

    def _restore_machine(self) -> None:
        for table, before in self._firewall.items():
            rules = without_docker(run(["iptables-save", "--table", table]), before)
            subprocess.run(
                ["iptables-restore", "--table", table], input=rules, text=True, check=True, timeout=PROBE_TIMEOUT_S
            )
        if self._forwarding_file.read_text() != self._forwarding:
            self._forwarding_file.write_text(self._forwarding)
        for bridge in sorted(_docker_bridges() - self._bridges):
            run(["ip", "link", "delete", bridge])

    def remove_leftovers(self) -> list[str]:
        """Remove the containers, networks and volumes that a killed earlier run left in this engine, and list them."""
        listed: Mapping[str, list[str]] = {
            "container": docker("container", "ls", "--all", "--quiet").split(),
            "network": docker("network", "ls", "--quiet", "--filter", "type=custom").split(),
            "volume": docker("volume", "ls", "--quiet").split(),
        }
        for kind, names in listed.items():
            if names:
                # Old clients do not support `docker network rm --force`.
                docker(kind, "rm", *(["--force"] if kind != "network" else []), *names)
        return [f"{kind} {name}" for kind, names in listed.items() for name in names]
