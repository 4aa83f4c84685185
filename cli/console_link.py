"""Links to the web console.

Invariant: a link includes the fault token only if it is printed to a terminal or the user has asked for the link,
because redirected output often ends up in a log.
"""

from contextlib import suppress
from urllib.parse import quote

from local.base.errors import CommandError
from local.data_dir.folder import ClusterFolder
from local.settings.security import is_secured
from runtime.system.machine import SOCKET_TABLES
from topology.settings.cluster import ClusterSettings

# Whether a router can identify the user who owns a connection. Such a router supplies the fault token itself.
_IDENTIFIES_USERS = bool(SOCKET_TABLES)


def console_link(folder: ClusterFolder, *, is_terminal: bool, identifies_users: bool = _IDENTIFIES_USERS) -> str:
    """Return the URL of the first router's console. On a terminal, add the fault token if the page needs it."""
    settings = folder.settings()
    link = settings.console_of(settings.routers[0])
    if is_terminal and not is_secured(settings):
        link += token_part(folder, settings, "#", identifies_users=identifies_users)
    return link


def token_part(
    folder: ClusterFolder, settings: ClusterSettings, separator: str, *, identifies_users: bool = _IDENTIFIES_USERS
) -> str:
    """Return the part of a URL fragment that carries the fault token, if needed. Browsers never send fragments."""
    if settings.fault_injection.enabled and not identifies_users:
        with suppress(CommandError):
            return f"{separator}fault-token={quote(folder.fault_token())}"
    return ""
