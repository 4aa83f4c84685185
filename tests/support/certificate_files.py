"""Certificate directories for tests: valid ones, and those that a cluster must refuse."""

import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from local.security.authority import Authority, PrivateKey, certificate_text, key_text, new_key
from local.security.certificates import ensure_certificates
from topology.settings.loader import load_settings
from wire.tls import Certificates
from wire.tls_roles import role_uri

SETTINGS = load_settings("", "defaults")


def new_directory(directory: Path) -> Path:
    ensure_certificates(SETTINGS, directory)
    return directory


def authority_in(directory: Path) -> Authority:
    key = load_pem_private_key((directory / "authority/tls.key").read_bytes(), None)
    assert isinstance(key, PrivateKey)
    return Authority(x509.load_pem_x509_certificate((directory / "authority/tls.crt").read_bytes()), key)


def issue(
    directory: Path,
    target: Path,
    role: str,
    *,
    expires_in_s: float = 3600,
    hosts: tuple[str, ...] = ("127.0.0.1",),
    trusts: Path | None = None,
) -> Certificates:
    """A certificate from the authority in `directory`. It is written to `target`, with the bundle of `trusts`."""
    key, lifetime = new_key(), timedelta(minutes=10)
    issued = datetime.now(UTC) + timedelta(seconds=expires_in_s) - lifetime
    certificate = authority_in(directory).issue(
        role,
        key,
        min(issued, datetime.now(UTC)),
        max(lifetime, timedelta(seconds=expires_in_s)),
        uri=role_uri("test", role),
        hosts=hosts,
    )
    (target / role).mkdir(parents=True, exist_ok=True)
    (target / role / "tls.crt").write_text(certificate_text(certificate))
    (target / role / "tls.key").write_text(key_text(key))
    shutil.copy((trusts or directory) / "ca.pem", target / role / "ca.crt")
    return Certificates(target, role)
