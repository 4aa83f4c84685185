"""Request bodies parse exactly as they do with orjson."""

import random

import orjson
import pytest

from router.operations.bodies import parse_body

pytestmark = pytest.mark.unit

VALUES = [
    *b"0 -0 -0.0 01 1. .1 1e2 1E+2 0.1 1e999 -1e999 1e-999 NaN Infinity null true True".split(),
    *(b"%d" % number for number in (2**63, 2**64 - 1, 2**64, -(2**63), -(2**63) - 1, 10**400)),
    *rb'"" "null" "\ud800" "\udc00" "\ud83d\ude00" "\u0000" "\x" "\/" {"a":1,"a":2} [1,] {} {1:2}'.split(),
    *(b'"%b"' % text for text in (b"\xff", b"\xed\xa0\x80", b"\xc0\x80", b"\n", b"\x7f", "é€😀".encode())),
    *(b"[" * depth + b"]" * depth for depth in (150, 300, 2000, 30_000)),
    *(b"", b"\xef\xbb\xbf{}", b"{} x", b"{}\0", b"\x0c{}", b" \t\r\n{}\n"),
]


def outcome(parse, body):
    try:
        return repr(parse(body))
    except orjson.JSONDecodeError:
        return "refused"


def test_unusual_and_corrupt_request_bodies_parse_the_same_as_with_orjson():
    rng = random.Random(1)
    for value in VALUES:
        intact = b'{"Key": {"k": [%b]}}' % value
        positions = [rng.randrange(len(intact)) for _ in range(30)]
        for body in (
            value,
            intact,
            *(intact[:position] + rng.randbytes(1) + intact[position + 1 :] for position in positions),
        ):
            assert outcome(parse_body, body) == outcome(orjson.loads, body), body
