"""How much of its log a leader keeps for a follower that is catching up."""

from __future__ import annotations

import pytest

from replication.group import ReplicationSettings
from replication.raft.truncation import entries_to_drop

pytestmark = pytest.mark.unit

SETTINGS = ReplicationSettings(log_entries_kept=16, log_bytes_kept=1000)


class Log(list):
    first_index = 1

    def __init__(self, entries: int, payload_bytes: int) -> None:
        super().__init__(range(entries))
        self.payload_bytes = payload_bytes


@pytest.mark.parametrize(
    ("entries", "payload_bytes", "is_kept"),
    [(256, 8000, True), (257, 8000, False), (256, 8001, False)],
    ids=["nearly caught up", "too many entries", "too large"],
)
def test_short_log_limit_does_not_force_a_close_follower_to_take_a_snapshot(entries, payload_bytes, is_kept) -> None:
    """Under load, the follower would otherwise need one snapshot after another."""
    log = Log(entries, payload_bytes)
    assert (entries_to_drop(log, SETTINGS, applied_index=entries, absent=[], present=[1]) == 0) is is_kept
    assert entries_to_drop(log, SETTINGS, applied_index=entries, absent=[1], present=[]) > 0
