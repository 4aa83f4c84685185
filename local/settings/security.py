"""Decides the `security` section that a cluster runs with. Pure.

Invariant: a data directory that had access control or TLS keeps them until the user turns them off explicitly.
"""

import os
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

from local.base.errors import EXIT_USAGE, CommandError
from topology.base.addresses import join_address
from topology.settings.cluster import ClusterSettings
from topology.settings.security import SecuritySettings
from topology.settings.values import Section

# The default paths inside the data directory. local.security.secrets_directory maps them to paths outside it.
SECURITY_DIRECTORY: Final = "security"
DEFAULT_PATHS: Final = {
    "access_file": f"{SECURITY_DIRECTORY}/access.yaml",
    "certificates": f"{SECURITY_DIRECTORY}/certificates",
}
LINK_PATHS: Final = ("client_ca_file", "cert_file", "key_file", "policy_file")


def with_absolute_paths(settings: ClusterSettings, base: Path) -> ClusterSettings:
    """Return `settings` with the relative paths of security files resolved against the directory `base`."""
    return _with_paths(settings, lambda path: base / os.path.expanduser(path))


def with_moved_paths(settings: ClusterSettings, moves: Mapping[Path, Path]) -> ClusterSettings:
    """Return `settings` with the paths that security files have after these files and directories were moved."""

    def moved(given: Path) -> Path:
        path = Path(os.path.normpath(given))
        return next((new / path.relative_to(old) for old, new in moves.items() if path.is_relative_to(old)), given)

    return _with_paths(settings, moved)


def _with_paths(settings: ClusterSettings, change: Callable[[Path], Path]) -> ClusterSettings:
    def changed[S: Section](section: S, keys: Iterable[str]) -> S:
        paths = {key: str(change(Path(path))) for key in keys if (path := getattr(section, key))}
        return section.model_copy(update=paths)

    links = tuple(changed(link, LINK_PATHS) for link in settings.private_links)
    return settings.model_copy(update={"security": changed(settings.security, DEFAULT_PATHS), "private_links": links})


def is_secured(settings: ClusterSettings) -> bool:
    """Whether the cluster has an access file, certificates, or both."""
    return bool(settings.security.access_file or settings.security.certificates)


def with_security(
    wanted: ClusterSettings, previous: SecuritySettings | None, data: Path, *, secure: bool | None
) -> ClusterSettings:
    """Apply `--secure` (True), `--no-secure` (False) or neither (None). Raises CommandError.

    `previous` holds the last settings of the data directory `data`. Paths in `wanted` take precedence over them.
    """
    before, given = previous or SecuritySettings(), wanted.security
    update = {key: getattr(given, key) or getattr(before, key) for key in DEFAULT_PATHS}
    if secure:
        update = {key: path or str(data / DEFAULT_PATHS[key]) for key, path in update.items()}
    elif secure is not None:
        update = dict.fromkeys(DEFAULT_PATHS, "")
    was_secure = before.encryption == "all" and (before.access_file or before.certificates)
    if secure or was_secure:
        update["encryption"] = "all"
    security = given.model_copy(update=update)
    if wanted.private_links and not (security.access_file and security.certificates):
        raise CommandError(
            "private_links require both security.access_file and security.certificates",
            hint="use --secure, set both in the settings file, or remove the private links",
            exit_code=EXIT_USAGE,
        )
    return wanted.model_copy(update={"security": security})


def changed_paths(before: SecuritySettings, after: SecuritySettings) -> list[str]:
    """Return the names of the changed security settings that all processes of a cluster must agree on."""
    return [f"security.{key}" for key in DEFAULT_PATHS if getattr(before, key) != getattr(after, key)]


def link_rows(settings: ClusterSettings) -> list[dict[str, str]]:
    """The private links with their routers and addresses, as JSON values."""
    return [
        {
            "name": link.name,
            "router": router.id,
            "endpoint": f"https://{join_address(link.host, link.http_port)}",
            "grpc_address": join_address(link.host, link.grpc_port) if link.grpc_port else "",
        }
        for router in settings.routers
        for link in settings.links_of(router.id)
    ]
