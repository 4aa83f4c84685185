"""When a replica that is being removed counts as out of reach."""

import pytest

from services.global_tables.silence import Attempts, QuietTimer

pytestmark = pytest.mark.unit


def test_only_attempts_make_a_peer_silent_and_one_answer_ends_it() -> None:
    attempts = Attempts()
    attempts.failed(began_s=0.0)
    assert not attempts.have_failed_for(3.0), "however long the worker was paused since"
    attempts.failed(began_s=3.0)
    assert attempts.have_failed_for(3.0)
    attempts.succeeded(began_s=4.0, contact_ms=0)
    attempts.failed(began_s=5.0)
    assert not attempts.have_failed_for(3.0)


def test_a_wait_ends_only_with_attempts_from_after_it_and_starts_again_at_any_sign() -> None:
    wait, peer = QuietTimer(3.0), Attempts(last_s=0.0)
    assert not wait.is_over("quiet", [peer], now_s=0.0)
    assert not wait.is_over("quiet", [peer], now_s=100.0), "the link may have healed since the last attempt"
    peer.failed(began_s=100.0)
    assert wait.is_over("quiet", [peer], now_s=100.0)
    assert not wait.is_over("contact", [peer], now_s=101.0)
    peer.failed(began_s=104.0)
    assert wait.is_over("contact", [peer], now_s=104.0)
