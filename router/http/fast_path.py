"""One whole request as AWS SDKs and load generators send it, taken apart in one step.

Called by router.http.protocol for what one read brought, before its parser sees it: a parser that calls back for every
header costs more than all else that HTTP does. Pure. Invariant: what is taken here means the same to the parser, and
whatever could mean anything else (another method, an unknown header, a piece of a request, two of them) is left to it.
"""

from __future__ import annotations

import re
from typing import Final

# Longer heads are left to the parser and its limits.
HEAD_BYTES_MAX: Final = 4 * 1024

# Headers are named as clients write them, in both usual ways of capitals. Groups: what an answer depends on. Nothing is
# tried twice (every repetition is possessive), so the work is one pass over the head.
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


# Target and credential (b"" when they are not there), the Host header, Accept-Encoding (b"" likewise),
# the body.
FastRequest = tuple[bytes, bytes, bytes, bytes, bytes]


def fast_request(data: bytes, body_bytes_max: int) -> FastRequest | None:
    """The request that `data` is, when it is one whole usual request and nothing else."""
    head = _HEAD(data, 0, HEAD_BYTES_MAX)
    if head is None:
        return None
    target, credential, host, length, accepted = head.groups(b"")
    begin = head.end()
    size = len(data) - begin
    if not length or not host or size != int(length) or size > body_bytes_max:
        return None
    return target, credential, host, accepted, data[begin:]
