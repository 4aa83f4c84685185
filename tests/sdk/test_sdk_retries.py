"""The SDK's backoff, retry budget, hedging delay and error classes."""

import random

import pytest
from trizone.errors import ConditionalCheckFailedException, ServiceError, error_of
from trizone.retries import BACKOFF_S_MAX, BACKOFF_S_MIN, Budget, SlowRead, backoff_s

pytestmark = pytest.mark.unit


def test_backoff_uses_full_jitter_below_a_doubling_bound() -> None:
    rng = random.Random(1)
    for attempt, bound_s in ((1, BACKOFF_S_MIN), (2, 2 * BACKOFF_S_MIN), (4, 8 * BACKOFF_S_MIN), (99, BACKOFF_S_MAX)):
        pauses = [backoff_s(attempt, rng) for _ in range(1000)]
        assert min(pauses) < 0.05 * bound_s
        assert 0.95 * bound_s < max(pauses) <= bound_s


def test_retry_budget_runs_out_and_refills_with_successes_and_time() -> None:
    budget = Budget(tokens_max=10.0, per_success=0.1, per_second=2.0)
    assert [budget.take(0.0) for _ in range(12)] == [True] * 10 + [False] * 2
    for _ in range(25):
        budget.succeeded()
    assert [budget.take(0.0) for _ in range(3)] == [True, True, False]
    assert [budget.take(1.0) for _ in range(3)] == [True, True, False]
    assert [budget.take(1000.0) for _ in range(11)] == [True] * 10 + [False], "capped at tokens_max"


def test_retry_budget_caps_retries_when_half_of_all_calls_fail() -> None:
    budget = Budget(tokens_max=10.0, per_success=0.1, per_second=0.0)
    retries = 0
    for number in range(10_000):
        if number % 2:
            budget.succeeded()
        else:
            retries += budget.take(0.0)
    assert retries <= 10 + 0.1 * 5000 + 1


def test_hedging_delay_tracks_about_the_95th_percentile_of_read_latency() -> None:
    rng = random.Random(2)
    slow = SlowRead()
    hedged = 0
    for number in range(20_000):
        took_s = rng.lognormvariate(-5.0, 0.5)
        hedged += number >= 10_000 and took_s > slow.delay_s
        slow.took(took_s)
    assert 0.03 < hedged / 10_000 < 0.08


@pytest.mark.parametrize("took_s", [0.0, 60.0])
def test_hedging_delay_stays_within_its_bounds(took_s: float) -> None:
    slow = SlowRead()
    for _ in range(5000):
        slow.took(took_s)
    assert 0.001 < slow.delay_s <= 1.0


def test_error_code_selects_the_exception_class() -> None:
    error = error_of("ConditionalCheckFailedException", "no", 400, {"Item": {"a": {"N": "1"}}})
    assert isinstance(error, ConditionalCheckFailedException)
    assert error.item == {"a": 1}
    unknown = error_of("BackupInUseException", "busy", 400, {})
    assert (type(unknown), unknown.code) == (ServiceError, "BackupInUseException")
    assert str(unknown) == "BackupInUseException: busy"
    assert type(error_of("OutcomeUnknown", "", 400, {})) is ServiceError, "only the SDK may raise this"
