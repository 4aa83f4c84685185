"""The names, hosts and ports of processes, and their `host:port` form."""

import ipaddress
import re
from typing import Annotated

from pydantic import Field, StringConstraints

# The name of a node, router or AZ. It appears in file names, log fields, metric labels and on the wire.
Identifier = Annotated[str, StringConstraints(pattern=r"^[a-z0-9-]{1,32}$")]
Host = Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9.:_-]{1,253}$")]
# Empty means the host that other processes connect to.
ListenHost = Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9.:_-]{0,253}$")]
Port = Annotated[int, Field(ge=1, le=65535)]


def join_address(host: str, port: int) -> str:
    """Return `host:port`, with an IPv6 host in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split_address(address: str) -> tuple[str, int]:
    """The host and port of `host:port`. Raises ValueError if it is malformed."""
    found = re.fullmatch(r"(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9._-]{1,253})):([0-9]{1,5})", address)
    if found is None or not 0 < int(found[3]) < 1 << 16:
        raise ValueError(f"invalid address {address!r}; expected HOST:PORT")
    return found[1] or found[2], int(found[3])


def is_loopback(host: str) -> bool:
    """Whether `host` is a loopback address. Host names are not resolved, so only `localhost` counts as one."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
