"""Scores packed vectors. This is the only module that imports NumPy, and a node imports it at its first search.

A matrix product in single precision gives a lower bound for each distance. Only the entries whose bound could put them
among the best are then filtered and scored, in double precision.

Invariant: a score depends only on the two vectors, not on the other rows that are scored with them. A matrix product
cannot give such scores, because BLAS sums the rows of a matrix in different orders.
"""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import accumulate
from typing import Final, NamedTuple

import numpy as np
import orjson
from numpy.typing import NDArray

from dynamo.values import AttributeValue
from node.machine.vector_cache import Block
from runtime.offload import yield_core
from wire import data_pb2

_FLOAT: Final = np.dtype("<f4")
_SCORE_MAX: Final = float(np.finfo(_FLOAT).max)
# Twice the most that one operation in single precision can lose to rounding (relative), and to underflow (absolute).
_ROUNDING: Final = 2.0**-23
_UNDERFLOW: Final = 2.0**-124
# More than the relative error of a sum of 4,096 squares in double precision.
_DOUBLE_ROUNDING: Final = 1e-11
# The number of entries that are scored together.
_ROUND_ENTRIES: Final = 16

_Doubles = NDArray[np.float64]


class Match(NamedTuple):
    distance: float  # the score, negated for DOT_PRODUCT so that lower is always better
    position: int
    attributes: bytes
    vector: bytes


def closest(search: data_pb2.VectorSearch, blocks: Sequence[Block], is_wanted: Callable[[bytes], bool]) -> list[Match]:
    """Return the best entries that are closer than `search.below` and whose attributes are wanted, best first."""
    function, width, query = search.distance, len(search.vector), _matrix([search.vector])
    blocks = [block for block in blocks if block.attributes]
    firsts = [0, *accumulate(len(block.attributes) for block in blocks)]
    bounds = _lower_bounds(function, blocks, query)
    positions = np.flatnonzero(bounds < search.below)
    positions = positions[np.argsort(bounds[positions])]
    best: list[Match] = []
    for at in range(0, len(positions), _ROUND_ENTRIES):
        if len(best) == search.top_k and bounds[positions[at]] > best[-1].distance:
            break
        entries = []
        for position in positions[at : at + _ROUND_ENTRIES].tolist():
            number = bisect_right(firsts, position) - 1
            block, row = blocks[number], position - firsts[number]
            if is_wanted(block.attributes[row]):
                entries.append((position, block.attributes[row], block.vectors[row * width : (row + 1) * width]))
        if entries:
            distances = _distances(function, _matrix([entry[2] for entry in entries]), query)
            scored = zip(distances.clip(-_SCORE_MAX, _SCORE_MAX).tolist(), entries, strict=True)
            best += [Match(distance, *entry) for distance, entry in scored if distance < search.below]
            best = sorted(best)[: search.top_k]
    return best


def _lower_bounds(function: str, blocks: Sequence[Block], query: _Doubles) -> _Doubles:
    """Return a number for each entry that is not greater than its distance from `query`."""
    dimensions, query_square = query.shape[1], float(_dots(query, query)[0])
    direction = (query[0] / (query_square**0.5 or 1.0)).astype(_FLOAT)
    products: list[NDArray[np.float32]] = []
    with np.errstate(all="ignore"):
        for block in blocks:
            if products:
                yield_core()
            rows = np.frombuffer(block.vectors, _FLOAT).reshape(-1, dimensions)
            if block.squares is None:
                block.squares = np.einsum("ij,ij->i", rows, rows, dtype=np.float64)
            products.append(rows @ direction)
    squares = np.concatenate([block.squares for block in blocks])
    lengths, estimates = np.sqrt(squares), np.concatenate(products).astype(np.float64)
    # An upper bound on the exact product of each vector and `direction`. After an overflow, that is its length.
    extents = np.where(np.isfinite(estimates), estimates, lengths)
    extents += (dimensions + 2) * (_ROUNDING * lengths + _UNDERFLOW)
    if function == "DOT_PRODUCT":
        bounds = -extents * query_square**0.5
    elif function == "EUCLIDEAN":
        sums = (squares + query_square) * (1.0 - _DOUBLE_ROUNDING)
        bounds = np.sqrt(np.maximum(0.0, sums - 2.0 * extents * query_square**0.5))
    else:
        bounds = 1.0 - extents / np.where(lengths > 0.0, lengths, 1.0)
    clipped: _Doubles = bounds.clip(-_SCORE_MAX, _SCORE_MAX)
    return clipped


def _matrix(vectors: Sequence[bytes]) -> _Doubles:
    # Single precision would overflow for large elements, and give NaN for [3e38, -3e38] · [2, 2].
    return np.frombuffer(b"".join(vectors), _FLOAT).astype(np.float64).reshape(len(vectors), -1)


def _distances(function: str, rows: _Doubles, query: _Doubles) -> _Doubles:
    if function == "DOT_PRODUCT":
        return -_dots(rows, query)
    if function == "EUCLIDEAN":
        rows -= query
        return np.sqrt(_dots(rows, rows))
    # With a single square root, the cosine of identical vectors is exactly 1. That of a zero vector counts as 0.
    lengths = np.sqrt(_dots(rows, rows) * _dots(query, query))
    return np.clip(1.0 - _dots(rows, query) / np.where(lengths > 0.0, lengths, 1.0), 0.0, 2.0)


def _dots(left: _Doubles, right: _Doubles) -> _Doubles:
    products: _Doubles = np.einsum("ij,ij->i", left, right)
    return products


def unpacked(vector: bytes) -> AttributeValue:
    """Convert a packed vector to a list of numbers, each the shortest decimal that identifies its float."""
    listed = orjson.dumps(np.frombuffer(vector, _FLOAT), option=orjson.OPT_SERIALIZE_NUMPY)
    return {"L": [{"N": text} for text in listed[1:-1].decode().split(",")]}
