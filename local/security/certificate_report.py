"""Lists the certificates in a directory, with their expiry and their problems. Used by `trizone certs` and `doctor`."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from local.security.certificates import AUTHORITY, CLIENTS, LINKS, is_due
from runtime.clock import SystemClock
from wire.tls import CERT_FILE, Certificates
from wire.tls_files import CertificateProblem, check_validity, read_facts
from wire.tls_roles import ANY_HOST, ROLES


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One certificate. `name` is its directory, relative to the certificates directory."""

    name: str
    path: Path
    role: str = ""
    hosts: tuple[str, ...] = ()
    # 0 if the file cannot be read.
    expires_s: float = 0.0
    # Whether it should be renewed.
    is_due: bool = False
    # Why it cannot be used; empty if it can.
    problem: str = ""

    def to_json(self) -> dict[str, object]:
        expires = datetime.fromtimestamp(self.expires_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ") if self.expires_s else None
        return {
            "name": self.name,
            "path": str(self.path),
            "role": self.role,
            "hosts": list(self.hosts),
            "expires": expires,
            "renewal_due": self.is_due,
            "problem": self.problem,
        }


def report(directory: Path) -> list[Entry]:
    """Return entries for the existing certificates of the authority, the roles and the private links."""
    entries = [_entry(directory, directory / AUTHORITY)] if os.path.exists(directory / AUTHORITY / CERT_FILE) else []
    for role in ROLES:
        for home in sorted(one for one in (directory / role, *directory.glob(f"{role}-*")) if os.path.isdir(one)):
            entries.append(_entry(directory, home, Certificates(directory, role, home.name[len(role) + 1 :]).check))
    for pattern in (f"{LINKS}/*/{AUTHORITY}/{CERT_FILE}", f"{LINKS}/*/{CLIENTS}/*/{CERT_FILE}"):
        entries += [_entry(directory, found.parent) for found in sorted(directory.glob(pattern))]
    return entries


def _entry(directory: Path, home: Path, check: Callable[[], None] = lambda: None) -> Entry:
    entry = partial(Entry, name=str(home.relative_to(directory)), path=home / CERT_FILE)
    try:
        facts = read_facts(home / CERT_FILE)
        entry = partial(
            entry,
            role=facts.role,
            hosts=tuple("*" if host == ANY_HOST else host for host in facts.hosts),
            expires_s=facts.expires_s,
            is_due=is_due(facts.valid_from_s, facts.expires_s, SystemClock.wall_ms() / 1000),
        )
        check_validity(home / CERT_FILE, facts)
        check()
    except CertificateProblem as problem:
        return entry(problem=str(problem))
    return entry()
