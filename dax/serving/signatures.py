"""The signature of authorizeConnection: Signature Version 4 over a fixed request. Pure.

Invariant: the client's string to sign is never trusted. It must equal the one computed from its time and scope.
"""

from typing import Final

from access.signatures import Signature, check_scope, check_time
from access.signing import ALGORITHM, body_hash, canonical_head, string_to_sign
from dax.protocol.session import Authorization
from dynamo.errors import DynamoError
from router.http.authorization import CREDENTIAL_BYTES_MAX, DEFAULT_REGION, scope_of

# Shorter than over HTTP, because this signature covers no request, so a copy of it authorizes any request.
CLOCK_SKEW_MS_MAX: Final = 5 * 60 * 1000
EMPTY_BODY_HASH: Final = body_hash(b"")
# The Go client signs the second one.
_HOSTS: Final = ("dax.amazonaws.com", "https://dax.amazonaws.com")


def region_of(authorization: Authorization) -> str:
    """The region that an unchecked signature names, or the default region."""
    lines = authorization.string_to_sign[:CREDENTIAL_BYTES_MAX].split(b"\n")
    return scope_of(b"/" + lines[2]).region if len(lines) > 2 else DEFAULT_REGION


def read_signature(authorization: Authorization, now_ms: int) -> Signature:
    """Parse the signature and check its time and scope, but not yet its secret. Raises DynamoError."""
    given = authorization.string_to_sign.decode("latin-1")
    lines = given.split("\n")
    if len(lines) != 4 or lines[0] != ALGORITHM or lines[2].count("/") != 3:
        raise DynamoError("IncompleteSignatureException", f"The string to sign is not in the format of {ALGORITHM}.")
    _, signed_at, scope, _ = lines
    check_time(signed_at, None, now_ms, CLOCK_SKEW_MS_MAX)
    region = check_scope(scope, signed_at, "dax")
    for host in _HOSTS:
        headers = {"host": host, "x-amz-date": signed_at}
        head = canonical_head("POST", "/", (), headers.items())
        if given == string_to_sign(scope, signed_at, head + EMPTY_BODY_HASH):
            key, token = authorization.access_key_id, authorization.session_token or ""
            names, user_agent = tuple(headers), authorization.user_agent
            return Signature(key, region, scope, signed_at, names, token, head, authorization.signature, user_agent)
    raise DynamoError("InvalidSignatureException", f"The string to sign is not that of a connection to {_HOSTS[0]}.")
