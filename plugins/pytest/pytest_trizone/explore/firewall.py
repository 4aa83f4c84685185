"""Notes and blocks what a Python process sends off this machine, as the Gate of outside.py directs.

The process of a stream function runs this file too, so it imports nothing of Trizone and must run on Python 3.9.
local/explore/node/firewall.js does the same for Node.
"""

from __future__ import annotations

import json
import os
import re
import socket
import ssl
import sys
import threading
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from fnmatch import fnmatchcase
from functools import partial, wraps
from importlib import import_module
from inspect import iscoroutinefunction
from io import FileIO
from ipaddress import ip_address
from multiprocessing import active_children
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

# Tests may replace these, as pyfakefs and pytest-socket do.
_open, _Socket = partial(FileIO), socket.SocketType
_TO_HTTP_PROXY: Final = re.compile(rb"(?:CONNECT |[A-Z]+ \w+://)([!-~]+) HTTP/1")
_TO_SOCKS_PROXY: Final = re.compile(rb"\x05\x01\x00(?:\x01(.{4})|\x04(.{16})|\x03.([\w.-]+))(..)\Z", re.DOTALL)
# The audit events that start a program, each with the position of its command line
_STARTS: Final = {"subprocess.Popen": 1, "os.exec": 1, "os.posix_spawn": 1, "os.spawn": 2, "os.system": 0}
_WORKER: Final = ["program:multiprocessing"]
# When these return, native code has opened a connection, which it may close before the test ends.
_NATIVE: Final = (
    *("psycopg2:_connect", "psycopg:Connection.cursor", "psycopg:AsyncConnection.cursor"),
    *("MySQLdb.connections:Connection.__init__", "uvloop:Loop.create_connection"),
)


class Blocked(RuntimeError):
    """This is no OSError, because clients would retry after one."""


class Firewall:
    """Watches from its creation to the end of the process, because an audit hook cannot be removed."""

    def __init__(self, directory: str) -> None:
        # Returns the patterns that this process allows in addition to the gate's
        self.also_allowed: Callable[[], Iterable[str]] = tuple
        # These stay blocked while the gate is open.
        self.blocked_threads: set[threading.Thread] = set()
        self._directory = directory
        self._rules: dict[str, Any] = json.loads(Path(directory, "rules").read_bytes())
        self._names: dict[str, str] = {}
        self._cluster: set[tuple[str, int]] = set()
        # By descriptor, for each connection on which Python has sent: its own address, and where a proxy leads it
        self._used: dict[int, tuple[object, tuple[str, int] | None]] = {}
        sys.addaudithook(self._on_event)
        _after(socket, "getaddrinfo", self._on_resolved)
        for owner, name in (
            *((socket.socket, name) for name in ("send", "sendall", "sendmsg")),
            *((ssl.SSLSocket, name) for name in ("send", "write")),
        ):
            self._watch_sends(owner, name)
        start = BaseProcess.start

        def start_worker(process: BaseProcess) -> None:
            self._check(_WORKER)
            start(process)

        BaseProcess.start = start_worker  # type: ignore[method-assign,assignment]
        for module, _, path in (connector.partition(":") for connector in _NATIVE):
            with suppress(ImportError, AttributeError):
                outer, _, name = path.rpartition(".")
                holder = getattr(import_module(module), outer) if outer else import_module(module)
                _after(holder, name, lambda *_, **__: self._check_native())

    def note_unwatched(self) -> None:
        """Note the open connections and the workers whose use cannot be seen, and which any test may therefore use."""
        with suppress(Blocked):
            self._check_native()
            if active_children():
                self._check(_WORKER)

    def _check_native(self) -> None:
        # Windows has neither /dev/fd nor these functions.
        modes: Any = os
        proxies = " ".join(url for name, url in os.environ.items() if name.lower().endswith("_proxy"))
        with suppress(OSError):
            for descriptor in (number for number in map(int, os.listdir("/dev/fd")) if number > 2):
                with suppress(OSError, ValueError):
                    is_blocking, connection = modes.get_blocking(descriptor), _Socket(fileno=descriptor)
                    try:
                        # With a default timeout, creating that object has changed the mode.
                        if connection.gettimeout() is not None:
                            modes.set_blocking(descriptor, is_blocking)
                        if self._used.get(descriptor, [None])[0] != connection.getsockname():
                            self._check_address(peer := connection.getpeername())
                            # The target of a proxy is not visible here.
                            if isinstance(peer, tuple) and re.search(rf"//\S+:{peer[1]}\b", proxies):
                                self._check([f"{peer[0]}:{peer[1]}"])
                    finally:
                        connection.detach()

    def _on_resolved(self, addresses: list[Any], host: object, *_: object, **__: object) -> None:
        name = host.decode() if isinstance(host, bytes) else str(host)
        self._names.update({one[4][0]: name for one in addresses if one[4][0] != name})

    def _on_event(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event in _STARTS:
            for program in programs_in(arguments[_STARTS[event]]):
                self._check([f"program:{program}"])
        elif event in ("socket.sendto", "socket.sendmsg"):
            self._check_address(arguments[1])
        # Connecting a datagram socket sends nothing.
        elif event == "socket.connect" and arguments[0].type == socket.SOCK_STREAM:
            if sys._getframe(1).f_globals.get("__name__") == "pytest_trizone.sockets":
                self._cluster.add(arguments[1][:2])
            try:
                self._check_address(arguments[1])
            except Blocked:
                # Callers close it only after an OSError.
                arguments[0].close()
                raise

    def _watch_sends(self, owner: type, name: str) -> None:
        send = getattr(owner, name)

        @wraps(send)
        def checked(connection: socket.socket, data: Any, *more: Any, **named: Any) -> Any:
            data = list(data) if name == "sendmsg" else data
            with suppress(OSError, TypeError, ValueError):
                peer, own = connection.getpeername(), connection.getsockname()
                earlier, target = self._used.get(connection.fileno(), (None, None))
                target = proxied_to(b"".join(data[:1]) if name == "sendmsg" else data) or (earlier == own and target)
                self._used[connection.fileno()] = own, target or None
                self._check_address(target, is_proxied=True)
                self._check_address(peer)
            return send(connection, data, *more, **named)

        setattr(owner, name, checked)

    def _check_address(self, address: Any, *, is_proxied: bool = False) -> None:
        if not (isinstance(address, tuple) and isinstance(address[0], str)) or address[:2] in self._cluster:
            return
        host, port = str(address[0]), address[1]
        if not _is_loopback(host, resolves=not is_proxied):
            names = self._names.get(host, host), host
            self._check([*names, *(f"{name}:{port}" for name in names)])

    def _check(self, names: list[str]) -> None:
        """`names` stand for one destination. Raises Blocked."""
        with suppress(OSError, ValueError), closing(_open(f"{self._directory}/rules")) as file:
            self._rules = json.loads(file.read())
        if is_allowed(names, [*self._rules["allowed"], *self.also_allowed()]):
            return
        with suppress(OSError), closing(_open(f"{self._directory}/log", "a")) as file:
            file.write(json.dumps({"names": names}).encode() + b"\n")
        if self._rules["blocks"] or threading.current_thread() in self.blocked_threads:
            raise Blocked(
                f"Trizone's exploration has blocked {names[0]}; to allow it, add {self._rules['option']}{names[0]}"
            )


def is_allowed(names: Iterable[str], patterns: list[str]) -> bool:
    return any(fnmatchcase(name.lower(), pattern.lower()) for name in names for pattern in patterns)


def proxied_to(data: bytes) -> tuple[str, int] | None:
    """Return the host and the port if `data` asks a proxy to contact them. Raises ValueError for an invalid port."""
    if match := _TO_HTTP_PROXY.match(data):
        url = urlsplit(f"//{match[1].decode()}")
        return url.hostname or "", url.port or 80
    if match := _TO_SOCKS_PROXY.match(data):
        host = match[3].decode() if match[3] else str(ip_address(match[1] or match[2]))
        return host, int.from_bytes(match[4], "big")
    return None


def programs_in(command: Any) -> list[str]:
    """Return the names of the programs that a list of arguments or a shell's command line starts."""
    words = ["sh", "-c", command] if isinstance(command, (str, bytes)) else command
    program, *others = map(os.fsdecode, words)
    program = os.path.basename(program)
    if program.endswith("sh") and others[1:] and others[0] == "-c":
        parts = (part.split() for part in re.split(r"[;|\n`(]|(?<!>)&", others[1]))
        return [name for part in parts if part for name in programs_in(part)]
    if program.startswith("python") and "-m" in others[:-1]:
        program = others[others.index("-m") + 1]
    return [re.sub(r"[^\w.-]", "", program)]


def _is_loopback(host: str, *, resolves: bool) -> bool:
    try:
        address = ip_address(host.removeprefix("::ffff:") or "::")
    except ValueError:
        with suppress(OSError):
            is_local = f".{host.lower()}".endswith(".localhost")
            return is_local or (resolves and socket.gethostbyname(host).startswith("127."))
        return False
    return address.is_loopback or address.is_unspecified


def _after(owner: Any, name: str, listener: Callable[..., None]) -> None:
    """Call `listener` with the result and the arguments after each call of a function."""
    original = getattr(owner, name)

    def call(*more: Any, **named: Any) -> Any:
        listener(result := original(*more, **named), *more, **named)
        return result

    async def wait(*more: Any, **named: Any) -> Any:
        listener(result := await original(*more, **named))
        return result

    setattr(owner, name, wraps(original)(wait if iscoroutinefunction(original) else call))
