"""Authenticates requests to the admin port by access key, session cookie or certificate.

Invariants: on a cluster with an access file or certificates, a request without any of these is refused. Permissions are
looked up for every request, so a session follows changes to the access file and ends when its key is revoked.
"""

import hmac
import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any, Final

from access.callers import ROOT, UNRESTRICTED, Caller
from console import limits
from console.logins import SecretStore, StoreFull
from console.replies import Refusal
from console.routes import COUNTERS, METRICS
from dynamo.errors import DynamoError
from router.access.gate import USER_AGENT_CHARACTERS_MAX, Gate, Login
from runtime.clock import Clock
from runtime.wsgi import CERTIFICATE_S_LEFT, ROLE
from wire.tls_roles import OPERATOR, ROUTER

# Without TLS, routers send each other this header in place of a certificate.
ROUTER_HEADER: Final = "X-Trizone-Router"
NOT_SIGNED_IN: Final = "not signed in; run `trizone console` and open the link that it prints"

Environ = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Visitor:
    """An authenticated sender. `login` is None for an operator, a router, or anyone on an open cluster."""

    login: Login | None
    source_ip: str
    # The cookie's value, if the request belongs to a browser session.
    session: str = ""
    # When the certificate that authenticated this visitor expires, on SignIn's clock.
    until_s: float = math.inf

    def __repr__(self) -> str:
        return f"Visitor({self.source_ip})"


def router_proof(gate: Gate) -> str:
    """Return the value of ROUTER_HEADER, which grants access to the request counters only."""
    return hmac.digest(gate.access.accounts.session_secret.encode(), b"trizone counters", "sha256").hex()


class SignIn:
    """Authenticates requests, and manages sign-in links and sessions. Thread-safe. Its methods can raise Refusal."""

    def __init__(self, gate: Gate | None, cookie_name: str, clock: Clock, *, is_tls: bool) -> None:
        """Browsers do not separate cookies by port, so `cookie_name` must be unique to this router."""
        self.is_required = is_tls or gate is not None
        self._gate = gate
        self._now_s = now_s = clock.continuous
        self._is_tls = is_tls
        self._cookie_name = cookie_name
        self._links: SecretStore[Visitor] = SecretStore(
            now_s, limits.LINK_S, total_max=limits.LINKS_MAX, per_owner_max=limits.LINKS_PER_PRINCIPAL_MAX
        )
        self._sessions: SecretStore[Visitor] = SecretStore(
            now_s, limits.SESSION_S, total_max=limits.SESSIONS_MAX, per_owner_max=limits.SESSIONS_PER_PRINCIPAL_MAX
        )

    def identify(self, environ: Environ, route: str, body: bytes) -> Visitor:
        """Authenticate a request by its signature, session cookie or certificate, in that order of precedence."""
        source_ip, role = environ.get("REMOTE_ADDR", ""), environ.get(ROLE, "")
        if not self.is_required or (route == METRICS and role):
            return Visitor(None, source_ip)
        if self._gate is not None and "HTTP_AUTHORIZATION" in environ:
            return Visitor(_verify(self._gate, environ, body, source_ip), source_ip)
        if (cookie := self._cookie_in(environ)) and (holder := self._sessions.get(cookie)):
            # Policy conditions apply to the browser, not to the command that requested the link.
            user_agent = environ.get("HTTP_USER_AGENT", "")[:USER_AGENT_CHARACTERS_MAX]
            login = holder.login and replace(holder.login, source_ip=source_ip, user_agent=user_agent)
            return Visitor(login, source_ip, cookie, holder.until_s)
        if role in (OPERATOR, ROUTER) or (route == COUNTERS and self._is_from_router(environ)):
            return Visitor(None, source_ip, until_s=self._now_s() + environ.get(CERTIFICATE_S_LEFT, math.inf))
        if route == METRICS:
            needed = "a client certificate" if self._is_tls else "a signed request"
            raise Refusal(HTTPStatus.UNAUTHORIZED, f"metrics require {needed}")
        raise Refusal(HTTPStatus.UNAUTHORIZED, NOT_SIGNED_IN)

    def caller_of(self, visitor: Visitor) -> Caller:
        """Return the visitor's current principal and request context. Raises Refusal if its credential has expired."""
        if self._now_s() >= visitor.until_s or (visitor.session and self._sessions.get(visitor.session) is None):
            raise Refusal(HTTPStatus.UNAUTHORIZED, NOT_SIGNED_IN)
        if self._gate is None:
            return UNRESTRICTED
        if visitor.login is None:
            transport = "true" if self._is_tls else "false"
            return Caller(ROOT, {"aws:securetransport": (transport,), "aws:sourceip": (visitor.source_ip,)})
        try:
            return self._gate.caller_of(visitor.login)
        except DynamoError as error:
            self._sessions.take(visitor.session)
            raise Refusal(HTTPStatus.UNAUTHORIZED, f"the access key is no longer valid: {error.message}") from error

    def new_link(self, visitor: Visitor) -> str:
        """Return the code of a new one-time link that signs a browser in as `visitor`."""
        if visitor.session:
            # Otherwise a session could renew itself forever.
            raise Refusal(HTTPStatus.FORBIDDEN, "a console session cannot create links; run `trizone console`")
        return self._add(self._links, visitor, "unused links")

    def start_session(self, code: str) -> tuple[str, str]:
        """Redeem a link's code, and return the header that sets the session cookie."""
        if (holder := self._links.take(code)) is None:
            text = "this link has expired or has already been used; run `trizone console` for a new one"
            raise Refusal(HTTPStatus.UNAUTHORIZED, text)
        return self._set_cookie(self._add(self._sessions, holder, "sessions"), limits.SESSION_S)

    def end_session(self, visitor: Visitor) -> tuple[str, str]:
        """Invalidate the session, and return the header that removes its cookie."""
        self._sessions.take(visitor.session)
        return self._set_cookie("", 0)

    def _add(self, store: SecretStore[Visitor], visitor: Visitor, what: str) -> str:
        principal = self.caller_of(visitor).principal
        try:
            # A role counts as one principal, because its holder can choose any number of session names.
            return store.add(principal.role_arn or principal.arn, visitor)
        except StoreFull:
            raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, f"this router's console has too many {what}") from None

    def _set_cookie(self, value: str, lifetime_s: int) -> tuple[str, str]:
        # A browser would not accept a Secure cookie over plain HTTP.
        attributes = f"Path=/api; Max-Age={lifetime_s}; HttpOnly; SameSite=Strict{'; Secure' if self._is_tls else ''}"
        return "Set-Cookie", f"{self._cookie_name}={value}; {attributes}"

    def _cookie_in(self, environ: Environ) -> str:
        pairs = (cookie.strip().partition("=") for cookie in environ.get("HTTP_COOKIE", "").split(";"))
        return next((value for name, _, value in pairs if name == self._cookie_name), "")

    def _is_from_router(self, environ: Environ) -> bool:
        if self._gate is None or self._is_tls:
            return False
        given = environ.get("HTTP_X_TRIZONE_ROUTER", "").encode("latin-1", "replace")
        return hmac.compare_digest(given, router_proof(self._gate).encode())


def _verify(gate: Gate, environ: Environ, body: bytes, source_ip: str) -> Login:
    names = {key: key.removeprefix("HTTP_") for key in environ if key.startswith(("HTTP_", "CONTENT_"))}
    headers = [
        (name.lower().replace("_", "-").encode("latin-1", "replace"), environ[key].encode("latin-1", "replace"))
        for key, name in names.items()
    ]
    query = environ.get("QUERY_STRING", "")
    path = environ["PATH_INFO"] + (f"?{query}" if query else "")
    method = environ["REQUEST_METHOD"].encode("latin-1")
    try:
        return gate.verify(method, path.encode("latin-1"), headers, body, service="dynamodb", source_ip=source_ip)
    except DynamoError as error:
        raise Refusal(HTTPStatus.UNAUTHORIZED, error.message) from error
