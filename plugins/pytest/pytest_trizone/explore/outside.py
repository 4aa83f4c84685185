"""Decides what an exploration may send off this machine, and leaves out the runs that would send anything else.

Invariant: only the first run of a test sends to a host that is not allowed.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import tempfile
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from io import FileIO
from typing import Final

from ..errors import InvalidUsage
from . import firewall
from .runs import DELIVERY, Run

# Names the gate's directory for the firewalls of other processes
VARIABLE: Final = "TRIZONE_GATE"
# Every reason that `Gate.refusal` returns has these words.
SENDS_OUTSIDE: Final = "may send messages off this machine"
# These run emulators, or only inspect or compile on this machine.
_LOCAL_PROGRAMS: Final = (
    *("trizone", "trizone_server", "moto_server", "moto.server", "localstack", "minio", "redis-server"),
    *("docker", "docker-compose", "podman", "esbuild", "getconf", "ldconfig", "ldd", "uname"),
)
_URL_VARIABLES: Final = re.compile(r"AWS_ENDPOINT_URL_DYNAMODB|TRIZONE_(CONTROL_URL|DAX_ENDPOINTS?|OTHER_SERVICES)")


def hosts_in(words: Iterable[str], option: str) -> list[str]:
    """Parse the value of the option that allows hosts. Raises InvalidUsage."""
    hosts = [host for word in words for host in word.replace(",", " ").split()]
    if not all(re.fullmatch(r"[\w.*:-]+", host) for host in hosts):
        raise InvalidUsage(f"{option} takes names such as api.example.com, *.example.com:443 or program:git, not URLs")
    return hosts


def own_hosts(environment: Mapping[str, str | None], urls: Iterable[str] = ()) -> list[str]:
    """Return the patterns for `urls`, and for the cluster and the emulator that an environment names."""
    text = " ".join([*urls, *(url for name, url in environment.items() if url and _URL_VARIABLES.fullmatch(name))])
    hosts = re.findall(r"://(?:[^/@\s]*@)?([^/,\s]+)", re.sub(r"[][]", "", text))
    # S3's clients put the bucket in front of the host.
    return [*hosts, *(f"*.{host}" for host in hosts)]


class Gate:
    """Directs the firewalls of this process and of those that it starts from now on. Must be closed.

    A firewall reads the file `rules` for each destination that is not on loopback. If that is not allowed, it adds a
    line to the file `log`, with the destination's `names`, and the test `file` if none of its tests is running.
    """

    def __init__(self, option: str, hosts: Sequence[str] = ()) -> None:
        """`option` is the text that allows the hosts that follow it."""
        self.directory = os.environ[VARIABLE] = tempfile.mkdtemp(prefix="trizone-gate-")
        # What the user has allowed, here or in the configuration of a JavaScript suite
        self.configured = list(hosts)
        self._allowed = [f"program:{name}" for name in _LOCAL_PROGRAMS]
        self._option, self._blocks, self._owner = option, False, os.getpid()
        shutil.copy(firewall.__file__, self.directory)
        self._rules, self._log = (FileIO(f"{self.directory}/{name}", "w+") for name in ("rules", "log"))
        self._unread = b""
        self._sent: set[tuple[str, tuple[str, ...]]] = set()
        self.allow(hosts)

    def allow(self, hosts: Iterable[str]) -> None:
        self._allowed += hosts
        rules = {"allowed": self._allowed, "blocks": int(self._blocks), "option": self._option}
        # The text never shrinks, so the file is never empty for a process that is starting.
        self._rules.seek(0)
        self._rules.write(json.dumps(rules).encode())

    def block(self, *, blocks: bool = True) -> None:
        self._blocks = blocks
        self.allow(())

    def take(self, file: str | None = "") -> set[str]:
        """Return the destinations since the last call, and all those of a test `file`. None stands for all files."""
        *lines, self._unread = (self._unread + self._log.read()).split(b"\n")
        for entry in map(json.loads, set(lines)):
            if "names" in entry:
                self._sent.add((entry.get("file", ""), tuple(entry["names"])))
            elif hosts := [host for host in entry["allow"] if host not in self._allowed]:
                self.configured += hosts
                self.allow(hosts)
        taken = [names for place, names in self._sent if file is None or place in ("", file)]
        self._sent = {entry for entry in self._sent if entry[0] and file is not None}
        return {names[0] for names in taken if not firewall.is_allowed(names, self._allowed)}

    def marked(self, run: Run, sent: Collection[str]) -> Run:
        """Give a run an obstacle if it has `sent` anything, or if a process without a firewall has taken part in it."""
        others = (one for one in run.requests if not one.caller and one.invocation_id not in run.origins)
        # Not all requests of a repeated call have an origin.
        if not self._blocks and any(one.keys and one.operation != DELIVERY for one in others):
            sent = {*sent, *["program:unknown"] * (not firewall.is_allowed(["program:unknown"], self._allowed))}
        if not sent or not (self._blocks or run.requests):
            return run
        return replace(run, obstacle=self.refusal("reruns" if self._blocks else "tests", sent))

    def refusal(self, what: str, sent: Collection[str]) -> str:
        places = ", ".join(f"to {name}".replace("to program:", "through the program ") for name in sorted(sent))
        return f"{what} that {SENDS_OUTSIDE}, {places}; to allow that, add {self._option}{','.join(sorted(sent))}"

    def close(self) -> None:
        # A process that a test has forked runs its parent's exit handlers.
        if os.getpid() == self._owner:
            self._rules.close()
            self._log.close()
            os.environ.pop(VARIABLE, None)
            shutil.rmtree(self.directory, ignore_errors=True)
