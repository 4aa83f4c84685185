"""The fast path for signed requests on a connection whose previous request was verified. Pure.

Invariant: this module never rejects a request, and accepts only what access.signatures would accept. Everything else
goes through the HTTP parser to that verifier, which also produces the errors.
"""

import re
from collections.abc import Callable
from hashlib import sha256
from hmac import compare_digest
from typing import Final

from access.callers import Caller
from access.signatures import CLOCK_SKEW_MS_MAX, Signature, time_ms
from access.signing import ALGORITHM, signing_key
from router.http.fast_path import HEAD_BYTES_MAX, FastRequest

# Header names in the order of their regex groups, which follow the two groups of Authorization.
_NAMES: Final = (
    *("x-amz-target", "host", "content-length", "accept-encoding", "x-amz-date", "x-amz-security-token"),
    *("content-type", "user-agent", "amz-sdk-invocation-id", "amz-sdk-request", "x-amz-user-agent"),
    *("x-amz-content-sha256", "accept"),
)
_POSITIONS: Final = {name: position for position, name in enumerate(_NAMES, start=2)}
# Single spaces only, so that a value is its own canonical form.
_VALUE: Final = r"[!-~]++(?: [!-~]++)*+"
_VALUES: Final = {"content-length": r"[0-9]{1,9}+", "x-amz-target": r"DynamoDB[!-~]++"}
_SIGNATURE: Final = r"[0-9a-f]{64}"


def _line(name: str) -> str:
    """Return a regex for one header, with each word capitalized or not. A second occurrence does not match."""
    spelling = "-".join(f"[{word[0].upper()}{word[0]}]{word[1:]}" for word in name.split("-"))
    return f"{spelling}: (?({_POSITIONS[name] + 1})(?!))({_VALUES.get(name, _VALUE)})"


_HEAD: Final = re.compile(
    (
        r"POST / HTTP/1\.1\r\n(?:(?:"
        r"[Aa]uthorization: (?(1)(?!))AWS4-HMAC-SHA256 (Credential=[!-+\--~]++, SignedHeaders=[a-z0-9;-]++)"
        f", Signature=({_SIGNATURE})|"
        + "|".join([_line(name) for name in _NAMES])
        + r"|[Cc]onnection: [Kk]eep-[Aa]live)\r\n){1,20}+\r\n"
    ).encode()
).match

# The validators of the values at positions 1 (the signature) and up.
_IS_VALUE: Final[list[Callable[[bytes], object]]] = [
    re.compile(pattern.encode()).fullmatch for pattern in [_SIGNATURE, *[_VALUES.get(name, _VALUE) for name in _NAMES]]
]


class _Head:
    """The headers of a connection's latest request. Only the lines that change, usually two or three, are reparsed."""

    def __init__(self, signed_positions: list[int]) -> None:
        # The groups of _HEAD.
        self.values: list[bytes] = []
        self.has_new_signed_value = True
        self._is_signed = [position in signed_positions for position in range(len(_NAMES) + 2)]
        self._lines: list[bytes] = []
        # For each line: its value's index in `values`, and the text before the value. Index 0 means a fixed line.
        self._positions: list[int] = []
        self._prefixes: list[bytes] = []

    def read(self, data: bytes) -> int:
        """Update `values` from the headers in `data`. Returns the offset of the body, or 0 if _HEAD does not match."""
        end = data.find(b"\r\n\r\n", 0, HEAD_BYTES_MAX)
        if end < 0:
            return 0
        lines = data[:end].split(b"\r\n")
        return end + 4 if self._update(lines) or self._parse(data, lines) else 0

    def _update(self, lines: list[bytes]) -> bool:
        known = self._lines
        if len(lines) != len(known):
            return False
        for number in range(len(lines)):
            line = lines[number]
            if line == known[number]:
                continue
            position, prefix = self._positions[number], self._prefixes[number]
            value = line[len(prefix) :]
            if not position or not line.startswith(prefix) or not _IS_VALUE[position - 1](value):
                return False
            known[number], self.values[position] = line, value
            if self._is_signed[position]:
                self.has_new_signed_value = True
        return True

    def _parse(self, data: bytes, lines: list[bytes]) -> bool:
        head = _HEAD(data, 0, HEAD_BYTES_MAX)
        if head is None:
            return False
        self.values, self._lines, self.has_new_signed_value = list(head.groups(b"")), lines, True
        self._positions, self._prefixes = [0] * len(lines), [b""] * len(lines)
        for position in range(1, len(self.values)):
            if value := self.values[position]:
                number = data.count(b"\r\n", 0, head.start(position + 1))
                self._positions[number], self._prefixes[number] = position, lines[number][: -len(value)]
        return True


class KnownSigner:
    """Quickly verifies requests that repeat an earlier request's credential, token, user agent and SignedHeaders."""

    def __init__(self, signature: Signature, secret: str, caller: Caller, expires_ms: int, region: str) -> None:
        self.caller = caller
        self.region = region
        self._expires_ms = expires_ms
        self._scope = signature.scope
        self._token = signature.token.encode("latin-1")
        self._user_agent = signature.user_agent.encode("latin-1")
        self._credential = _credential_of(signature)
        names = signature.signed_headers
        lines = "".join([f"{name}:%b\n" for name in names])
        self._template = f"POST\n/\n\n{lines}\n{';'.join(names)}\n".encode()
        self._signed_positions = [_POSITIONS[name] for name in names]
        self._head = _Head(self._signed_positions)
        # The hash of the canonical request up to its last line.
        self._canonical = sha256()
        # Compute the HMAC by hand: copying two prepared hashes takes half the time of the hmac module.
        key = signing_key(secret, signature.scope).ljust(64, b"\0")
        self._inner_pad = bytes([byte ^ 0x36 for byte in key])
        self._outer = sha256(bytes([byte ^ 0x5C for byte in key]))
        self._inner = sha256()
        self._date = b""
        self._date_ms = 0

    def is_for(self, signature: Signature, caller: Caller) -> bool:
        """Whether this signer was built for `caller` and for the credential in `signature`."""
        return caller is self.caller and _credential_of(signature) == self._credential

    def request(self, data: bytes, body_bytes_max: int, now_ms: int) -> FastRequest | None:
        """Parse `data` if it is exactly one request with a correct signature, or return None. Hot path."""
        head = self._head
        if not (body_start := head.read(data)):
            return None
        values, body = head.values, data[body_start:]
        target, host, length, date = values[2], values[3], values[4], values[6]
        if values[0] != self._credential or values[7] != self._token or not target or not host or not date:
            return None
        # The user agent must match, because it is one of the cached caller's condition keys.
        if values[9] != self._user_agent or not length or len(body) != int(length) or len(body) > body_bytes_max:
            return None
        if date != self._date and not self._set_date(date):
            return None
        if abs(now_ms - self._date_ms) > CLOCK_SKEW_MS_MAX or now_ms >= self._expires_ms:
            return None
        if head.has_new_signed_value:
            self._canonical = sha256(self._template % tuple([values[position] for position in self._signed_positions]))
            head.has_new_signed_value = False
        canonical, inner, outer = self._canonical.copy(), self._inner.copy(), self._outer.copy()
        canonical.update(sha256(body).hexdigest().encode())
        inner.update(canonical.hexdigest().encode())
        outer.update(inner.digest())
        if not compare_digest(outer.hexdigest().encode(), values[1]):
            return None
        return target, b"", host, values[5], body

    def _set_date(self, date: bytes) -> bool:
        text = date.decode()
        date_ms = time_ms(text)
        if date_ms is None or text[:8] != self._scope[:8]:
            return False
        self._date, self._date_ms = date, date_ms
        self._inner = sha256(self._inner_pad + f"{ALGORITHM}\n{text}\n{self._scope}\n".encode())
        return True


def _credential_of(signature: Signature) -> bytes:
    names = ";".join(signature.signed_headers)
    return f"Credential={signature.access_key}/{signature.scope}, SignedHeaders={names}".encode("latin-1")


def has_fast_path(signature: Signature) -> bool:
    """Whether a KnownSigner can check requests that are signed like this one."""
    names = signature.signed_headers
    service = signature.scope.split("/")[2]
    return service == "dynamodb" and "x-amz-target" in names and all(name in _POSITIONS for name in names)
