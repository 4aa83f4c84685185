"""Finds the user who owns the other end of a local connection, using the kernel's socket tables.

The console supplies the fault token only for the router's own user. Invariant: if the owner cannot be determined (a
remote peer, a system other than Linux, a closed connection), the peer is treated as a different user.
"""

import ipaddress
import os
import sys
from collections.abc import Iterable

from runtime.system.machine import SOCKET_TABLES

# A host and port: the first two fields that `getsockname` and `getpeername` return.
SocketAddress = tuple[str, int]
_WORD_BYTES = 4
# Only established sockets count, because a socket that its process has closed appears to belong to root.
_ESTABLISHED = "01"


def is_own_user(peer: SocketAddress, own: SocketAddress) -> bool:
    """Whether the process at `peer`, which is connected to `own`, runs as the same user as this process."""
    for table in SOCKET_TABLES:
        try:
            lines = table.read_text(encoding="ascii").splitlines()[1:]
        except OSError:
            continue
        if (user := user_of(lines, peer, own)) is not None:
            return user == os.geteuid()
    return False


def user_of(lines: Iterable[str], local: SocketAddress, remote: SocketAddress) -> int | None:
    """Return the user id of the established socket with these addresses in a socket table, or None. Pure."""
    wanted = [(_unmapped(ipaddress.ip_address(host)), port) for host, port in (local, remote)]
    ports = tuple(f":{port:04X}" for _, port in wanted)
    for line in lines:
        _, one, other, state, _, _, _, user, *_ = line.split()
        # Compare the ports first, so that few addresses need to be parsed.
        is_candidate = state == _ESTABLISHED and one.endswith(ports[0]) and other.endswith(ports[1])
        if is_candidate and [_parse_address(one), _parse_address(other)] == wanted:
            return int(user)
    return None


def _parse_address(text: str) -> tuple[str, int]:
    """Parse an address such as `0100007F:1F40`: 32-bit words in host byte order, followed by the port."""
    address, port = text.split(":")
    words = bytes.fromhex(address)
    if sys.byteorder == "little":
        words = b"".join(words[at : at + _WORD_BYTES][::-1] for at in range(0, len(words), _WORD_BYTES))
    return _unmapped(ipaddress.ip_address(words)), int(port, 16)


def _unmapped(address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> str:
    """Format an address, converting an IPv4-mapped IPv6 address to IPv4."""
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return str(mapped or address)
