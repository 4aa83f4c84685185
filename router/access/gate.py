"""Authentication for one listener: verifies a request's signature and resolves its caller.

Invariants: the listener, never a header, determines aws:SourceVpce and the endpoint policy. All cached state belongs to
one `AccessVersion`, which is replaced as a whole, so the console's threads need no lock.
"""

import hmac
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from access.accounts import Accounts
from access.callers import Caller
from access.keys import session_keys
from access.policy import Policy
from access.recording import Recording
from access.sessions import Identity, identify
from access.signatures import Signature, read_signature, unrecognized_client
from access.signing import body_hash
from router.access.files import AccessFiles
from router.access.policy_warnings import PolicyWarnings
from runtime.clock import Clock

# The cache of callers is cleared when it reaches this size.
CALLERS_MAX: Final = 1024
# aws:UserAgent is cut to this length.
USER_AGENT_CHARACTERS_MAX: Final = 1024


@dataclass(frozen=True, slots=True)
class Login:
    """Credentials whose holder has proved knowledge of the secret key."""

    access_key: str
    region: str
    source_ip: str
    token: str = field(repr=False)
    secret: str = field(repr=False)
    user_agent: str


@dataclass(frozen=True, slots=True, eq=False)
class AccessVersion:
    """One version of the access file and the endpoint policy, with the callers that were resolved under it."""

    accounts: Accounts
    endpoint_policy: Policy | None
    # Keyed by access key, token, source address and user agent.
    callers: dict[tuple[str, str, str, str], tuple[Identity, Caller]] = field(default_factory=dict, repr=False)


class Gate:
    """Authenticates the requests of one listener. `link` names its private link, or is "" for an ordinary port."""

    def __init__(
        self,
        access: AccessFiles,
        clock: Clock,
        *,
        is_tls: bool,
        link: str = "",
        recording_of: Callable[[str], Recording | None] = lambda _access_key: None,
        warnings: PolicyWarnings | None = None,
    ) -> None:
        self.access = access
        self.clock = clock
        self.link = link
        self.warnings = warnings or PolicyWarnings()
        self._is_tls = is_tls
        self._recording_of = recording_of
        self.refresh()
        access.listeners.append(self.refresh)

    def refresh(self) -> None:
        """Switch to the current files and recordings."""
        self.version = AccessVersion(self.access.accounts, self.access.endpoint_policy(self.link))

    def verify(
        self,
        method: bytes,
        path: bytes,
        headers: Sequence[tuple[bytes, bytes]],
        body: bytes,
        *,
        service: str,
        source_ip: str,
    ) -> Login:
        """Check the signature of a whole request. Raises DynamoError."""
        return self.log_in(self.read(method, path, headers, service), body_hash(body), source_ip)

    def read(self, method: bytes, path: bytes, headers: Sequence[tuple[bytes, bytes]], service: str) -> Signature:
        """Parse the signature from a request's path and headers, without verifying it. Raises DynamoError."""
        return read_signature(method, path, headers, service=service, now_ms=self.clock.wall_ms())

    def check_key(self, signature: Signature) -> None:
        """Raise DynamoError if the access key or session token is invalid. This does not need the request's body."""
        identify(self.version.accounts, signature.access_key, signature.token)

    def log_in(self, signature: Signature, hash_of_body: str, source_ip: str) -> Login:
        """Verify a signature with the secret of its access key. Raises DynamoError."""
        version, user_agent = self.version, signature.user_agent[:USER_AGENT_CHARACTERS_MAX]
        known = version.callers.get((signature.access_key, signature.token, source_ip, user_agent))
        identity = known[0] if known else identify(version.accounts, signature.access_key, signature.token)
        signature.check(identity.secret, hash_of_body)
        identity.check_expiry(self.clock.wall_ms())
        return Login(signature.access_key, signature.region, source_ip, signature.token, identity.secret, user_agent)

    def caller_of(self, login: Login) -> Caller:
        """Return the login's caller. Raises DynamoError once its key has been removed or replaced, or has expired."""
        version, key = self.version, (login.access_key, login.token, login.source_ip, login.user_agent)
        if (known := version.callers.get(key)) is None:
            if len(version.callers) >= CALLERS_MAX:
                version.callers.clear()
            known = version.callers[key] = self._resolve(version, login)
        identity, caller = known
        if not hmac.compare_digest(identity.secret.encode(), login.secret.encode()):
            raise unrecognized_client()
        identity.check_expiry(self.clock.wall_ms())
        return caller

    def _resolve(self, version: AccessVersion, login: Login) -> tuple[Identity, Caller]:
        identity = identify(version.accounts, login.access_key, login.token)
        context: dict[str, tuple[str, ...]] = {"aws:securetransport": ("true" if self._is_tls else "false",)}
        if self.link:
            context["aws:sourcevpce"] = (self.link,)
        if login.source_ip:
            # A dual-stack socket reports IPv4 clients in IPv6 form.
            address = login.source_ip.removeprefix("::ffff:") if "." in login.source_ip else login.source_ip
            context["aws:vpcsourceip" if self.link else "aws:sourceip"] = (address.partition("%")[0],)
        if login.user_agent:
            context["aws:useragent"] = (login.user_agent,)
        if identity.grant.role:
            context |= session_keys(identity.grant.issued_ms)
        recording = self._recording_of(login.access_key)
        return identity, Caller(identity.principal, context, version.endpoint_policy, recording, grant=identity.grant)
