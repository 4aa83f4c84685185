"""The watches with which a transactional read detects that an item has changed since it was read."""

import pytest

from node.leader.locks import WATCH_MS_MAX, Locks

pytestmark = pytest.mark.unit


def test_late_duplicate_of_a_transactional_read_does_not_hide_a_conflicting_write() -> None:
    # The router has the value from before the write, and a renewed watch would wrongly validate that value.
    locks = Locks()
    started_at = locks.watch(b"read", [b"x"], time=100)
    assert not locks.announce_write(b"x")  # a write invalidates the watch
    locks.watch(b"read", [b"x"], time=101)
    assert not locks.end_watch(b"read", started_at)
    assert not locks.guards


def test_duplicate_transactional_read_keeps_the_original_start_time() -> None:
    locks = Locks()
    assert locks.watch(b"read", [b"x"], time=100) == locks.watch(b"read", [b"x"], time=101) == 100
    assert locks.end_watch(b"read", 100)
    assert not locks.guards


def test_abandoned_read_transaction_is_cleaned_up_after_a_timeout() -> None:
    locks = Locks()
    locks.watch(b"abandoned", [b"x"], time=1 << 16)
    started_at = locks.watch(b"next", [b"y"], time=(WATCH_MS_MAX + 2) << 16)
    assert set(locks.guards) == {b"y"}
    assert locks.end_watch(b"next", started_at)
