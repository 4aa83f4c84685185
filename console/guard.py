"""Protects the admin port, which can read all data and inject faults, against cross-site requests. Pure.

Invariant: a page from another site can neither read nor change anything, even if its browser can reach this port. There
are three checks. The Host header must be a name that an attacker's DNS server cannot point at this router (DNS
rebinding). The request's origin must be the console. A POST must carry the token that is embedded in the page.
"""

import hmac
import ipaddress
from collections.abc import Collection, Mapping
from urllib.parse import urlsplit

TOKEN_HEADER = "HTTP_X_TRIZONE_CONSOLE"
# The values of Sec-Fetch-Site for the console's own page, for a typed URL, and for a client that is not a browser.
_OWN_SITE = ("same-origin", "none", "")


def is_known_host(header: str, names: Collection[str]) -> bool:
    """Whether the Host header is an IP address, `localhost` or one of the configured `names`.

    An attacker's page always sends its own domain as the host, even if that domain now resolves to this router.
    """
    try:
        host = urlsplit(f"//{header}").hostname or ""
    except ValueError:
        return False
    if host == "localhost" or host.endswith(".localhost") or host in {name.lower() for name in names}:
        return True
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_own_page(environ: Mapping[str, str]) -> bool:
    """Whether the request comes from the console's page or from no page at all (curl, another router)."""
    if environ.get("HTTP_SEC_FETCH_SITE", "") not in _OWN_SITE:
        return False
    origin = environ.get("HTTP_ORIGIN")
    try:
        return origin is None or urlsplit(origin).netloc == environ.get("HTTP_HOST", "")
    except ValueError:
        return False


def has_token(environ: Mapping[str, str], token: str) -> bool:
    """Whether the request carries this process's console token. The comparison takes constant time."""
    return hmac.compare_digest(environ.get(TOKEN_HEADER, "").encode("latin-1", "replace"), token.encode())
