"""Builds SSL contexts from certificate files, and reports exactly what is wrong with unusable files.

Invariant: a context that is in use is never modified. Changed files produce a new context, and only if they pass every
check.
"""

import ssl
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from runtime.clock import SystemClock
from runtime.files import read_limited
from runtime.logs import get_logger
from wire.tls_roles import ANY_HOST, SERVER_ROLES, describe_role, role_in

log = get_logger()

# Files that were refused may become usable without changing, for example when a certificate's validity begins.
_RETRY_S: Final = 1.0
_HANDSHAKE_ROUNDS: Final = 3


class CertificateProblem(OSError):
    """A certificate, key or trust bundle cannot be used. The text names the file and the cause."""


@dataclass(frozen=True, slots=True)
class CertificateFacts:
    """The role, hosts and validity period of the first certificate in a file."""

    role: str
    # DNS names and IP addresses.
    hosts: tuple[str, ...]
    valid_from_s: float
    expires_s: float


def utc_text(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


def read_file(path: Path, what: str) -> bytes:
    """Return the content of a PEM file. `what` describes the file in errors. Raises CertificateProblem."""
    try:
        return read_limited(path)
    except FileNotFoundError:
        raise CertificateProblem(f"the {what} {path} does not exist") from None
    except OSError as error:
        raise CertificateProblem(f"cannot read the {what} {path}: {error.strerror}") from error


def read_facts(cert_file: Path) -> CertificateFacts:
    """Parse the first certificate in the file. Raises CertificateProblem."""
    from cryptography import x509  # processes without TLS do not pay for this import

    try:
        certificate = x509.load_pem_x509_certificates(read_file(cert_file, "certificate"))[0]
        found = [one.value for one in certificate.extensions if isinstance(one.value, x509.SubjectAlternativeName)]
        units = certificate.subject.get_attributes_for_oid(x509.NameOID.ORGANIZATIONAL_UNIT_NAME)
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, x509.InvalidVersion) as error:
        raise CertificateProblem(f"{cert_file} is not a certificate in PEM format") from error
    names = [name for extension in found for name in extension]
    return CertificateFacts(
        role_in(
            (name.value for name in names if isinstance(name, x509.UniformResourceIdentifier)),
            (str(unit.value) for unit in units),
        ),
        tuple(str(name.value) for name in names if isinstance(name, x509.DNSName | x509.IPAddress)),
        certificate.not_valid_before_utc.timestamp(),
        certificate.not_valid_after_utc.timestamp(),
    )


def check_validity(cert_file: Path, facts: CertificateFacts) -> None:
    """Raises CertificateProblem if the certificate is not valid now."""
    now_s = SystemClock.wall_ms() / 1000
    if now_s >= facts.expires_s:
        raise CertificateProblem(f"the certificate {cert_file} expired on {utc_text(facts.expires_s)}")
    if now_s < facts.valid_from_s:
        raise CertificateProblem(f"the certificate {cert_file} is not valid before {utc_text(facts.valid_from_s)}")


def new_context(*, is_server: bool, cert_file: Path, key_file: Path, ca_file: Path | None) -> ssl.SSLContext:
    """Return a context that presents the certificate and, given `ca_file`, verifies the peer against that bundle."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.check_hostname = not is_server and ca_file is not None
    context.hostname_checks_common_name = False
    context.verify_mode = ssl.CERT_NONE if ca_file is None else ssl.CERT_REQUIRED
    if ca_file is not None:
        _load_trust(context, ca_file)
    _load_pair(context, cert_file, key_file)
    return context


def _load_trust(context: ssl.SSLContext, ca_file: Path) -> None:
    text = read_file(ca_file, "trust bundle").decode("ascii", "ignore")
    # Accept an intermediate CA without its root in the bundle, because trusting the root would admit far more peers.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        context.load_verify_locations(cadata=text or "empty")
    except ssl.SSLError as error:
        raise CertificateProblem(f"the trust bundle {ca_file} is not a list of certificates in PEM format") from error


def _load_pair(context: ssl.SSLContext, cert_file: Path, key_file: Path) -> None:
    def no_password() -> str:
        # Without this callback, OpenSSL would prompt on the terminal.
        raise CertificateProblem(f"the private key {key_file} is protected by a password, which is not supported")

    if b"PRIVATE KEY-----" not in read_file(key_file, "private key"):
        raise CertificateProblem(f"{key_file} is not a private key in PEM format")
    try:
        context.load_cert_chain(cert_file, key_file, no_password)
    except ssl.SSLError as error:
        if error.reason in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
            raise CertificateProblem(f"the private key {key_file} does not match the certificate {cert_file}") from None
        raise CertificateProblem(f"cannot load {cert_file} with {key_file}: {reason_of(error)}") from error


def reason_of(error: ssl.SSLError) -> str:
    """Return OpenSSL's reason for the error, without the source location."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return str(error.verify_message).rstrip(".")
    return str(getattr(error, "reason", None) or "invalid data").lower().replace("_", " ")


def check_identity(role: str, cert_file: Path, key_file: Path, ca_file: Path) -> None:
    """Raises CertificateProblem unless a peer with the same trust bundle would accept these files for `role`."""
    facts = read_facts(cert_file)
    check_validity(cert_file, facts)
    if facts.role != role:
        raise CertificateProblem(f"the certificate {cert_file} has {describe_role(facts.role)}; expected {role}")
    server_ca_file = ca_file if role in SERVER_ROLES else None
    client = new_context(is_server=False, cert_file=cert_file, key_file=key_file, ca_file=server_ca_file)
    client.check_hostname = False
    try:
        _shake_hands(client, new_context(is_server=True, cert_file=cert_file, key_file=key_file, ca_file=ca_file))
    except ssl.SSLError as error:
        reason = reason_of(error)
        if "purpose" in reason:
            usages = "serverAuth and clientAuth" if role in SERVER_ROLES else "clientAuth"
            raise CertificateProblem(f"the certificate {cert_file} needs the extended key usage {usages}") from error
        raise CertificateProblem(f"the certificate {cert_file} is not trusted by {ca_file}: {reason}") from error


def check_host(host: str, cert_file: Path, key_file: Path, ca_file: Path) -> None:
    """Raises CertificateProblem unless other processes would accept this certificate for `host`."""
    hosts = read_facts(cert_file).hosts
    if ANY_HOST in hosts:
        return
    client = new_context(is_server=False, cert_file=cert_file, key_file=key_file, ca_file=ca_file)
    try:
        _shake_hands(client, new_context(is_server=True, cert_file=cert_file, key_file=key_file, ca_file=None), host)
    except (ssl.SSLError, ValueError) as error:
        listed = ", ".join(hosts) or "no hosts"
        raise CertificateProblem(f"the certificate {cert_file} is not valid for {host}; it lists {listed}") from error


def _shake_hands(client: ssl.SSLContext, server: ssl.SSLContext, host: str | None = None) -> None:
    """Run a handshake in memory, so that OpenSSL checks the chain exactly as a peer would. Raises SSLError."""
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = (
        client.wrap_bio(to_client, to_server, server_hostname=host),
        server.wrap_bio(to_server, to_client, server_side=True),
    )
    for end in ends * _HANDSHAKE_ROUNDS:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()


class ReloadedContext:
    """The context that `build` makes from `files`, rebuilt when one of them changes. Thread-safe."""

    def __init__(self, cert_file: Path, files: Sequence[Path], build: Callable[[], ssl.SSLContext]) -> None:
        """Build the first context. Raises CertificateProblem."""
        self._cert_file = cert_file
        self._files = files
        self._build = build
        self._lock = threading.Lock()
        self._versions = self._read_versions()
        self._retry_at_s = 0.0
        # The reason why the files on disk are not in use, or "" if they are.
        self.problem = ""
        self._context, self.facts = self._load()

    def current(self) -> ssl.SSLContext:
        """Reload the files if they have changed, and return the context of the last usable ones."""
        with self._lock:
            versions, now_s = self._read_versions(), SystemClock.monotonic()
            if versions != self._versions or (self.problem and now_s >= self._retry_at_s):
                self._versions, self._retry_at_s = versions, now_s + _RETRY_S
                self._reload()
            return self._context

    def _load(self) -> tuple[ssl.SSLContext, CertificateFacts]:
        facts = read_facts(self._cert_file)
        check_validity(self._cert_file, facts)
        return self._build(), facts

    def _reload(self) -> None:
        try:
            self._context, self.facts = self._load()
        except OSError as error:
            if str(error) != self.problem:
                log.warning("certificate_not_reloaded", reason=str(error))
            self.problem = str(error)
        else:
            self.problem = ""

    def _read_versions(self) -> list[tuple[int, ...]]:
        return [_version_of(file) for file in self._files]


def _version_of(file: Path) -> tuple[int, ...]:
    try:
        found = file.stat()
    except OSError:
        return ()
    return found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns
