"""Key distributions, compared with their definitions by chi-square tests with fixed seeds."""

from collections import Counter
from collections.abc import Sequence
from random import Random

import pytest

from load.keys import (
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

SAMPLES = 60_000
ITEMS = 50
# The value that chi-square with 49 degrees of freedom exceeds once in a thousand times.
CHI_SQUARE_49 = 85.35


def chi_square(counts: Counter[int], shares: Sequence[float]) -> float:
    total = sum(shares)
    expected = [SAMPLES * share / total for share in shares]
    return sum((counts[position] - wanted) ** 2 / wanted for position, wanted in enumerate(expected))


def sample(chooser: Chooser, count: int = ITEMS) -> Counter[int]:
    return Counter(chooser.choose(count) for _ in range(SAMPLES))


def test_uniform_distribution_picks_keys_evenly_and_hotspot_does_not() -> None:
    flat = [1.0] * ITEMS
    assert chi_square(sample(Uniform(Random(1))), flat) < CHI_SQUARE_49
    assert chi_square(sample(Hotspot(Random(1))), flat) > 10 * CHI_SQUARE_49


def test_hotspot_sends_80_percent_of_operations_to_20_percent_of_items() -> None:
    shares = [0.8 / 10] * 10 + [0.2 / 40] * 40
    assert chi_square(sample(Hotspot(Random(2))), shares) < CHI_SQUARE_49


def zipf_shares(count: int) -> list[float]:
    return [1 / rank**0.99 for rank in range(1, count + 1)]


@pytest.mark.parametrize("count", [1, 2, 3, 1000])
def test_zipfian_ranks_follow_zipfs_law(count: int) -> None:
    found = sample(Zipfian(Random(3)), count)
    shares = zipf_shares(count)
    assert set(found) <= set(range(count))
    # Gray's method is exact for the first two ranks and an integral for the others.
    for position in range(min(2, count)):
        assert found[position] / SAMPLES == pytest.approx(shares[position] / sum(shares), rel=0.05)
    for part in (10, 100):
        if part < count:
            share = sum(found[position] for position in range(part)) / SAMPLES
            assert share == pytest.approx(sum(shares[:part]) / sum(shares), rel=0.05)


@pytest.mark.parametrize("earlier_counts", [(5, 17), (500,)], ids=["grows", "shrinks"])
def test_zipfian_adapts_when_the_item_count_grows_or_shrinks(earlier_counts: tuple[int, ...]) -> None:
    resized, constant = Zipfian(Random(4)), Zipfian(Random(4))
    for count in earlier_counts:
        resized.choose(count)
        constant.choose(200)  # Keeps the two random sequences in step.
    assert [resized.choose(200) for _ in range(50)] == [constant.choose(200) for _ in range(50)]


def test_latest_distribution_is_zipfian_with_the_newest_item_hottest() -> None:
    first, last = Zipfian(Random(5)), Latest(Random(5))
    assert [99 - first.choose(100) for _ in range(500)] == [last.choose(100) for _ in range(500)]


def test_scrambled_zipfian_has_the_same_hottest_items_as_ycsb() -> None:
    count = 10_000
    found = sample(ScrambledZipfian(Random(6)), count)
    # YCSB most often reads the positions to which it hashes ranks 0 and 1.
    (first, first_count), (second, second_count) = found.most_common(2)
    assert (first, second) == (scramble(0) % count, scramble(1) % count)
    assert first_count / SAMPLES == pytest.approx(1 / SCRAMBLED_ZETA, rel=0.1)
    assert second_count / SAMPLES == pytest.approx(0.5**0.99 / SCRAMBLED_ZETA, rel=0.1)


def test_zipfian_hot_keys_stay_hot_as_the_table_grows() -> None:
    chooser = ScrambledZipfian(Random(7))
    chooser.choose(1000)
    counts = [Counter(chooser.choose(count) for _ in range(20_000)) for count in (1100, 1900)]
    hottest = [{position for position, _ in counter.most_common(3)} for counter in counts]
    assert len(hottest[0] & hottest[1]) >= 2


@pytest.mark.parametrize("name", sorted(CHOOSERS))
def test_every_key_distribution_is_reproducible_by_seed_and_stays_in_range(name: str) -> None:
    runs = [CHOOSERS[name](Random(seed)) for seed in (8, 8, 9)]
    samples = [[chooser.choose(1 + step % 300) for step in range(900)] for chooser in runs]
    assert samples[0] == samples[1] != samples[2]
    assert all(0 <= position <= step % 300 for step, position in enumerate(samples[0]))
