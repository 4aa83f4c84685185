"""Scores packed vectors. This is the only module that imports NumPy, and a node imports it at its first search.

Invariant: a score depends only on the two vectors, not on the other rows that are scored with them. A matrix product
would break this, because BLAS sums the rows of a matrix in different orders.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
import orjson
from numpy.typing import NDArray

from dynamo.values import AttributeValue

_FLOAT: Final = np.dtype("<f4")
_SCORE_MAX: Final = float(np.finfo(_FLOAT).max)

_Doubles = NDArray[np.float64]


def closest(function: str, target: bytes, vectors: Sequence[bytes], below: float) -> list[tuple[float, int]]:
    """Return the distance and position of each vector whose distance from `target` is less than `below`, in order.

    The distance is the score, negated for DOT_PRODUCT so that lower is always better.
    """
    # Single precision would overflow for large elements, and give NaN for [3e38, -3e38] · [2, 2].
    query = np.frombuffer(target, _FLOAT).astype(np.float64).reshape(1, -1)
    rows = np.frombuffer(b"".join(vectors), _FLOAT).astype(np.float64).reshape(len(vectors), query.size)
    distances = _distances(function, rows, query).clip(-_SCORE_MAX, _SCORE_MAX)
    positions = np.flatnonzero(distances < below)
    return sorted(zip(distances[positions].tolist(), positions.tolist(), strict=True))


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
