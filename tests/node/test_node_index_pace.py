"""How a node divides its time between large index backlogs and other writes."""

import pytest

from node.indexing.pace import COOLDOWN_S_MAX, LARGE_BACKLOG_BYTES, IndexPace

pytestmark = pytest.mark.unit


def test_write_throttling_stays_on_for_a_cooldown_after_an_index_backlog_clears() -> None:
    pace = IndexPace()
    pace.count(LARGE_BACKLOG_BYTES - 1, 10.0)
    assert not pace.is_behind(10.0)
    pace.count(1, 10.0)
    assert pace.is_behind(10.3)
    pace.count(-LARGE_BACKLOG_BYTES, 10.4)
    assert pace.is_behind(10.79)
    assert not pace.is_behind(10.81)


def test_write_slowdown_ends_soon_after_the_index_backlog_clears() -> None:
    pace = IndexPace()
    pace.count(LARGE_BACKLOG_BYTES, 0.0)
    pace.count(-LARGE_BACKLOG_BYTES, 60.0)
    assert pace.is_behind(60.0 + COOLDOWN_S_MAX - 0.01)
    assert not pace.is_behind(60.0 + COOLDOWN_S_MAX)


def test_node_stops_slowing_writes_after_handing_over_the_gsi_backlog() -> None:
    pace = IndexPace()
    pace.count(LARGE_BACKLOG_BYTES, 0.0)
    pace.forget(LARGE_BACKLOG_BYTES)
    assert not pace.is_behind(0.5)
