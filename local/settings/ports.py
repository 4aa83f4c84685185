"""Checks, chooses and reserves ports on this machine.

Invariant: a local port is reported as free only after it has been bound successfully.
"""

import errno
import os
import re
import socket
from collections.abc import Callable, Collection, Mapping
from contextlib import ExitStack, suppress
from hashlib import blake2b
from pathlib import Path

import psutil

from local.base.errors import EXIT_USAGE, CommandError
from runtime.listening import reachable_host
from runtime.system.ports import BIND_FINDS_ALL_LISTENERS, claim_port, first_ephemeral_port, remove_stale_claims
from runtime.system.processes import UNREADABLE

# Automatically chosen ports range from here to just below the kernel's ephemeral ports. A router that keeps dialing a
# dead node's ephemeral port would eventually get it as its source port and connect to itself, and the node could not
# restart.
CHOSEN_PORT_MIN = 10_000
# Set to FIRST-LAST to override that range. A port is probed some time before its process binds it, so clusters that
# start at the same time need ranges that do not overlap.
RANGE_VARIABLE = "TRIZONE_PORT_RANGE"
# The fallback if the kernel does not report its range. This is Linux's default, and macOS starts at 49152.
EPHEMERAL_MIN = 32_768
_CONNECT_TIMEOUT_S = 0.25


def is_free(host: str, port: int, *, listens: bool = True) -> bool:
    """Whether a server can bind this port now. True for a non-local host, whose own process reports any conflict.

    Unless the probe `listens`, it cannot get in the way of a server that is starting, or of another probe.
    """
    try:
        addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except OSError:
        return True
    for family, kind, protocol, _, address in addresses:
        with socket.socket(family, kind, protocol) as probe:
            # Servers set this too, so a port whose last connections are in TIME_WAIT counts as free.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(address)
                # With SO_REUSEADDR two sockets can bind the same port, but only one can listen.
                if listens:
                    probe.listen(1)
            except OSError as error:
                if error.errno in _BUSY:
                    return False
                continue
        if not BIND_FINDS_ALL_LISTENERS and _accepts_connections(family, reachable_host(str(address[0])), port):
            return False
    return True


def _accepts_connections(family: socket.AddressFamily, host: str, port: int) -> bool:
    with socket.socket(family) as probe:
        probe.settimeout(_CONNECT_TIMEOUT_S)
        # A socket whose source port equals the destination port connects to itself.
        return probe.connect_ex((host, port)) == 0 and probe.getsockname()[1] != port


class PortClaims:
    """Reserves ports, so that other clusters do not choose them while no process is listening. Use it with `with`.

    A chosen port looks free before its process has bound it, and whenever that process is down. A claim ends when the
    claiming process exits.
    """

    def __init__(self) -> None:
        self._ports: set[int] = set()
        self._held = ExitStack()
        remove_stale_claims()

    def __enter__(self) -> PortClaims:
        return self

    def __exit__(self, *_: object) -> None:
        self._ports.clear()
        self._held.close()

    def claim(self, port: int) -> bool:
        """Claim a port. Returns False if another cluster has already claimed it."""
        if port not in self._ports and claim_port(port, self._held):
            self._ports.add(port)
        return port in self._ports


def free_ports(folder: Path, host: str, count: int, taken: Collection[int], claim: Callable[[int], bool]) -> int:
    """Return the first of `count` consecutive free ports for a data directory's routers. Raises CommandError."""
    # Use another starting point than the search for the directory's other ports.
    ports = spare_ports(folder / "http")
    usable = set(ports).difference(taken)
    for port in ports:
        if all(one in usable and is_free(host, one) and claim(one) for one in range(port, port + count)):
            return port
    raise CommandError(
        f"cannot find {count} consecutive free ports between {min(ports)} and {max(ports)}",
        hint=f"stop the processes that use these ports, or set {RANGE_VARIABLE}",
    )


def holder_of(port: int) -> str:
    """Describe the process that listens on `port`. Only root can see the sockets of other users."""
    for process in psutil.process_iter():
        with suppress(*UNREADABLE):
            if any(one.status == psutil.CONN_LISTEN and one.laddr[1:2] == (port,) for one in process.net_connections()):
                # Only our own command lines are shown, because others may hold secrets.
                ours = re.search(r" (node|router|dax) --config[ =](.+?) --id[ =](\S+)", " ".join(process.cmdline()))
                return f"{f'{ours[3]} of {Path(ours[2]).parent}' if ours else process.name()} (pid {process.pid})"
    return "another process"


def is_own_host(host: str) -> bool:
    """Whether a name or address belongs to this machine."""
    try:
        family, _, _, _, address = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)[0]
        socket.create_server(address, family=family).close()
    except OSError:
        return False
    return True


# The port is in use, or is a privileged port below 1024.
_BUSY = frozenset((errno.EADDRINUSE, errno.EACCES))


def spare_ports(
    folder: Path, environment: Mapping[str, str] = os.environ, *, avoided: Collection[int] = ()
) -> list[int]:
    """Return the ports that a cluster may choose, in the order to try them. Raises CommandError for an invalid range.

    The first port depends on `folder`, so each data directory has its own stable order. `avoided` ports come last.
    """
    ports = _chosen_range(environment.get(RANGE_VARIABLE, ""))
    digest = blake2b(str(folder).encode(), digest_size=8).digest()
    start = int.from_bytes(digest, "big") % len(ports)
    return sorted([*ports[start:], *ports[:start]], key=lambda port: port in avoided)


def _chosen_range(text: str) -> range:
    if not text:
        return range(CHOSEN_PORT_MIN, ephemeral_begin())
    found = re.fullmatch(r"([0-9]{1,5})-([0-9]{1,5})", text)
    if found is None or not 1 <= int(found[1]) <= int(found[2]) <= 65535:
        raise CommandError(
            f"invalid {RANGE_VARIABLE} {text!r}: expected FIRST-LAST with ports from 1 to 65535",
            hint=f"for example {RANGE_VARIABLE}=20000-20499",
            exit_code=EXIT_USAGE,
        )
    return range(int(found[1]), int(found[2]) + 1)


def ephemeral_begin() -> int:
    """Return the first port of the kernel's ephemeral range. Automatically chosen ports stay below it."""
    begin = first_ephemeral_port() or EPHEMERAL_MIN
    # A machine that is tuned for clients may leave too few ports below its ephemeral range.
    return begin if begin > CHOSEN_PORT_MIN + 1000 else EPHEMERAL_MIN
