"""Creates and renews the files in a cluster's certificates directory, for `trizone certs` and `trizone up`.

    ca.pem          the trust bundle
    authority/      the authority's certificate and key, which no process of the cluster reads
    ROLE/           tls.crt, tls.key, and ca.crt (a copy of the trust bundle)
    links/LINK/     the same layout for the clients of a private link, under clients/NAME/

Invariants: a certificate that another authority signed is never replaced; every file is replaced atomically.
"""

import errno
import fcntl
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from itertools import chain
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from local.base.errors import EXIT_USAGE, CommandError, explain
from local.security.authority import (
    CLOCK_SKEW,
    Authority,
    PrivateKey,
    certificate_text,
    host_name,
    key_text,
    new_authority,
    new_key,
)
from runtime.clock import SystemClock
from runtime.files import write_atomically
from runtime.listening import reachable_host
from topology.settings.cluster import ClusterSettings
from wire.tls import CA_FILE, CERT_FILE, KEY_FILE, ROLE_CA_FILE
from wire.tls_files import CertificateProblem, read_facts, read_file, utc_text
from wire.tls_roles import NODE, ROLES, ROUTER, role_uri

AUTHORITY: Final = "authority"
LINKS: Final = "links"
CLIENTS: Final = "clients"
LIFETIME_DAYS: Final = 365
# A certificate is due for renewal when less than this share of its lifetime is left.
RENEWAL_SHARE: Final = 1 / 3
_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")
_KEY_MODE: Final = stat.S_IRUSR | stat.S_IWUSR


def _now() -> datetime:
    return datetime.fromtimestamp(SystemClock.wall_ms() // 1000, UTC)


@dataclass(frozen=True, slots=True, kw_only=True)
class Issuing:
    # Extra DNS names and addresses by role, added to the hosts in the settings and in the current certificate.
    hosts: Mapping[str, Sequence[str]] = field(default_factory=dict)
    # None means the lifetime of the current certificate, or LIFETIME_DAYS if there is none.
    lifetime: timedelta | None = None
    # Also renew certificates that are not yet due for renewal.
    renews_all: bool = False
    # A renewal keeps the key by default, so that there is no moment at which the pair on disk does not match.
    replaces_keys: bool = False
    now: datetime = field(default_factory=_now)


def hosts_of(settings: ClusterSettings, role: str) -> list[str]:
    """Return the host names and addresses of the configured processes with this role."""
    if role == NODE:
        hosts = [node.host for node in settings.nodes]
    elif role == ROUTER:
        hosts = [router.http_host for router in settings.routers]
        hosts += [link.host for link in settings.private_links if not link.cert_file]
        hosts += [host for node in settings.dax.nodes for host in (node.host, node.advertised_address) if host]
    else:
        return []
    return [*_LOOPBACK, *map(reachable_host, hosts)]


def ensure_certificates(settings: ClusterSettings, directory: Path, issuing: Issuing | None = None) -> list[Path]:
    """Create missing certificates, add missing hosts, and renew expiring certificates. Returns the written paths.

    A directory with certificates but without the authority belongs to the user, and is left as it is. Raises
    CommandError.
    """
    issuing = issuing or Issuing()
    if is_managed_elsewhere(directory):
        return []
    with _changing(directory):
        wanted = {role: [*hosts_of(settings, role), *issuing.hosts.get(role, ())] for role in ROLES}
        # An invalid host is refused before anything is written.
        for host in chain(*wanted.values()):
            host_name(host)
        authority = _open_authority(directory, settings.cluster.name, issuing.now)
        written = []
        for role, hosts in wanted.items():
            if _ensure(authority, directory / role, role_uri(settings.cluster.name, role), hosts, issuing):
                written.append(directory / role / CERT_FILE)
            _write_changed(directory / role / ROLE_CA_FILE, _trust_bundle(directory))
        return written


def is_managed_elsewhere(directory: Path) -> bool:
    """Whether the directory has certificates, but not the authority that signs them."""
    has_files = os.path.lexists(directory / CA_FILE) or any(directory.glob(f"*/{CERT_FILE}"))
    return has_files and not os.path.lexists(directory / AUTHORITY / KEY_FILE)


def ensure_link_authority(directory: Path, link: str) -> Path:
    """Create the authority of a private link if it is missing. Returns the link's `client_ca_file`."""
    with _changing(directory / LINKS / link):
        _open_authority(directory / LINKS / link, f"link {link}", _now())
    return directory / LINKS / link / CA_FILE


def issue_link_client(directory: Path, link: str, client: str, issuing: Issuing | None = None) -> Path:
    """Issue or renew the certificate of a private link's client. Returns its directory. Raises CommandError."""
    issuing, home = issuing or Issuing(renews_all=True), directory / LINKS / link
    with _changing(home):
        _ensure(_open_authority(home, f"link {link}", issuing.now), home / CLIENTS / client, "", (), issuing)
        # The client verifies the router, so it gets the cluster's trust bundle and not the link's.
        if (directory / CA_FILE).exists():
            _write_changed(home / CLIENTS / client / ROLE_CA_FILE, _trust_bundle(directory))
    return home / CLIENTS / client


def is_due(valid_from_s: float, expires_s: float, now_s: float) -> bool:
    """Whether a certificate should be renewed."""
    return expires_s - now_s < (expires_s - valid_from_s - CLOCK_SKEW.total_seconds()) * RENEWAL_SHARE


@contextmanager
def _changing(directory: Path) -> Iterator[None]:
    """Keep other commands from changing the directory, and turn failures into CommandError."""
    try:
        directory.mkdir(parents=True, exist_ok=True)
        handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            fcntl.flock(handle, fcntl.LOCK_EX)
            yield
        finally:
            os.close(handle)
    except CertificateProblem as error:
        raise CommandError(str(error), hint="restore the file from a copy", exit_code=EXIT_USAGE) from error
    except ValueError as error:
        hint = "specify a host without a scheme or port, such as db.example.com or 10.0.0.5"
        raise CommandError(str(error), hint=hint, exit_code=EXIT_USAGE) from error
    except OSError as error:
        is_refused = isinstance(error, PermissionError) or error.errno == errno.EROFS
        hint = "run this as the user who owns the directory, or choose another one"
        hint = hint if is_refused else explain(error).hint
        raise CommandError(f"cannot write certificates to {directory}: {error.strerror}", hint=hint) from error


def _open_authority(directory: Path, name: str, now: datetime) -> Authority:
    """Load or create the authority, and make sure that the trust bundle lists it."""
    cert_file, key_file = directory / AUTHORITY / CERT_FILE, directory / AUTHORITY / KEY_FILE
    if not key_file.exists():
        made = new_authority(name, now)
        key_file.parent.mkdir(mode=stat.S_IRWXU, exist_ok=True)
        # The key comes last: its presence means that the authority is complete.
        write_atomically(cert_file, certificate_text(made.certificate))
        write_atomically(key_file, key_text(made.key), _KEY_MODE)
    certificate, key = _read_certificate(cert_file), _read_key(key_file)
    if key is None or key.public_key() != certificate.public_key():
        raise CertificateProblem(f"{key_file} is not the unencrypted elliptic-curve key of the authority {cert_file}")
    if certificate.not_valid_after_utc <= now:
        expired = utc_text(certificate.not_valid_after_utc.timestamp())
        hint = "create a new authority in an empty directory"
        raise CommandError(f"the authority {cert_file} expired on {expired}", hint=hint)
    bundle = _trust_bundle(directory) if (directory / CA_FILE).exists() else ""
    if certificate_text(certificate) not in bundle:
        write_atomically(directory / CA_FILE, certificate_text(certificate) + bundle)
    return Authority(certificate, key)


def _ensure(authority: Authority, home: Path, uri: str, hosts: Sequence[str], issuing: Issuing) -> bool:
    """Issue the certificate in `home` if it is missing, incomplete or expiring. Returns whether it was issued."""
    cert_file, key_file = home / CERT_FILE, home / KEY_FILE
    key, lifetime = _read_key(key_file), timedelta(days=LIFETIME_DAYS)
    if cert_file.exists():
        current, facts = _read_certificate(cert_file), read_facts(cert_file)
        if not _is_signed_by(current, authority):
            return False
        is_complete = {host_name(host) for host in hosts} <= {host_name(host) for host in facts.hosts}
        is_usable = is_complete and key is not None and key.public_key() == current.public_key()
        is_wanted = issuing.renews_all or is_due(facts.valid_from_s, facts.expires_s, issuing.now.timestamp())
        if is_usable and not is_wanted:
            return False
        hosts = [*facts.hosts, *hosts]
        lifetime = timedelta(seconds=facts.expires_s - facts.valid_from_s) - CLOCK_SKEW
    kept = None if issuing.replaces_keys else key
    key = kept or new_key()
    certificate = authority.issue(home.name, key, issuing.now, issuing.lifetime or lifetime, uri=uri, hosts=hosts)
    home.mkdir(parents=True, exist_ok=True)
    if kept is None:
        write_atomically(key_file, key_text(key), _KEY_MODE)
    write_atomically(cert_file, certificate_text(certificate))
    return True


def _is_signed_by(certificate: x509.Certificate, authority: Authority) -> bool:
    try:
        certificate.verify_directly_issued_by(authority.certificate)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def _read_certificate(cert_file: Path) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificates(read_file(cert_file, "certificate"))[0]
    except ValueError as error:
        raise CertificateProblem(f"{cert_file} is not a certificate in PEM format") from error


def _read_key(key_file: Path) -> PrivateKey | None:
    """Return the private key, or None if the file is missing or is not an unencrypted elliptic-curve key."""
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):
        if key_file.exists():
            key = load_pem_private_key(read_file(key_file, "private key"), None)
            return key if isinstance(key, PrivateKey) else None
    return None


def _trust_bundle(directory: Path) -> str:
    return read_file(directory / CA_FILE, "trust bundle").decode("ascii", "ignore")


def _write_changed(path: Path, text: str) -> None:
    if not path.exists() or path.read_bytes() != text.encode():
        write_atomically(path, text)
