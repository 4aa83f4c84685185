"""Parses request bodies with the same result as `orjson.loads`, but usually without calling it. Pure.

orjson creates strings with AVX-512 instructions where it can. On Skylake and Cascade Lake Xeons, these lower the core's
clock for a while, so one call per request slows the router and its neighbours by about a fifth (docs/decisions/0028).
"""

from __future__ import annotations

from typing import Any

import orjson
from pydantic_core import from_json


def parse_body(body: bytes) -> Any:
    """Raises orjson.JSONDecodeError. Hot path."""
    try:
        parsed = from_json(body, allow_inf_nan=False, cache_strings="keys")
        # The parsers differ on numbers that do not fit into 64 bits or are not finite. Encoding finds both quickly:
        # it fails for the former, and writes the latter as null.
        if b"null" not in orjson.dumps(parsed):
            return parsed
    except (ValueError, TypeError):
        pass
    return orjson.loads(body)
