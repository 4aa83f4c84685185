"""Signature Version 4: the steps that signer and verifier share, and a signer for Trizone's own commands."""

import hmac
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import lru_cache
from hashlib import sha256
from typing import Final
from urllib.parse import quote, unquote_to_bytes

ALGORITHM: Final = "AWS4-HMAC-SHA256"
TERMINATOR: Final = "aws4_request"


@dataclass(frozen=True, slots=True)
class Credentials:
    """An access key. Temporary ones have a session token."""

    access_key: str
    secret: str = field(repr=False)
    token: str = field(default="", repr=False)


def timestamp(wall_ms: int) -> str:
    """A time in the format of X-Amz-Date."""
    return datetime.fromtimestamp(wall_ms // 1000, UTC).strftime("%Y%m%dT%H%M%SZ")


def body_hash(body: bytes) -> str:
    """The last line of a canonical request."""
    return sha256(body).hexdigest()


def query_pairs(query: str) -> list[tuple[str, str]]:
    """The parameters of a query string, in canonical encoding."""

    def encoded(text: str) -> str:
        return quote(unquote_to_bytes(text.replace("+", " ").encode("latin-1")), safe="")

    parts = (one.partition("=") for one in query.split("&") if one)
    return [(encoded(name), encoded(value)) for name, _, value in parts]


def normalized_path(path: str) -> str:
    """The path without empty segments, `.` and `..`. A trailing slash is kept."""
    if not path.startswith("/"):
        return path
    segments: list[str] = []
    for segment in path.split("/"):
        if segment == "..":
            del segments[-1:]
        elif segment not in ("", "."):
            segments.append(segment)
    return "/" + "/".join(segments) + ("/" if segments and path.endswith("/") else "")


def canonical_head(method: str, path: str, query: Iterable[tuple[str, str]], headers: Iterable[tuple[str, str]]) -> str:
    """Return the canonical request without the body hash, from the path as sent and the signed headers."""
    signed = [(name, " ".join(filter(None, value.replace("\t", " ").split(" ")))) for name, value in headers]
    lines = [
        method,
        quote(normalized_path(path).encode("latin-1")),
        "&".join(f"{name}={value}" for name, value in sorted(query)),
        *(f"{name}:{value}" for name, value in signed),
        "",
        ";".join(name for name, _ in signed),
    ]
    return "\n".join(lines) + "\n"


@lru_cache(maxsize=256)
def signing_key(secret: str, scope: str) -> bytes:
    """The key for one day, region and service. `scope` is `DATE/REGION/SERVICE/aws4_request`."""
    key = f"AWS4{secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode("latin-1"), "sha256")
    return key


def string_to_sign(scope: str, signed_at: str, canonical_request: str) -> str:
    return f"{ALGORITHM}\n{signed_at}\n{scope}\n{body_hash(canonical_request.encode('latin-1'))}"


def signature_of(secret: str, scope: str, signed_at: str, canonical_request: str) -> str:
    text = string_to_sign(scope, signed_at, canonical_request)
    return hmac.digest(signing_key(secret, scope), text.encode("latin-1"), "sha256").hex()


def sign(
    credentials: Credentials,
    method: str,
    path: str,
    headers: Mapping[str, str],
    body: bytes,
    *,
    region: str,
    service: str,
    now_ms: int,
) -> dict[str, str]:
    """Sign a request, and return all its headers. `headers` must include Host. `path` may have a query string."""
    signed_at = timestamp(now_ms)
    sent = {**headers, "X-Amz-Date": signed_at}
    if credentials.token:
        sent["X-Amz-Security-Token"] = credentials.token
    signed = sorted((name.lower(), value) for name, value in sent.items())
    path, _, query = path.partition("?")
    scope = f"{signed_at[:8]}/{region}/{service}/{TERMINATOR}"
    canonical = canonical_head(method, path, query_pairs(query), signed) + body_hash(body)
    sent["Authorization"] = (
        f"{ALGORITHM} Credential={credentials.access_key}/{scope}, "
        f"SignedHeaders={';'.join(name for name, _ in signed)}, "
        f"Signature={signature_of(credentials.secret, scope, signed_at, canonical)}"
    )
    return sent
