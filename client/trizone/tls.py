"""The certificates of a connection, and the diagnosis of a connection that failed.

gRPC reports most TLS problems as "Socket closed". After such a failure, `probe` repeats the handshake with the standard
library to find the cause. It sends neither credentials nor calls.
"""

from __future__ import annotations

import asyncio
import ipaddress
import os
import ssl
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

import grpc

from trizone.errors import TlsError

FilePath = str | os.PathLike[str]

# The client's preface and an empty SETTINGS frame, to which every HTTP/2 server responds.
_HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes.fromhex("000000040000000000")


@dataclass(frozen=True, slots=True)
class Certificates:
    """The client's certificate files, loaded twice: as gRPC credentials, and as an SSL context for `probe`."""

    channel: grpc.ChannelCredentials
    context: ssl.SSLContext


class Finding(Enum):
    """What `probe` found at an address."""

    UNKNOWN = auto()
    PLAINTEXT = auto()
    UNTRUSTED = auto()  # the server's certificate failed verification
    NOT_GRPC = auto()
    REJECTS_CLIENT = auto()  # the server sent an alert about the client's certificate
    CLOSES = auto()  # the server closed the connection after the handshake, without giving a reason


def load_certificates(ca_file: FilePath | None, cert_file: FilePath | None, key_file: FilePath | None) -> Certificates:
    """Read and validate the files. Without `ca_file`, the public authorities are trusted. Blocks. Raises TlsError."""
    context = probe_context()
    authorities = chain = key = None
    try:
        if ca_file:
            authorities = Path(ca_file).read_bytes()
            context.load_verify_locations(ca_file)
        else:
            context.load_default_certs()
    except OSError as error:
        raise TlsError(f"cannot load the CA certificates in {ca_file}: {error.strerror}") from error
    if cert_file:
        key_file = key_file or cert_file
        try:
            chain, key = Path(cert_file).read_bytes(), Path(key_file).read_bytes()
            # Without a password, OpenSSL would prompt for one on the terminal if the key is encrypted.
            context.load_cert_chain(cert_file, key_file, password="")
        except OSError as error:
            message = f"cannot load the certificate {cert_file} with the unencrypted key {key_file}: {error.strerror}"
            raise TlsError(message) from error
    return Certificates(grpc.ssl_channel_credentials(authorities, key, chain), context)


def probe_context() -> ssl.SSLContext:
    """A context that trusts no authority, so that `probe` finds every TLS server UNTRUSTED."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["h2"])
    return context


def split_address(address: str) -> tuple[str, str]:
    """The host and the port of `host:port`."""
    host, _, port = address.removeprefix("dns:///").rpartition(":")
    return host.strip("[]"), port


def is_loopback(address: str) -> bool:
    """Whether traffic to `host:port` stays on this machine. Names other than localhost are not resolved."""
    host, _ = split_address(address)
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


async def probe(address: str, context: ssl.SSLContext, within_s: float) -> tuple[Finding, str]:
    """Try a TLS handshake, and return the finding with OpenSSL's explanation."""
    host, port = split_address(address)
    writer = None
    try:
        async with asyncio.timeout(within_s):
            reader, writer = await asyncio.open_connection(host, int(port), ssl=context)
            if writer.get_extra_info("ssl_object").selected_alpn_protocol() != "h2":
                return Finding.NOT_GRPC, ""
            # In TLS 1.3, the server checks the client's certificate after the client has finished its handshake.
            writer.write(_HTTP2_PREFACE)
            return (Finding.UNKNOWN if await reader.read(1) else Finding.CLOSES), ""
    except ssl.SSLCertVerificationError as error:
        return Finding.UNTRUSTED, error.verify_message
    except ssl.SSLError as error:
        reason = getattr(error, "reason", None) or ""
        if reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE") and writer is None:
            return Finding.PLAINTEXT, ""
        is_rejected = "ALERT" in reason and ("CERTIFICATE" in reason or "UNKNOWN_CA" in reason)
        return (Finding.REJECTS_CLIENT if is_rejected else Finding.UNKNOWN), reason
    except ConnectionError:
        return (Finding.UNKNOWN if writer is None else Finding.CLOSES), ""
    except (OSError, ValueError, OverflowError):
        return Finding.UNKNOWN, ""
    finally:
        if writer is not None:
            writer.transport.abort()
