"""Scores agree with the plain formulas, stay finite, and do not depend on the other vectors of a page."""

from __future__ import annotations

import math
import random
import struct

import pytest

from node.evaluation.vector_scores import closest, unpacked

pytestmark = pytest.mark.unit

LARGEST = 3.4028234663852886e38


def packed(*floats: float) -> bytes:
    return struct.pack(f"<{len(floats)}f", *floats)


def plain_distance(function: str, *vectors: bytes) -> float:
    left, right = ([element for (element,) in struct.iter_unpack("<f", vector)] for vector in vectors)
    dot = math.fsum(a * b for a, b in zip(left, right, strict=True))
    cosine = dot / math.hypot(*left) / math.hypot(*right)
    return {"COSINE": 1 - cosine, "EUCLIDEAN": math.dist(left, right), "DOT_PRODUCT": -dot}[function]


@pytest.mark.parametrize("dimensions", [1, 3, 37, 1023, 4096])
@pytest.mark.parametrize("function", ["COSINE", "EUCLIDEAN", "DOT_PRODUCT"])
def test_a_score_depends_only_on_its_two_vectors(function: str, dimensions: int) -> None:
    draw = random.Random(dimensions)
    vectors = [packed(*[draw.uniform(-1, 1) for _ in range(dimensions)]) for _ in range(11)]
    ranked = closest(function, vectors[5], vectors, math.inf)
    assert len(ranked) == len(vectors)
    assert function == "DOT_PRODUCT" or (0.0, 5) in ranked
    for distance, position in ranked:
        assert distance == pytest.approx(plain_distance(function, vectors[5], vectors[position]), abs=1e-11)
        assert closest(function, vectors[5], [vectors[position]], math.inf) == [(distance, 0)]


@pytest.mark.parametrize(
    ("function", "left", "right", "distance"),
    [
        ("DOT_PRODUCT", (3e38, -3e38), (2, 2), 0.0),
        ("DOT_PRODUCT", (3e38, 3e38), (2, 2), -LARGEST),
        ("DOT_PRODUCT", (3e38, 3e38), (-2, -2), LARGEST),
        ("EUCLIDEAN", (3e38, 0), (-3e38, 0), LARGEST),
        ("COSINE", (3e38, 3e38), (-3e38, -3e38), 2.0),
        ("COSINE", (1e-45, 0), (1e-45, 0), 0.0),
        ("COSINE", (0, 0), (1, 2), 1.0),
        ("COSINE", (1, 2), (0, 0), 1.0),
    ],
)
def test_extreme_vectors(function: str, left: tuple[float], right: tuple[float], distance: float) -> None:
    assert closest(function, packed(*left), [packed(*right)], math.inf) == [(distance, 0)]


def test_floats_are_returned_as_their_shortest_decimals() -> None:
    texts = [element["N"] for element in unpacked(packed(1, 0.1, 0.123456789, 16777217))["L"]]
    assert texts == ["1.0", "0.1", "0.12345679", "16777216.0"]
