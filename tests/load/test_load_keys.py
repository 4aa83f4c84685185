"""Key distributions: their shapes, judged by chi-square against what their definitions say, with fixed seeds."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from random import Random

import pytest

from testbed.load.keys import (
    CHOOSERS,
    SCRAMBLED_ZETA,
    Chooser,
    Hotspot,
    Latest,
    ScrambledZipfian,
    Uniform,
    Zipfian,
    scramble,
)

pytestmark = pytest.mark.unit

DRAWS = 60_000
ITEMS = 50
# The value that chi-square with 49 degrees of freedom exceeds once in a thousand times.
CHI_SQUARE_49 = 85.35


def chi_square(counts: Counter[int], shares: Sequence[float]) -> float:
    total = sum(shares)
    expected = [DRAWS * share / total for share in shares]
    return sum((counts[position] - wanted) ** 2 / wanted for position, wanted in enumerate(expected))


def drawn(chooser: Chooser, count: int = ITEMS) -> Counter[int]:
    return Counter(chooser.choose(count) for _ in range(DRAWS))


def test_uniform_is_flat_and_the_test_would_notice() -> None:
    flat = [1.0] * ITEMS
    assert chi_square(drawn(Uniform(Random(1))), flat) < CHI_SQUARE_49
    assert chi_square(drawn(Hotspot(Random(1))), flat) > 10 * CHI_SQUARE_49


def test_hotspot_gives_each_part_its_share() -> None:
    shares = [0.8 / 10] * 10 + [0.2 / 40] * 40
    assert chi_square(drawn(Hotspot(Random(2))), shares) < CHI_SQUARE_49


def zipf_shares(count: int) -> list[float]:
    return [1 / rank**0.99 for rank in range(1, count + 1)]


@pytest.mark.parametrize("count", [1, 2, 3, 1000])
def test_zipfian_ranks_follow_their_law(count: int) -> None:
    found = drawn(Zipfian(Random(3)), count)
    shares = zipf_shares(count)
    assert set(found) <= set(range(count))
    # Gray's method is exact for the first two ranks and an integral for the others.
    for position in range(min(2, count)):
        assert found[position] / DRAWS == pytest.approx(shares[position] / sum(shares), rel=0.05)
    for part in (10, 100):
        if part < count:
            share = sum(found[position] for position in range(part)) / DRAWS
            assert share == pytest.approx(sum(shares[:part]) / sum(shares), rel=0.05)


def test_a_sum_that_grew_with_the_items_is_the_sum_from_the_beginning() -> None:
    grown, whole, shrunk = (Zipfian(Random(4)) for _ in range(3))
    for count in (5, 17, 200):
        grown.choose(count)
    shrunk.choose(500)
    draws = [[one.choose(200) for _ in range(50)] for one in (whole, shrunk)]
    assert draws[0][1:] == draws[1][:-1]
    assert grown.choose(200) in range(200)


def test_latest_is_zipfian_from_the_end() -> None:
    first, last = Zipfian(Random(5)), Latest(Random(5))
    assert [99 - first.choose(100) for _ in range(500)] == [last.choose(100) for _ in range(500)]


def test_scrambled_zipfian_folds_popular_ranks_onto_items() -> None:
    count = 10_000
    found = drawn(ScrambledZipfian(Random(6)), count)
    # What YCSB reads most with 10,000 items: the positions to which it hashes the ranks 0 and 1.
    (first, often), (second, less) = found.most_common(2)
    assert (first, second) == (scramble(0) % count, scramble(1) % count)
    assert often / DRAWS == pytest.approx(1 / SCRAMBLED_ZETA, rel=0.1)
    assert less / DRAWS == pytest.approx(0.5**0.99 / SCRAMBLED_ZETA, rel=0.1)


def test_popular_items_stay_popular_while_items_are_added() -> None:
    chooser = ScrambledZipfian(Random(7))
    chooser.choose(1000)
    counts = [Counter(chooser.choose(count) for _ in range(20_000)) for count in (1100, 1900)]
    hottest = [{position for position, _ in one.most_common(3)} for one in counts]
    assert len(hottest[0] & hottest[1]) >= 2


@pytest.mark.parametrize("name", sorted(CHOOSERS))
def test_a_seed_decides_all_choices_and_each_is_an_item(name: str) -> None:
    runs = [CHOOSERS[name](Random(seed)) for seed in (8, 8, 9)]
    draws = [[one.choose(1 + step % 300) for step in range(900)] for one in runs]
    assert draws[0] == draws[1] != draws[2]
    assert all(0 <= position <= step % 300 for step, position in enumerate(draws[0]))
