"""Which addresses a server binds for the host it is told: both families where a client may take either.

Called by node, router and their admin ports. Invariants: `localhost` reaches a server of this machine, whether a client
takes it for 127.0.0.1 or for ::1; a machine without IPv6 is no error.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from functools import cache

from runtime.logs import get_logger

log = get_logger()

_ANY_V4, _ANY_V6 = "0.0.0.0", "::"
_LOCAL_V4, _LOCAL_V6 = "127.0.0.1", "::1"


@cache
def has_ipv6() -> bool:
    """Whether this machine, or container, has IPv6 for its own processes."""
    try:
        with socket.socket(socket.AF_INET6, socket.SOCK_STREAM) as probe:
            probe.bind((_LOCAL_V6, 0))
    except OSError:
        return False
    return True


def bind_hosts(host: str, *, ipv6: bool) -> tuple[str, ...]:
    """What to bind for `host`: the first must succeed, the others are for clients that take the other family.

    `ipv6`: whether the machine has it. A socket on `::` serves both families by itself, unless its maker says otherwise
    (asyncio does).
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
    """`bind` for each of `bind_hosts`. Raises OSError when the first fails; the server serves without the others."""
    first, *others = bind_hosts(host, ipv6=has_ipv6())
    bind(first)
    for other in others:
        try:
            bind(other)
        except OSError as error:
            log.warning("not_listening", host=other, port=port, reason=str(error))
