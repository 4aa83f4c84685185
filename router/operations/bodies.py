"""Parses request bodies with the same result as `orjson.loads`, but usually without calling it. Pure.

orjson creates strings with AVX-512 instructions where it can. On Skylake and Cascade Lake Xeons, these lower the core's
clock for a while, so one call per request slows down everything that runs on the core (docs/decisions/0028).
"""

from typing import Any, Final

import msgspec
import orjson

_decode: Final = msgspec.json.Decoder().decode
# A shorter body cannot exceed orjson's limit of 1,024 levels.
_SHALLOW_BYTES_MAX: Final = 2000
_DIGITS_TO_ZERO: Final = bytes.maketrans(b"123456789", b"0" * 9)
_LONG_NUMBER: Final = b"0" * 19


def parse_body(body: bytes) -> Any:
    """Raises orjson.JSONDecodeError. Hot path."""
    try:
        parsed = _decode(body)
        # The parsers differ on very deep nesting, and on integers of more than 64 bits. Encoding fails for both.
        if len(body) > _SHALLOW_BYTES_MAX or _LONG_NUMBER in body.translate(_DIGITS_TO_ZERO):
            orjson.dumps(parsed)
    except msgspec.DecodeError, ValueError, TypeError, RecursionError:
        return orjson.loads(body)
    return parsed
