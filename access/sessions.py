"""Temporary credentials. The session token contains the whole session, encrypted, so every router can verify it.

Invariant: a token names a role or an access key, never its policies. A change of the access file therefore applies to
existing sessions.
"""

import secrets
from base64 import b32encode, b64decode, b64encode
from dataclasses import asdict, dataclass, field
from typing import Any, Final

import orjson

from access.accounts import SESSION_S_MAX, Accounts
from access.callers import Principal
from access.policy import InvalidPolicy, parse_policy
from access.signatures import unrecognized_client
from access.signing import Credentials
from dynamo.errors import DynamoError
from runtime.ciphers import NotAuthentic, RandomBytes, decrypt, derive_key, encrypt

NEVER_MS: Final = 1 << 62


@dataclass(frozen=True, slots=True)
class Grant:
    """The source of a credential's permissions: a session of `role`, or the long-term access key `parent_key`."""

    expires_ms: int
    role: str = ""
    session_name: str = ""
    # The session policy as JSON. Empty if there is none.
    policy: str = ""
    parent_key: str = ""
    # A fingerprint of the secret of `parent_key`, so that replacing the secret revokes this grant.
    parent_check: str = field(default="", repr=False)
    # When the session of a role began.
    issued_ms: int = 0
    # Session tags. The transitive ones pass on to the sessions that this one starts.
    tags: dict[str, str] = field(default_factory=dict)
    transitive_tags: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Identity:
    """The owner of an access key, according to one version of the access file."""

    principal: Principal
    grant: Grant
    secret: str = field(repr=False)

    def check_expiry(self, now_ms: int) -> None:
        """Raises ExpiredTokenException."""
        if now_ms >= self.grant.expires_ms:
            raise DynamoError("ExpiredTokenException", "The security token included in the request is expired")


def _token_key(session_secret: str) -> bytes:
    return derive_key(session_secret.encode(), b"session tokens")


def _fingerprint_of(secret: str) -> str:
    return derive_key(secret.encode(), b"parent key").hex()[:32]


def _members_of(grant: Grant) -> dict[str, Any]:
    members = {name: value for name, value in asdict(grant).items() if value != {}}
    issued_ms = members.pop("issued_ms")
    if grant.role:
        # The session of a role has no parent key, so this member carries its issue time.
        members["parent_check"] = str(issued_ms or "")
    return members


def _grant_of(members: dict[str, Any]) -> Grant:
    if members["role"]:
        # A token from an earlier release may have no issue time. Assume the earliest, so that revocations apply.
        issued_ms = int(members.pop("parent_check") or members["expires_ms"] - SESSION_S_MAX * 1000)
        return Grant(**members, issued_ms=issued_ms)
    return Grant(**members)


def issue(
    session_secret: str, grant: Grant, access_key: str = "", random_bytes: RandomBytes = secrets.token_bytes
) -> Credentials:
    """New credentials for a grant, by default with a random access key ID."""
    access_key = access_key or "ASIA" + b32encode(random_bytes(10)).decode()
    secret = b64encode(random_bytes(30)).decode()
    content = orjson.dumps([secret, _members_of(grant)])
    sealed = encrypt(_token_key(session_secret), content, access_key.encode(), random_bytes)
    return Credentials(access_key, secret, b64encode(sealed).decode())


def role_credentials(
    accounts: Accounts, role_name: str, session_name: str, expires_ms: int, issued_ms: int = 0
) -> Credentials:
    """Credentials of a role, without a check of its trust policy."""
    return issue(accounts.session_secret, Grant(expires_ms, role_name, session_name, issued_ms=issued_ms))


def identify(accounts: Accounts, access_key: str, token: str) -> Identity:
    """Return the owner of the credentials, without checking their expiry. Raises UnrecognizedClientException."""
    if not token:
        if (key := accounts.keys.get(access_key)) is None:
            raise unrecognized_client()
        grant = Grant(NEVER_MS, parent_key=access_key, parent_check=_fingerprint_of(key.secret))
        return Identity(key.principal, grant, key.secret)
    try:
        sealed = b64decode(token, validate=True)
        secret, members = orjson.loads(decrypt(_token_key(accounts.session_secret), sealed, access_key.encode()))
        grant = _grant_of(members)
        return Identity(_principal_of(accounts, grant), grant, secret)
    except ValueError, TypeError, KeyError, NotAuthentic, InvalidPolicy:
        raise unrecognized_client() from None


def _principal_of(accounts: Accounts, grant: Grant) -> Principal:
    """Return the grant's principal. Raises KeyError if its role or key was removed, or the key's secret changed."""
    if grant.role:
        policy = parse_policy(orjson.loads(grant.policy), "session", "the session policy") if grant.policy else None
        return accounts.roles[grant.role].session(grant.session_name, policy, grant.tags | grant.transitive_tags)
    key = accounts.keys[grant.parent_key]
    if _fingerprint_of(key.secret) != grant.parent_check:
        raise KeyError(grant.parent_key)
    return key.principal
