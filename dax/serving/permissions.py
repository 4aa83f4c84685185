"""Authenticates the client of a connection, and selects the caller whose permissions its requests use.

Invariant: a connection caches credentials, not permissions. A change of the access file applies to its next request.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from access.callers import UNRESTRICTED, Caller
from access.keys import session_keys
from dax.protocol.methods import DATA_METHODS, Method
from dax.protocol.session import Authorization
from dax.serving.needs import needs_of, needs_that_imply
from dax.serving.signatures import EMPTY_BODY_HASH, read_signature, region_of
from dynamo.arns import cache_arn
from dynamo.errors import DynamoError
from router.access.authorizer import Authorizer
from router.access.gate import AccessVersion, Gate, Login
from router.http.authorization import DEFAULT_REGION
from topology.settings.dax import DaxSettings

# Clients sign again after at most 225 s.
AUTHORIZATION_S: Final = 300.0
_ROLE_SESSION_NAME: Final = "DAX"
# The cluster renews its role session this often, so that revoking older sessions does not lock it out for long.
_ROLE_SESSION_MS: Final = 60_000


class Permissions:
    """Checks `dax:` permissions for all connections of a cluster with an access file."""

    def __init__(self, settings: DaxSettings, gate: Gate, authorizer: Authorizer) -> None:
        self.gate = gate
        self._settings = settings
        self._authorizer = authorizer
        self._role: tuple[AccessVersion, Caller, int] | None = None

    def table_caller(self, client: Caller, method: Method, region: str, actions: Iterable[str]) -> Caller:
        """Check that the client may call `method`, and return the caller that accesses tables. Raises DynamoError."""
        arn = cache_arn(region, self._settings.name)
        if not self._is_implied(client, method, arn, region):
            for need in needs_of(method, arn, actions):
                self._authorizer.require_cached(client, need)
        uses_tables = method in DATA_METHODS or method is Method.DEFINE_KEY_SCHEMA
        return self._role_caller() if uses_tables and self._settings.role else client

    def is_lasting(self, client: Caller) -> bool:
        """Whether the client's permissions for DAX's methods stay the same until the access file changes."""
        return not self._authorizer.depends_on_clock(client)

    def _is_implied(self, client: Caller, method: Method, arn: str, region: str) -> bool:
        authorizer = self._authorizer
        if not any(authorizer.allows(client, need, region) for need in needs_that_imply(method, arn)):
            return False
        return not any(authorizer.denies_explicitly(client, need, region) for need in needs_of(method, arn))

    def _role_caller(self) -> Caller:
        version, name, now_ms = self.gate.version, self._settings.role, self.gate.clock.wall_ms()
        if self._role is None or self._role[0] is not version or now_ms >= self._role[2]:
            if (role := version.accounts.roles.get(name)) is None:
                raise DynamoError(
                    "AccessDeniedException", f"The DAX cluster's role {name} (dax.role) is not in the access file"
                )
            context = {"aws:securetransport": ("true",), **session_keys(now_ms)}
            self._role = version, Caller(role.session(_ROLE_SESSION_NAME), context), now_ms + _ROLE_SESSION_MS
        return self._role[1]


class Client:
    """The authentication state of one connection. If `permissions` is None, no authentication is required."""

    def __init__(self, permissions: Permissions | None, source_ip: str, shared_region: str = "") -> None:
        self.region = DEFAULT_REGION
        self._shared_region = shared_region
        self.user_agent = ""
        self.is_checked = permissions is not None
        self._permissions = permissions
        self._source_ip = source_ip
        self._login: Login | None = None
        self._expires_s = 0.0
        self._refusal = ("MissingAuthenticationTokenException", "Request is missing Authentication Token")

    def refusal(self) -> DynamoError:
        """The error for a request while the connection has no accepted credentials."""
        return DynamoError(*self._refusal)

    def authorize(self, authorization: Authorization, now_s: float) -> bool:
        """Replace the credentials, and return whether they are valid. If not, later requests get the error."""
        if self._permissions is None:
            self.region = self._shared_region or region_of(authorization)
            return True
        gate, self._login = self._permissions.gate, None
        # Some clients send their user agent only in the hello.
        authorization = replace(authorization, user_agent=authorization.user_agent or self.user_agent)
        try:
            signature = read_signature(authorization, gate.clock.wall_ms())
            self._login = gate.log_in(signature, EMPTY_BODY_HASH, self._source_ip)
        except DynamoError as error:
            self._refusal = error.code, error.message
            return False
        self.region, self._expires_s = self._shared_region or signature.region, now_s + AUTHORIZATION_S
        return True

    def table_caller(self, method: Method, now_s: float, actions: Iterable[str] = ()) -> Caller:
        """Return the identity with which to access tables. Raises DynamoError if the client may not call `method`.

        `actions` are the action names of a transactWriteItems.
        """
        if (permissions := self._permissions) is None:
            return UNRESTRICTED
        return permissions.table_caller(self._caller(permissions.gate, now_s), method, self.region, actions)

    def decisions_last_until_s(self, now_s: float) -> float:
        """Return until when `table_caller` may be cached, unless the access file changes. Raises DynamoError."""
        if (permissions := self._permissions) is None:
            return float("inf")
        gate = permissions.gate
        caller = self._caller(gate, now_s)
        if caller.grant is None or not permissions.is_lasting(caller):
            return now_s
        return min(self._expires_s, now_s + (caller.grant.expires_ms - gate.clock.wall_ms()) / 1000)

    def _caller(self, gate: Gate, now_s: float) -> Caller:
        if self._login is None:
            raise self.refusal()
        if now_s >= self._expires_s:
            raise DynamoError("ExpiredTokenException", "The authorization of this connection has expired")
        return gate.caller_of(self._login)
