"""Parses a complete, typical request from an AWS SDK or load generator with one regular expression. Pure.

Each socket read is tried here first, because httptools' callback for every header costs more than all other HTTP
handling. Invariant: a request that is accepted here means the same to httptools. Anything else (another method, an
unknown header, a partial request, several requests) is left to httptools.
"""

import re
from typing import Final

# Requests with longer headers are left to httptools and its limits.
HEAD_BYTES_MAX: Final = 4 * 1024

# Matches header names in both usual capitalizations, and captures the values that a response depends on. Every
# repetition is possessive, so matching takes one pass without backtracking.
_HEAD: Final = re.compile(
    rb"""
    POST\ /\ HTTP/1\.1\r\n
    (?:(?:
      [Xx]-[Aa]mz-[Tt]arget:\ ([!-~]++)
    | [Aa]uthorization:\ AWS4-HMAC-SHA256\ Credential=([!-+\--~]{1,512}+),[ -~]++
    | [Hh]ost:\ ([!-~]++)
    | [Cc]ontent-[Ll]ength:\ (?(4)(?!))([0-9]{1,9}+)  # once
    | [Aa]ccept-[Ee]ncoding:\ (?(5)(?!))([!-~][ -~]*+)  # once
    | (?: [Cc]ontent-[Tt]ype | [Uu]ser-[Aa]gent | [Aa]ccept
        | [Xx]-[Aa]mz-(?: [Dd]ate | [Ss]ecurity-[Tt]oken | [Uu]ser-[Aa]gent | [Cc]ontent-[Ss]ha256 )
        | [Aa]mz-[Ss]dk-(?: [Ii]nvocation-[Ii]d | [Rr]equest )
      ):\ [!-~][ -~]*+
    | [Cc]onnection:\ [Kk]eep-[Aa]live
    )\r\n){1,50}+
    \r\n
    """,
    re.VERBOSE,
).match


# (X-Amz-Target, credential, Host, Accept-Encoding, body), with b"" for a missing value.
FastRequest = tuple[bytes, bytes, bytes, bytes, bytes]


def fast_request(data: bytes, body_bytes_max: int) -> FastRequest | None:
    """Parse `data` if it is exactly one complete, typical request. Otherwise return None."""
    head = _HEAD(data, 0, HEAD_BYTES_MAX)
    if head is None:
        return None
    target, credential, host, length, accepted = head.groups(b"")
    begin = head.end()
    size = len(data) - begin
    if not length or not host or size != int(length) or size > body_bytes_max:
        return None
    return target, credential, host, accepted, data[begin:]
