"""Whose process is at the other end of a connection within this machine: the kernel's table of sockets says it.

Called by server.admin.console, which lends the fault token to nobody but the router's own user. Invariant: where it
cannot be known (another machine, another system than Linux, a connection that its peer has closed) the answer is no.
"""

from __future__ import annotations

import ipaddress
import os
import sys
from collections.abc import Iterable

from runtime.system.machine import SOCKET_TABLES

# Address and port of one end of a connection, as `getsockname` and `getpeername` begin.
SocketAddress = tuple[str, int]
_WORD_BYTES = 4
# A socket that its process has closed has another state, and seems to be root's.
_ESTABLISHED = "01"


def is_own_user(peer: SocketAddress, own: SocketAddress) -> bool:
    """Does the process at `peer`, connected to our `own` end, run as the same user as this one?"""
    for table in SOCKET_TABLES:
        try:
            lines = table.read_text(encoding="ascii").splitlines()[1:]
        except OSError:
            continue
        if (user := user_of(lines, peer, own)) is not None:
            return user == os.geteuid()
    return False


def user_of(lines: Iterable[str], local: SocketAddress, remote: SocketAddress) -> int | None:
    """Whose the open socket with these ends is, by the lines of a socket table; None: there is none. Pure."""
    wanted = [(_unmapped(ipaddress.ip_address(host)), port) for host, port in (local, remote)]
    ports = tuple(f":{port:04X}" for _, port in wanted)
    for line in lines:
        _, one, other, state, _, _, _, user, *_ = line.split()
        # Ports first: few lines are left whose addresses have to be read.
        is_candidate = state == _ESTABLISHED and one.endswith(ports[0]) and other.endswith(ports[1])
        if is_candidate and [_parse_address(one), _parse_address(other)] == wanted:
            return int(user)
    return None


def _parse_address(text: str) -> tuple[str, int]:
    """`0100007F:1F40`: the address in words of this machine's byte order, and the port."""
    address, port = text.split(":")
    words = bytes.fromhex(address)
    if sys.byteorder == "little":
        words = b"".join(words[at : at + _WORD_BYTES][::-1] for at in range(0, len(words), _WORD_BYTES))
    return _unmapped(ipaddress.ip_address(words)), int(port, 16)


def _unmapped(address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> str:
    """An IPv4 address within IPv6 is the IPv4 address."""
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return str(mapped or address)
