"""Scores agree with the plain formulas, stay finite, and do not depend on the other vectors of a page."""

import math
import random
import struct

import pytest

from node.evaluation import vector_scores
from node.evaluation.vector_scores import unpacked
from node.machine.vector_cache import Block
from wire import data_pb2

pytestmark = pytest.mark.unit

LARGEST = 3.4028234663852886e38


def packed(*floats: float) -> bytes:
    return struct.pack(f"<{len(floats)}f", *floats)


def closest(function, target, vectors, below=math.inf, top_k=1000, is_wanted=bool):
    """Search blocks of seven vectors. An entry's attributes are its position."""
    search = data_pb2.VectorSearch(distance=function, vector=target, top_k=top_k, below=below)
    positions = [b"%d" % at for at in range(len(vectors))]
    blocks = [
        Block(b"", b"", positions[at : at + 7], b"".join(vectors[at : at + 7])) for at in range(0, len(vectors), 7)
    ]
    return [(match.distance, int(match.attributes)) for match in vector_scores.closest(search, blocks, is_wanted)]


def plain_distance(function: str, *vectors: bytes) -> float:
    left, right = ([element for (element,) in struct.iter_unpack("<f", vector)] for vector in vectors)
    dot = math.fsum(a * b for a, b in zip(left, right, strict=True))
    cosine = dot / math.hypot(*left) / math.hypot(*right)
    return {"COSINE": 1 - cosine, "EUCLIDEAN": math.dist(left, right), "DOT_PRODUCT": -dot}[function]


@pytest.mark.parametrize("dimensions", [1, 3, 37, 1023, 4096])
@pytest.mark.parametrize("function", ["COSINE", "EUCLIDEAN", "DOT_PRODUCT"])
def test_score_of_a_vector_does_not_depend_on_the_other_candidates(function: str, dimensions: int) -> None:
    rng = random.Random(dimensions)
    vectors = [packed(*[rng.uniform(-1, 1) for _ in range(dimensions)]) for _ in range(11)]
    ranked = closest(function, vectors[5], vectors)
    assert len(ranked) == len(vectors)
    assert function == "DOT_PRODUCT" or (0.0, 5) in ranked
    for distance, position in ranked:
        assert distance == pytest.approx(plain_distance(function, vectors[5], vectors[position]), abs=1e-11)
        assert closest(function, vectors[5], [vectors[position]]) == [(distance, 0)]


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
def test_extreme_and_zero_vectors_have_finite_scores(
    function: str, left: tuple[float], right: tuple[float], distance: float
) -> None:
    assert closest(function, packed(*left), [packed(*right)]) == [(distance, 0)]


@pytest.mark.parametrize("scale", [1e-44, 1e-30, 1.0, 1e19, 1.5e38])
@pytest.mark.parametrize("function", ["COSINE", "EUCLIDEAN", "DOT_PRODUCT"])
def test_float32_rounding_does_not_change_the_top_k_results(function: str, scale: float) -> None:
    """The vectors differ by about as much as single precision loses, so their estimates are in the wrong order."""
    rng = random.Random(scale)
    centre = [rng.uniform(-2, 2) * scale for _ in range(64)]
    vectors = [packed(*[x * (1 + rng.uniform(-2e-7, 2e-7)) for x in centre]) for _ in range(90)] + [bytes(256)]
    for target in (vectors[3], packed(*[rng.uniform(-1, 1) for _ in centre]), bytes(256)):
        everything = closest(function, target, vectors)
        assert len(everything) == len(vectors)
        assert closest(function, target, vectors, top_k=3) == everything[:3]
        below = everything[40][0]
        assert closest(function, target, vectors, below) == [match for match in everything if match[0] < below]
        odd = [match for match in everything if match[1] % 2]
        assert closest(function, target, vectors, top_k=5, is_wanted=lambda position: int(position) % 2) == odd[:5]


def test_filter_is_not_evaluated_for_vectors_that_cannot_reach_the_top_k() -> None:
    filtered: list[bytes] = []
    vectors = [packed(float(number)) for number in range(1000)]
    best = closest("EUCLIDEAN", packed(0), vectors, top_k=2, is_wanted=lambda position: not filtered.append(position))
    assert best == [(0.0, 0), (1.0, 1)]
    assert len(filtered) < 50


def test_floats_are_returned_as_their_shortest_decimals() -> None:
    texts = [element["N"] for element in unpacked(packed(1, 0.1, 0.123456789, 16777217))["L"]]
    assert texts == ["1.0", "0.1", "0.12345679", "16777216.0"]
