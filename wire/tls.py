"""TLS for every port and connection of a cluster: one process's certificate, as a server and as a client.

Invariants: changed files take effect with the next connection, and unusable files never replace good ones; a client
checks the server's role as well as its name before it sends a request.
"""

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal

from runtime.listening import reachable_host
from wire.tls_files import (
    CertificateProblem,
    ReloadedContext,
    check_host,
    check_identity,
    check_validity,
    new_context,
    reason_of,
)
from wire.tls_listener import SHUTDOWN_S_MAX, HandshakeLimits, TlsListener
from wire.tls_roles import ANY_HOST, describe_role, role_of

__all__ = ["CertificateProblem", "Certificates", "ServerTls", "failure_text", "require_role", "role_of"]

# The names in a role's directory are those of a Kubernetes TLS secret.
CERT_FILE: Final = "tls.crt"
KEY_FILE: Final = "tls.key"
ROLE_CA_FILE: Final = "ca.crt"
CA_FILE: Final = "ca.pem"
_LISTEN_BACKLOG: Final = 1024
_DEFAULT_LIMITS: Final = HandshakeLimits()

ClientCertificate = Literal["required", "optional", "none"]


class ServerTls:
    """The TLS configuration of one port. Implements runtime.wsgi.Tls."""

    def __init__(
        self,
        cert_file: Path,
        key_file: Path,
        client_ca_file: Path | None,
        *,
        alpn: str,
        client_certificate: ClientCertificate,
        limits: HandshakeLimits = _DEFAULT_LIMITS,
        check: Callable[[], None] = lambda: None,
    ) -> None:
        """`check` runs before each load of the files, and may reject them. Raises CertificateProblem."""
        assert client_ca_file is not None or client_certificate == "none", "client certificates need an authority"

        def build() -> ssl.SSLContext:
            check()
            ca_file = None if client_certificate == "none" else client_ca_file
            context = new_context(is_server=True, cert_file=cert_file, key_file=key_file, ca_file=ca_file)
            context.set_alpn_protocols([alpn])
            if client_certificate == "optional":
                context.verify_mode = ssl.CERT_OPTIONAL
            if client_certificate != "none":
                # A resumed session would skip the check of the client's certificate.
                context.num_tickets = 0
                context.options |= ssl.OP_NO_TICKET
            return context

        self.limits = limits
        files = [file for file in (cert_file, key_file, client_ca_file) if file is not None]
        self._context = ReloadedContext(cert_file, files, build)

    @property
    def problem(self) -> str:
        """The reason why the last reload failed, or "" if it succeeded."""
        return self._context.problem

    def context(self) -> ssl.SSLContext:
        """Return the context for the next connection, reloading the files if they have changed."""
        return self._context.current()

    def peer_role(self, connection: ssl.SSLSocket) -> str:
        """Return the role in the client's certificate, or "" if there is none."""
        return role_of(connection.getpeercert())

    def serve(self, protocol_factory: Callable[[], asyncio.BaseProtocol], listening: socket.socket) -> TlsListener:
        """Accept connections on a listening socket. The returned listener owns the socket."""
        return TlsListener(listening, self.context, protocol_factory, self.limits)

    async def listen(self, protocol_factory: Callable[[], asyncio.BaseProtocol], host: str, port: int) -> TlsListener:
        """Like `loop.create_server`, for the first address of `host`. Raises OSError when the port is taken."""
        loop = asyncio.get_running_loop()
        found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        family, *_, address = found[0]
        return self.serve(protocol_factory, socket.create_server(address, family=family, backlog=_LISTEN_BACKLOG))


class Certificates:
    """The certificate, key and trust bundle of one process. The files are read when they are first needed."""

    def __init__(self, directory: Path, role: str, name: str = "") -> None:
        """Use the files in `directory`/ROLE-NAME if that subdirectory exists, and otherwise those in
        `directory`/ROLE.
        """
        own = directory / f"{role}-{name}"
        own = own if name and _exists(own) else directory / role
        self.directory = directory
        self.role = role
        self.cert_file = own / CERT_FILE
        self.key_file = own / KEY_FILE
        # A container that mounts only its role's directory uses the copy of the CA bundle in that directory.
        has_copy_only = _exists(own / ROLE_CA_FILE) and not _exists(directory / CA_FILE)
        self.ca_file = own / ROLE_CA_FILE if has_copy_only else directory / CA_FILE
        self._clients: dict[str, ReloadedContext] = {}

    def check(self, host: str = "") -> None:
        """Raises CertificateProblem if the files are missing, mismatched, expired, untrusted or for another role.

        `host` is where other processes reach this one, if it is a server.
        """
        check_identity(self.role, self.cert_file, self.key_file, self.ca_file)
        if host:
            check_host(reachable_host(host), self.cert_file, self.key_file, self.ca_file)

    def server(self, alpn: str, client_certificate: ClientCertificate) -> ServerTls:
        """Return the TLS configuration for one of this process's ports. Raises CertificateProblem."""
        files = self.cert_file, self.key_file, self.ca_file
        return ServerTls(*files, alpn=alpn, client_certificate=client_certificate, check=self.check)

    def client_context(self, alpn: str) -> ssl.SSLContext:
        """Return the context for the next connection. Raises CertificateProblem.

        The caller must call `require_role` after the handshake.
        """

        def build() -> ssl.SSLContext:
            self.check()
            made = new_context(is_server=False, cert_file=self.cert_file, key_file=self.key_file, ca_file=self.ca_file)
            made.set_alpn_protocols([alpn])
            return made

        if alpn not in self._clients:
            self._clients[alpn] = ReloadedContext(self.cert_file, (self.cert_file, self.key_file, self.ca_file), build)
        context = self._clients[alpn].current()
        # Check locally, because the server would close the connection without giving a reason.
        check_validity(self.cert_file, self._clients[alpn].facts)
        return context

    async def connect[Protocol: asyncio.Protocol](
        self, protocol_factory: Callable[[], Protocol], host: str, port: int, role: str
    ) -> Protocol:
        """Open an HTTP/2 connection to a server that has `role`. Raises OSError, whose text names the cause."""
        connect: Callable[..., Awaitable[tuple[asyncio.Transport, Protocol]]] = partial(
            asyncio.get_running_loop().create_connection,
            protocol_factory,
            host,
            port,
            ssl=self.client_context("h2"),
            ssl_handshake_timeout=_DEFAULT_LIMITS.duration_s_max,
            ssl_shutdown_timeout=SHUTDOWN_S_MAX,
        )
        try:
            transport, protocol = await connect(server_hostname=reachable_host(host))
        except ssl.SSLError as error:
            if "mismatch" not in reason_of(error):
                raise CertificateProblem(failure_text(error)) from error
            try:
                transport, protocol = await connect(server_hostname=ANY_HOST)
            except ssl.SSLError:
                raise CertificateProblem(failure_text(error)) from error
        try:
            require_role(transport.get_extra_info("peercert"), role)
        except CertificateProblem:
            transport.abort()
            raise
        return protocol


def _exists(path: Path) -> bool:
    """Whether `path` exists. An unreadable directory counts as missing, and is reported when the files are read."""
    try:
        return path.exists()
    except OSError:
        return False


def require_role(server_certificate: Mapping[str, Any] | None, role: str) -> None:
    """Raises CertificateProblem unless the certificate, as `getpeercert()` returns it, has `role`."""
    if (found := role_of(server_certificate)) != role:
        raise CertificateProblem(f"its certificate has {describe_role(found)}; expected {role}")


def failure_text(error: ssl.SSLError) -> str:
    """Describe why a client's handshake failed, as a phrase to follow the server's name."""
    reason = reason_of(error)
    if not isinstance(error, ssl.SSLCertVerificationError):
        is_plain = reason in ("wrong version number", "record layer failure")
        return "it does not use TLS" if is_plain else f"the TLS handshake failed: {reason}"
    if "expired" in reason:
        return "its certificate has expired"
    if "mismatch" in reason:
        return f"its certificate is {reason[reason.find('not valid') :]}"
    if "issuer" in reason or "self" in reason or "signature" in reason:
        return "its certificate is signed by an authority that is not in the trust bundle"
    return f"its certificate was refused: {reason}"
