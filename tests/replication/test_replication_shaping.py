"""Fault rules delay, throttle or block the frames of a stream, but never reorder them."""

import math
import random

import pytest
from property_tests import examples

from replication.transport.shaping import KEEPALIVE_S, NO_EFFECTS, LinkEffects, Shaper

pytestmark = pytest.mark.unit

CUT = LinkEffects(cut=True)


def samples(*values: float):
    """Return a fake random source that yields `values` and then always 0.999."""
    left = list(values)
    return lambda: left.pop(0) if left else 0.999


def pop_due(shaper: Shaper[int], now: float) -> list[int]:
    """Pop and return all frames that are due at `now`."""
    frames = []
    while (frame := shaper.pop(now)) is not None:
        frames.append(frame)
    return frames


def test_frame_is_delivered_immediately_without_fault_rules() -> None:
    shaper: Shaper[int] = Shaper(0.0, NO_EFFECTS)
    shaper.push(1, 10, 5.0, samples())
    assert shaper.queued_bytes == 10
    assert pop_due(shaper, 5.0) == [1]
    assert shaper.queued_bytes == 0
    assert shaper.next_at() == math.inf


def test_latency_and_jitter_delay_a_frame() -> None:
    shaper: Shaper[int] = Shaper(0.0, LinkEffects(latency_s=0.2, jitter_s=0.1))
    shaper.push(1, 1, 1.0, samples(0.5))
    assert shaper.next_at() == pytest.approx(1.25)
    assert pop_due(shaper, 1.249) == []
    assert pop_due(shaper, 1.251) == [1]


def test_jitter_does_not_reorder_frames() -> None:
    shaper: Shaper[int] = Shaper(0.0, LinkEffects(jitter_s=1.0))
    shaper.push(1, 1, 0.0, samples(0.9))
    shaper.push(2, 1, 0.0, samples(0.1))
    assert pop_due(shaper, 0.5) == []
    assert pop_due(shaper, 0.91) == [1, 2]


def test_simulated_packet_loss_delays_the_lost_frame_and_all_later_frames() -> None:
    shaper: Shaper[int] = Shaper(0.0, LinkEffects(loss=0.5))
    shaper.push(1, 1, 0.0, samples(0.1, 0.2, 0.9))  # lost twice: 200 ms, then 400 ms
    shaper.push(2, 1, 0.0, samples(0.9))
    assert pop_due(shaper, 0.59) == []
    assert pop_due(shaper, 0.61) == [1, 2]


def test_a_link_with_total_loss_breaks_after_the_keepalive_timeout() -> None:
    shaper: Shaper[int] = Shaper(0.0, LinkEffects(loss=1.0))
    shaper.push(1, 1, 7.0, samples(*[0.5] * 20))
    assert shaper.breaks_at == pytest.approx(7.0 + KEEPALIVE_S)
    shaper.change(8.0, NO_EFFECTS)
    assert shaper.breaks_at == math.inf
    assert pop_due(shaper, 8.0) == [1]


def test_a_bandwidth_limit_spaces_frames_by_their_size() -> None:
    shaper: Shaper[int] = Shaper(0.0, LinkEffects(bytes_per_s=1000))
    for frame in (1, 2, 3):
        shaper.push(frame, 500, 0.0, samples())
    assert pop_due(shaper, 0.0) == [1]
    assert shaper.next_at() == pytest.approx(0.5)
    assert pop_due(shaper, 0.51) == [2]
    assert pop_due(shaper, 1.02) == [3]


def test_removing_a_bandwidth_limit_delivers_the_queued_frames_immediately() -> None:
    shaper: Shaper[int] = Shaper(0.0, LinkEffects(bytes_per_s=1))
    for frame in (1, 2, 3):
        shaper.push(frame, 1000, 0.0, samples())
    assert pop_due(shaper, 0.0) == [1]
    shaper.change(1.0, NO_EFFECTS)
    assert pop_due(shaper, 1.0) == [2, 3]


def test_brief_network_partition_loses_no_frames() -> None:
    shaper: Shaper[int] = Shaper(0.0, NO_EFFECTS)
    shaper.change(1.0, CUT)
    shaper.push(1, 1, 1.1, samples())
    shaper.push(2, 1, 1.2, samples())
    assert pop_due(shaper, 3.0) == []
    assert shaper.next_at() == pytest.approx(1.0 + KEEPALIVE_S)
    shaper.change(4.9, NO_EFFECTS)
    assert shaper.breaks_at == math.inf
    assert pop_due(shaper, 4.9) == [1, 2]


def test_changing_a_fault_rule_does_not_postpone_the_timeout_of_a_cut_link() -> None:
    shaper: Shaper[int] = Shaper(0.0, CUT)
    shaper.change(3.0, LinkEffects(cut=True, latency_s=1.0))
    assert shaper.breaks_at == pytest.approx(KEEPALIVE_S)


def test_effects_of_several_network_fault_rules_are_combined() -> None:
    both = LinkEffects(latency_s=0.1, loss=0.5, bytes_per_s=10).combined_with(
        LinkEffects(latency_s=0.2, jitter_s=0.3, loss=0.5, bytes_per_s=5, cut=True)
    )
    assert both == LinkEffects(cut=True, latency_s=pytest.approx(0.3), jitter_s=0.3, loss=0.75, bytes_per_s=5)


def random_effects(rng: random.Random) -> LinkEffects:
    return LinkEffects(
        cut=rng.random() < 0.2,
        latency_s=rng.choice([0.0, 0.05, 2.0]),
        jitter_s=rng.choice([0.0, 0.5]),
        loss=rng.choice([0.0, 0.1, 0.9]),
        bytes_per_s=rng.choice([0, 100, 100_000]),
    )


@pytest.mark.parametrize("seed", range(examples(200)))
def test_frames_stay_in_order_under_random_sequences_of_rules(seed: int) -> None:
    """Frames stay in order without gaps, and none remains queued once all rules are removed."""
    rng = random.Random(seed)
    shaper: Shaper[int] = Shaper(0.0, random_effects(rng))
    now, sent, received = 0.0, 0, list[int]()
    for _ in range(300):
        now += rng.random() * 0.2
        if rng.random() < 0.1:
            shaper.change(now, random_effects(rng))
        if rng.random() < 0.7:
            sent += 1
            shaper.push(sent, rng.randrange(1, 2000), now, rng.random)
        received += pop_due(shaper, now)
        assert received == list(range(1, len(received) + 1)), f"seed {seed}: out of order or missing at {now}"
    shaper.change(now, NO_EFFECTS)
    received += pop_due(shaper, now)
    assert received == list(range(1, sent + 1)), f"seed {seed}"
    assert shaper.queued_bytes == 0
