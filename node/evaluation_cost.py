"""Estimates how long it takes to evaluate expressions and items, without decoding them. Pure.

Used by node.leader.evaluator and node.ranges to decide what must not run on the event loop. The unit is about a
microsecond. Estimates count bytes and punctuation, so they are the same on every machine and in the simulation.
"""

from __future__ import annotations

from typing import Final

from dynamo.limits import EXPRESSION_BYTES_MAX

# Anything that is estimated at more than this runs in a thread.
INLINE_WORK_MAX: Final = 20_000

_BYTES_PER_UNIT: Final = 256
_WORK_PER_PARSED_BYTE: Final = 2
# So many clauses or actions can cost as much as one more pass over the item.
_TERMS_PER_PASS: Final = 4


def json_work(encoded: bytes) -> int:
    """One pass over an item or over the values of a request. It is never much more than the length in bytes."""
    return encoded.count(b"{") + encoded.count(b",") + len(encoded) // _BYTES_PER_UNIT


def expression_work(expressions: bytes) -> tuple[int, int]:
    """The work of `Operation.expressions` without an item, and how many passes they may make over an item."""
    # The router puts the texts first: at most two, unless they are translations of legacy parameters.
    texts = expressions[: 2 * EXPRESSION_BYTES_MAX].partition(b'"names":')[0].partition(b'"values":')[0]
    passes = 1 + (texts.count(b"(") + texts.count(b",")) // _TERMS_PER_PASS
    # Each line of a translation is a clause or an action.
    parsed_bytes = len(texts) + 8 * expressions.count(b"\\n")
    return _WORK_PER_PARSED_BYTE * parsed_bytes + passes * json_work(expressions), passes
