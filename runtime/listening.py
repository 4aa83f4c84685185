"""Chooses the addresses that a server binds, using both IPv4 and IPv6 where a client might use either.

Invariants: `localhost` reaches a local server whether the client resolves it to 127.0.0.1 or to ::1, and a machine
without IPv6 is not an error.
"""

import socket
from collections.abc import Callable
from functools import cache

from runtime.logs import get_logger

log = get_logger()

_ANY_V4, _ANY_V6 = "0.0.0.0", "::"
_LOCAL_V4, _LOCAL_V6 = "127.0.0.1", "::1"


@cache
def has_ipv6() -> bool:
    """Whether this machine or container has an IPv6 loopback address."""
    try:
        with socket.socket(socket.AF_INET6, socket.SOCK_STREAM) as probe:
            probe.bind((_LOCAL_V6, 0))
    except OSError:
        return False
    return True


def bind_hosts(host: str, *, ipv6: bool) -> tuple[str, ...]:
    """Return the addresses to bind for `host`. The first is required, and the rest serve the other address family.

    `ipv6` is whether the machine supports IPv6. A socket on `::` serves both families unless it is created as
    IPv6-only, as asyncio's sockets are.
    """
    if host == _ANY_V6 and not ipv6:
        return (_ANY_V4,)
    if host in (_LOCAL_V4, "localhost") and ipv6:
        return _LOCAL_V4, _LOCAL_V6
    return (host,)


def reachable_host(host: str) -> str:
    """Return the address at which to reach a server that listens on `host`, which may be a wildcard."""
    return {_ANY_V4: _LOCAL_V4, _ANY_V6: _LOCAL_V6}.get(host, host)


def bind_each(host: str, port: int, bind: Callable[[str], object]) -> None:
    """Call `bind` for each address of `host`. Raises OSError if the first fails; later failures are only logged."""
    first, *others = bind_hosts(host, ipv6=has_ipv6())
    bind(first)
    for other in others:
        try:
            bind(other)
        except OSError as error:
            log.warning("not_listening", host=other, port=port, reason=str(error))
