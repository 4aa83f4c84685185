"""Content codings (RFC 9110, 8.4 and 12.5.3): compressed request bodies and responses. Pure.

A decompressed body has the same size limit as a plain one, and decompression stops at that limit.
"""

import re
import zlib
from functools import lru_cache

from dynamo.errors import DynamoError, serialization
from runtime.compression import GZIP_FORMAT, ZLIB_FORMAT, Corrupt, gunzip, inflate

# The maximum number of codings applied to one body.
CODINGS_MAX = 2
# In order of preference.
_RESPONSE_FORMATS = {b"gzip": GZIP_FORMAT, b"deflate": ZLIB_FORMAT}
_DECODERS = {b"gzip": gunzip, b"x-gzip": gunzip, b"deflate": inflate}
# Responses are repetitive JSON. The fastest level shrinks them to a tenth, and higher levels cost more than they save.
_LEVEL = 1
_NUMBER = re.compile(rb"-?(?:\d+\.?\d*|\.\d+)")


def compress(body: bytes, coding: bytes) -> bytes:
    return zlib.compress(body, _LEVEL, _RESPONSE_FORMATS[coding])


@lru_cache(maxsize=64)
def response_coding(accept_encoding: bytes) -> bytes:
    """Choose the coding of large responses from an Accept-Encoding header. Returns b"" for no compression.

    As in DynamoDB, the highest weight wins, and a tie goes to the first name, with `*` last. `identity` is ignored.
    """
    entries = [part.partition(b";") for part in accept_encoding.lower().split(b",")]
    weighted = [(name.strip(), _weight(parameters)) for name, _, parameters in entries]
    offers = [(name, weight) for name, weight in weighted if name in _RESPONSE_FORMATS]
    unnamed = [coding for coding in _RESPONSE_FORMATS if coding not in dict(offers)]
    offers += [(coding, weight) for name, weight in weighted if name == b"*" for coding in unnamed]
    coding, weight = max(offers, key=lambda offer: offer[1], default=(b"", 0.0))
    return coding if weight > 0 else b""


def _weight(parameters: bytes) -> float:
    """Return the first `q` parameter, capped at 1. A missing or non-numeric value counts as 1."""
    text = parameters.partition(b"q=")[2].partition(b";")[0].strip()
    return min(float(text), 1.0) if _NUMBER.fullmatch(text) else 1.0


def request_codings(content_encoding: bytes) -> list[bytes]:
    """Return the codings of a Content-Encoding header in decoding order. Raises DynamoError if it is unsupported."""
    names = [name.strip() for name in reversed(content_encoding.lower().split(b","))]
    codings = [name for name in names if name not in (b"", b"identity")]
    if any(coding not in _DECODERS for coding in codings):
        raise _unsupported("Content-Encoding must be gzip, deflate or identity")
    if len(codings) > CODINGS_MAX:
        raise _unsupported(f"Content-Encoding may list at most {CODINGS_MAX} codings")
    return codings


def decompress(body: bytes, codings: list[bytes], bytes_max: int) -> bytes:
    """Return the decoded body. Raises DynamoError or runtime.compression.TooLarge."""
    for coding in codings:
        try:
            body = _DECODERS[coding](body, bytes_max)
        except Corrupt as error:
            raise serialization(f"The request body is not valid {coding.decode()}: {error}") from error
    return body


def _unsupported(message: str) -> DynamoError:
    return DynamoError("UnsupportedMediaTypeException", message, status=415)
