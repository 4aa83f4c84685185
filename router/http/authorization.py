"""Extracts the region and the access key from a SigV4 Authorization header. Pure.

Invariant: nothing here raises, and a malformed header gives the default scope. A router that checks signatures takes
the region from the verified signature instead.
"""

from dataclasses import dataclass
from functools import lru_cache
from typing import Final

DEFAULT_REGION: Final = "us-east-1"
# The region becomes part of ARNs and catalog keys, so only accept names that an AWS region could have.
_REGION_CHARACTERS: Final = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")
_REGION_LENGTH_MAX: Final = 32
# Longer credentials are ignored.
CREDENTIAL_BYTES_MAX: Final = 512
_MARK: Final = b"Credential="


@dataclass(frozen=True, slots=True)
class CredentialScope:
    """The caller's access key, and the region that the request is addressed to."""

    access_key: str
    region: str


DEFAULT_SCOPE: Final = CredentialScope("", DEFAULT_REGION)


@lru_cache(maxsize=1024)
def scope_of(credential: bytes) -> CredentialScope:
    """Parse a credential of at most CREDENTIAL_BYTES_MAX. Malformed parts get their default values."""
    # AKID/20240101/us-east-1/dynamodb/aws4_request. The access key itself may contain slashes.
    parts = credential.decode("latin-1").rsplit("/", 4)
    if len(parts) != 5:
        return DEFAULT_SCOPE
    access_key, _date, region, _service, _terminator = parts
    if not region or len(region) > _REGION_LENGTH_MAX or not _REGION_CHARACTERS.issuperset(region):
        return CredentialScope(access_key, DEFAULT_REGION)
    return CredentialScope(access_key, region)


def parse_scope(authorization: bytes) -> CredentialScope:
    """Return the credential scope of a SigV4 Authorization header, or the default if it is missing or malformed."""
    start = authorization.find(_MARK)
    if start < 0:
        return DEFAULT_SCOPE
    start += len(_MARK)
    # Cache by the credential alone, which changes daily. The signature changes with every request.
    end = authorization.find(b",", start)
    credential = authorization[start:] if end < 0 else authorization[start:end]
    if len(credential) > CREDENTIAL_BYTES_MAX:
        return DEFAULT_SCOPE
    return scope_of(credential.strip())
