"""Recorded events, and their reasons, that no text scenario reaches."""

import pytest

from node.storage.in_memory import MemoryStore
from replication.log.marks import mark_lost_tail
from replication.messages import Kind
from simulation.scripted.lone import Lone

pytestmark = pytest.mark.unit


def last_event(lone: Lone) -> str:
    return lone.replica.engine.events.recent[-1].text


@pytest.mark.parametrize(
    ("kind", "term", "text"),
    [
        (Kind.TRANSFER_CHECK, 1, "declined to take over from n2, because it has not been rebuilt yet"),
        (Kind.PRE_VOTE_REQUEST, 2, "refused n2 its pre-vote, because it may have lost the end of its log"),
        (Kind.VOTE_REQUEST, 2, "in term 2, because it has not been rebuilt yet"),
        (Kind.RECOVERY_VOTE_REQUEST, 1, "in term 1, because term 1 has already started"),
        (Kind.RECOVERY_VOTE_REQUEST, 2, "in term 2, because it has recently heard from the leader, n2"),
    ],
)
def test_follower_that_lost_log_entries_reports_why_it_abstains_from_elections(
    kind: Kind, term: int, text: str
) -> None:
    store = MemoryStore()
    mark_lost_tail(store, groups=[1], stored=[1], nonce=7)
    store.write_batch()
    lone = Lone(store=store)
    lone.append(term=1, index=1, log_term=0, terms=[1])
    lone.sent.clear()
    lone.receive(kind, term, index=2, log_term=1)
    assert last_event(lone).endswith(text)
    assert lone.sent == []


def test_follower_with_a_hung_disk_logs_why_it_declines_a_leadership_transfer() -> None:
    lone = Lone()
    lone.append(term=1, index=1, log_term=0, terms=[1])
    lone.replica.election.is_disk_hung = True
    lone.receive(Kind.TIMEOUT_NOW, term=1)
    assert last_event(lone) == "declined to take over from n2, because its disk is not responding"
    assert lone.take_sent(Kind.TIMEOUT_NOW_REFUSED)


def test_leader_logs_why_it_steps_down_when_all_followers_are_rebuilding() -> None:
    lone = Lone()
    term = lone.elect()
    for peer in lone.peers:
        lone.receive(Kind.REBUILD_REQUEST, term, peer, nonce=7)
    lone.tick()
    assert last_event(lone) == "stepped down, because too few replicas were both reachable and intact"
