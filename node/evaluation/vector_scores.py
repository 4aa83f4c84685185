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
from runtime.offload import yield_core

_FLOAT: Final = np.dtype("<f4")
_SCORE_MAX: Final = float(np.finfo(_FLOAT).max)
# A block of this size fits in the CPU's cache, and allocating it causes no page faults under the interpreter lock.
_BLOCK_BYTES: Final = 128 * 1024

_Doubles = NDArray[np.float64]


def closest(function: str, target: bytes, vectors: Sequence[bytes], below: float) -> list[tuple[float, int]]:
    """Return the distance and position of each vector whose distance from `target` is less than `below`, in order.

    The distance is the score, negated for DOT_PRODUCT so that lower is always better.
    """
    query, count = _matrix([target]), _BLOCK_BYTES // len(target)
    blocks = []
    for at in range(0, len(vectors), count):
        if at:
            yield_core()
        blocks.append(_distances(function, _matrix(vectors[at : at + count]), query))
    distances = np.concatenate(blocks).clip(-_SCORE_MAX, _SCORE_MAX)
    positions = np.flatnonzero(distances < below)
    return sorted(zip(distances[positions].tolist(), positions.tolist(), strict=True))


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
