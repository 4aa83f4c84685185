"""Estimates how long it takes to evaluate expressions and items, without decoding them. Pure.

Used by node.leader.evaluator and node.evaluation.range_pages to decide what must not run on the event loop. The unit is
about a microsecond. Estimates count bytes and punctuation, so they are the same on every machine and in the simulation.
"""

from typing import Final

from dynamo.limits import EXPRESSION_BYTES_MAX

# Anything that is estimated at more than this runs in a thread.
INLINE_WORK_MAX: Final = 20_000

_BYTES_PER_UNIT: Final = 256
_WORK_PER_PARSED_BYTE: Final = 2
# This many clauses or actions can cost as much as one more pass over the item.
_TERMS_PER_PASS: Final = 4


def json_work(encoded: bytes) -> int:
    """Estimate the work of one pass over an item or a request's values. It never greatly exceeds the byte count."""
    return encoded.count(b"{") + encoded.count(b",") + len(encoded) // _BYTES_PER_UNIT


def expression_work(expressions: bytes) -> tuple[int, int]:
    """Estimate the work of evaluating `Operation.expressions`.

    Returns the work that is independent of the item, and the number of passes that the expressions make over the item.
    """
    # The router puts the expression texts first. There are at most two, unless translated from legacy parameters.
    texts = expressions[: 2 * EXPRESSION_BYTES_MAX].partition(b'"names":')[0].partition(b'"values":')[0]
    passes = 1 + (texts.count(b"(") + texts.count(b",")) // _TERMS_PER_PASS
    # In an expression translated from legacy parameters, each line is a clause or an action.
    parsed_bytes = len(texts) + 8 * expressions.count(b"\\n")
    return _WORK_PER_PARSED_BYTE * parsed_bytes + passes * json_work(expressions), passes
