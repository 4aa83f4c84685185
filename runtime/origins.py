"""Decides which web pages may call a cluster, by the Origin header that a browser adds to their requests. Pure."""

import ipaddress
import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import Final
from urllib.parse import urlsplit

ANY: Final = "*"
# A browser loads pages with these schemes from a server. Others, such as `app` or `file`, belong to installed programs.
_REMOTE_SCHEMES: Final = ("http", "https", "ftp", "ipfs", "ipns")
_PATTERN: Final = re.compile(r"([a-z][a-z0-9+.-]*://)?([a-z0-9*._-]+|\[[0-9a-f:]+\])(:([0-9]+|\*))?/?", re.IGNORECASE)
_DEFAULT_PORT: Final = re.compile(r"^(http://.*):80$|^(https://.*):443$")
_SHOWN_CHARACTERS_MAX: Final = 300


def is_pattern(text: str) -> bool:
    """Whether `text` is an origin or a host, in which `*` may stand for any text."""
    return _PATTERN.fullmatch(text) is not None


def refusal(origin: str | None, allowed: Sequence[str]) -> str | None:
    """Return why a request is refused, or None if it has no origin, a local one, or one that matches `allowed`."""
    if origin is None or _is_allowed(origin.lower(), allowed):
        return None
    return (
        f"web pages from {origin[:_SHOWN_CHARACTERS_MAX]!r} may not use this cluster;"
        " to allow them, add that origin to the setting security.allowed_origins (-cors in the single container)"
    )


def _is_allowed(origin: str, allowed: Sequence[str]) -> bool:
    try:
        parts = urlsplit(origin)
    except ValueError:
        return False
    host = parts.hostname or ""
    # `null` has no scheme. Any site can send it, from a sandboxed frame.
    if parts.scheme and (parts.scheme not in _REMOTE_SCHEMES or _is_local(host)):
        return True
    patterns = (_DEFAULT_PORT.sub(r"\1\2", pattern.lower().rstrip("/")).replace("[", "[[]") for pattern in allowed)
    return any(fnmatchcase(name, pattern) for pattern in patterns for name in (origin, parts.netloc, host))


def _is_local(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost" or host.endswith(".localhost")
    return address.is_loopback or address.is_unspecified
