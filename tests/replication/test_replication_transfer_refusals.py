"""When a follower refuses a leadership transfer because of its disk."""

import pytest

from replication.messages import Kind
from replication.raft.progress import NEARLY_CAUGHT_UP_ENTRIES
from replication.raft.snapshot import SnapshotSender
from simulation.scripted.lone import SETTINGS, ListMachine, Lone

pytestmark = pytest.mark.unit

TERM = 3
BACKLOG = NEARLY_CAUGHT_UP_ENTRIES + 10


def follower_with_backlog() -> Lone:
    lone = Lone()
    lone.replica.gate_applies(lambda: 1)
    lone.append(term=TERM, index=1, log_term=0, terms=[TERM] * BACKLOG)
    lone.receive(Kind.APPEND, TERM, index=BACKLOG + 1, log_term=TERM, commit_index=BACKLOG + 1)
    lone.tick()
    assert lone.replica.blocked_entries == BACKLOG
    return lone


@pytest.mark.parametrize("is_hung", [False, True])
def test_follower_with_unapplied_entries_refuses_a_transfer(is_hung: bool) -> None:
    lone = follower_with_backlog()
    lone.replica.election.is_disk_hung = is_hung
    lone.receive(Kind.TIMEOUT_NOW, TERM)
    assert lone.take_sent(Kind.TIMEOUT_NOW_REFUSED)
    assert lone.replica.term == TERM


def test_lagging_follower_accepts_leadership_after_catching_up_by_snapshot() -> None:
    lone = follower_with_backlog()
    membership = lone.replica.membership
    sender = SnapshotSender(ListMachine(), SETTINGS, index=2 * BACKLOG, log_term=TERM, membership=membership, now=0.0)
    for chunk in sender.next_messages(TERM):
        lone.replica.receive("n2", chunk)
    lone.tick()
    assert lone.replica.applied_index == 2 * BACKLOG
    lone.receive(Kind.TRANSFER_CHECK, TERM)
    assert not lone.take_sent(Kind.TIMEOUT_NOW_REFUSED)
