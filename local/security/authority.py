"""A certificate authority: makes P-256 keys and signs certificates. It reads no file and no clock.

Certificates carry the key identifiers, key usages and constraints that strict verifiers require.
"""

import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from wire.tls_roles import ANY_HOST

AUTHORITY_LIFETIME: Final = timedelta(days=3650)
# Certificates are backdated, so that a machine whose clock is behind accepts them at once.
CLOCK_SKEW: Final = timedelta(hours=1)
_DNS_NAME: Final = re.compile(r"(\*\.)?[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*")
_DNS_NAME_LENGTH_MAX: Final = 253

PrivateKey = ec.EllipticCurvePrivateKey


def new_key() -> PrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def key_text(key: PrivateKey) -> str:
    """The key in PEM format, unencrypted."""
    encoding, no_password = serialization.Encoding.PEM, serialization.NoEncryption()
    return key.private_bytes(encoding, serialization.PrivateFormat.PKCS8, no_password).decode()


def certificate_text(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def host_name(host: str) -> x509.DNSName | x509.IPAddress:
    """The subject alternative name for a host, where `*` means any host. Raises ValueError."""
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        name = ANY_HOST if host == "*" else host.lower().removesuffix(".")
    if len(name) > _DNS_NAME_LENGTH_MAX or not _DNS_NAME.fullmatch(name):
        raise ValueError(f"{host!r} is neither a DNS name nor an IP address")
    return x509.DNSName(name)


@dataclass(frozen=True, slots=True)
class Authority:
    certificate: x509.Certificate
    key: PrivateKey

    def issue(
        self,
        name: str,
        key: PrivateKey,
        now: datetime,
        lifetime: timedelta,
        *,
        uri: str = "",
        hosts: Iterable[str] = (),
    ) -> x509.Certificate:
        """Sign a client certificate. With `hosts`, it is also a server certificate for them."""
        names: list[x509.GeneralName] = list(dict.fromkeys(host_name(host) for host in hosts))
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH, *([ExtendedKeyUsageOID.SERVER_AUTH] if names else [])]
        if uri:
            names.append(x509.UniformResourceIdentifier(uri))
        expires = min(now + lifetime, self.certificate.not_valid_after_utc)
        builder = (
            _builder(_subject(name), key, now, expires, is_authority=False)
            .issuer_name(self.certificate.subject)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()), critical=False)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        )
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        return builder.sign(self.key, hashes.SHA256())


def new_authority(name: str, now: datetime) -> Authority:
    """A self-signed authority that can sign certificates, but no further authorities."""
    key = new_key()
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    # Authorities in one trust bundle need different subjects.
    subject = _subject(f"{name} CA {identifier.digest[:4].hex()}")
    builder = (
        _builder(subject, key, now, now + AUTHORITY_LIFETIME, is_authority=True)
        .issuer_name(subject)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(identifier), critical=False)
    )
    return Authority(builder.sign(key, hashes.SHA256()), key)


def _subject(name: str) -> x509.Name:
    return x509.Name(
        [x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Trizone"), x509.NameAttribute(NameOID.COMMON_NAME, name)]
    )


def _builder(
    subject: x509.Name, key: PrivateKey, now: datetime, expires: datetime, *, is_authority: bool
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_SKEW)
        .not_valid_after(expires)
        .add_extension(x509.BasicConstraints(ca=is_authority, path_length=0 if is_authority else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )
