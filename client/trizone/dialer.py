"""Opens sessions with one router: chooses plaintext or TLS, signs the opening, and explains a refusal.

Used by trizone.routers. Invariants: a signature never leaves this machine in plaintext, because the frames that follow
it are not signed. An address that has used TLS never returns to plaintext.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import grpc
import grpc.aio

from trizone.connection import OPTIONS, Connection, open_session
from trizone.credentials import (
    Credentials,
    CredentialsSource,
    copy_of,
    from_environment,
    is_header_value,
    signed_metadata,
)
from trizone.errors import AuthenticationError, TlsError, error_of
from trizone.stubs import api_pb2 as pb
from trizone.tls import Certificates, FilePath, Finding, is_loopback, load_certificates, probe, probe_context

CONNECT_S_MAX = 2.0
CREDENTIALS_S_MAX = 30.0
_NO_PLAINTEXT_CREDENTIALS = (
    "credentials are only sent to another host over TLS, because anyone on the network could take over the session"
)


class NotRouter(Exception):
    """Something other than a router's SDK port responds at the address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Security:
    """A client's arguments for TLS and authentication. If `tls` is None, TLS is detected for each router's port."""

    credentials: CredentialsSource | None = field(default=None, repr=False)
    tls: bool | None = None
    ca_file: FilePath | None = None
    cert_file: FilePath | None = None
    key_file: FilePath | None = None
    environment: Mapping[str, str] = field(default_factory=lambda: os.environ, repr=False)

    def __post_init__(self) -> None:
        if self.key_file and not self.cert_file:
            raise ValueError("key_file requires cert_file")
        if self.tls is False and (self.ca_file or self.cert_file):
            raise ValueError("ca_file and cert_file cannot be combined with tls=False")
        if self.credentials is not None and not callable(self.credentials):
            copy_of(self.credentials)

    def requires_tls(self, address: str) -> bool:
        """Whether the connection must use TLS. Raises ValueError if `tls=False` would expose credentials to the
        network.
        """
        protects_credentials = self.credentials is not None and not is_loopback(address)
        if self.tls is None:
            is_requested = self.environment.get("TRIZONE_TLS", "").lower() not in ("", "0", "false")
            return bool(is_requested or self.ca_file or self.cert_file or protects_credentials)
        if protects_credentials and not self.tls:
            raise ValueError(f"cannot connect to {address} with tls=False: {_NO_PLAINTEXT_CREDENTIALS}")
        return self.tls


class Dialer:
    """Opens sessions with one address. Its choice of TLS and its credentials carry over between attempts."""

    def __init__(self, address: str, hello: pb.ClientHello, security: Security) -> None:
        self._address = address
        self._hello = hello
        self._security = security
        self._uses_tls = security.requires_tls(address)
        self._has_connected = False
        # The last result of the program's credentials function. It is kept until the router refuses it.
        self._provided: Credentials | None = None

    @asynccontextmanager
    async def session(self) -> AsyncIterator[Connection]:
        """Open a session. Raises AuthenticationError, TlsError, NotRouter, or one of connection.BROKEN."""
        # This repeats at most twice: once to switch to TLS, and once to refresh the credentials.
        while True:
            certificates = await self._load_certificates()
            may_be_stale = self._provided is not None
            metadata = await self._sign()
            async with self._channel(certificates) as channel:
                try:
                    connection = await open_session(channel, self._address, self._hello, CONNECT_S_MAX, metadata)
                except grpc.aio.AioRpcError as error:
                    if error.code() == grpc.StatusCode.UNAUTHENTICATED:
                        self._provided = None
                        if may_be_stale:
                            continue
                        raise self._refusal(error.details() or "", is_signed=bool(metadata)) from None
                    if error.code() in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.UNIMPLEMENTED):
                        raise NotRouter(error.details()) from error
                    if channel.get_state() == grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                        if certificates is not None:
                            await self._diagnose(certificates)
                        elif await self._switch_to_tls():
                            continue
                    raise
                self._has_connected = True
                yield connection
                return

    def _channel(self, certificates: Certificates | None) -> grpc.aio.Channel:
        if certificates is None:
            return grpc.aio.insecure_channel(self._address, options=OPTIONS)
        return grpc.aio.secure_channel(self._address, certificates.channel, options=OPTIONS)

    async def _load_certificates(self) -> Certificates | None:
        if not self._uses_tls:
            return None
        security = self._security
        ca_file = security.ca_file or security.environment.get("AWS_CA_BUNDLE")
        return await asyncio.to_thread(load_certificates, ca_file, security.cert_file, security.key_file)

    async def _sign(self) -> tuple[tuple[str, str], ...]:
        if not (self._uses_tls or is_loopback(self._address)):
            return ()
        credentials = await self._credentials()
        if credentials is None or not is_header_value(self._address + self._hello.region):
            return ()
        return signed_metadata(credentials, self._address, self._hello.region, time.time())

    async def _credentials(self) -> Credentials | None:
        source = self._security.credentials
        if source is None:
            return from_environment(self._security.environment)
        if self._provided is not None:
            return self._provided
        try:
            async with asyncio.timeout(CREDENTIALS_S_MAX):
                # botocore's refreshable credentials make a request when their attributes are read.
                self._provided = await asyncio.to_thread(lambda: copy_of(source() if callable(source) else source))
        except Exception as error:
            # Only the type is quoted, because the message could contain a secret.
            raise AuthenticationError(f"cannot get credentials: {type(error).__name__} was raised") from error
        return self._provided

    def _refusal(self, details: str, *, is_signed: bool) -> AuthenticationError:
        code, _, message = details.partition(": ")
        if not is_signed:
            may_sign = self._uses_tls or is_loopback(self._address)
            advice = "pass `credentials`, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            message += f" ({advice if may_sign else _NO_PLAINTEXT_CREDENTIALS})"
        error = error_of(code, message, 400, {})
        return error if isinstance(error, AuthenticationError) else AuthenticationError(details)

    async def _switch_to_tls(self) -> bool:
        """Use TLS from now on if the port turns out to require it. Raises TlsError."""
        finding, _ = await probe(self._address, probe_context(), CONNECT_S_MAX)
        if finding is not Finding.UNTRUSTED:
            return False
        if self._security.tls is False:
            raise TlsError(f"{self._address} requires TLS, but the client has tls=False")
        self._uses_tls = True
        return True

    async def _diagnose(self, certificates: Certificates) -> None:
        """Raise TlsError or NotRouter if retrying cannot fix the failure of a TLS connection."""
        address, security = self._address, self._security
        finding, reason = await probe(address, certificates.context, CONNECT_S_MAX)
        if finding is Finding.NOT_GRPC:
            raise NotRouter("the port does not serve gRPC")
        if finding is Finding.PLAINTEXT:
            protects_credentials = security.credentials is not None and not is_loopback(address)
            why = _NO_PLAINTEXT_CREDENTIALS if protects_credentials else "check `tls`, `ca_file` and TRIZONE_TLS"
            raise TlsError(f"{address} does not use TLS; {why}")
        if finding is Finding.UNTRUSTED:
            raise TlsError(
                f"cannot verify the certificate of {address}: {reason.rstrip('.')}; "
                "it must be valid for this address and signed by an authority in `ca_file` or AWS_CA_BUNDLE"
            )
        # An overloaded router also closes connections, so blame the certificate only before a first success.
        if finding is Finding.REJECTS_CLIENT or (finding is Finding.CLOSES and not self._has_connected):
            cause = f"rejects the certificate {security.cert_file}" if security.cert_file else "requires `cert_file`"
            raise TlsError(f"{address} closed the connection after the TLS handshake; it probably {cause}")
