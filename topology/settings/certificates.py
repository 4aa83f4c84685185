"""Finds the certificate of a process from the settings."""

import os
from pathlib import Path
from typing import Final

from topology.settings.cluster import ClusterSettings
from wire.tls import Certificates
from wire.tls_roles import NODE, OPERATOR, ROUTER

# The file in which a joined node stores the path of its certificates directory.
REMEMBERED_FILE: Final = "certificates-path"


def certificates_in(directory: str | Path | None, role: str, name: str = "") -> Certificates | None:
    """Return the certificates of the process `name` with `role`, or None without a directory. Reads no file."""
    return Certificates(Path(directory).expanduser(), role, name) if directory else None


def certificates_of(settings: ClusterSettings, role: str, name: str = "") -> Certificates | None:
    """Return the certificates of the process `name` with `role`, or None if the cluster does not use TLS."""
    return certificates_in(settings.security.certificates, role, name)


def remembered_directory(home: Path) -> str:
    """The certificates directory of the joined node whose data directory is `home`; empty without TLS."""
    try:
        return (home / REMEMBERED_FILE).read_text(encoding="utf-8").removesuffix("\n")
    except FileNotFoundError, NotADirectoryError:
        return ""


def command_certificates(directory: str | Path | None) -> Certificates | None:
    """Return the certificates that commands present: the operator's, or if missing, the router's or the node's."""
    found = [one for role in (OPERATOR, ROUTER, NODE) if (one := certificates_in(directory, role))]
    return next((one for one in found if os.path.exists(one.cert_file)), found[0] if found else None)


def operator_certificates(settings: ClusterSettings) -> Certificates | None:
    """Return the certificates that commands present, or None if the cluster does not use TLS."""
    return command_certificates(settings.security.certificates)
