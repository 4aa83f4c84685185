"""Raft events and logs of real replicas, as the console and the CLI show them."""

import time

import pytest
from rich.console import Console

from cli.raft import log_table
from node.monitoring.raft_report import TERMS_MAX, replica_state
from replication.events import EVENTS_MAX
from replication.messages import Kind
from runtime.clock import SkewedClock, SystemClock, event_clock
from simulation.scripted.lone import Lone
from topology.status.raft_events import EventLine, RaftHistory, incidents
from topology.status.raft_logs import log_rows, partition_view
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit


def poll(history, lone):
    state = replica_state(lone.replica, history.request_for("n1").since_s)
    history.add(pb.RaftReply(node_id="n1", now_s=lone.clock.monotonic(), replicas=[state]))
    return state


def state(role, term, commit, last, starts):
    """`starts` maps the index of the first entry of each term to that term."""
    return pb.RaftState(partition=1, role=role, term=term, commit_index=commit, last_index=last, term_starts=starts)


def column(rows, node):
    return [(row["first"], row["last"], *row["cells"][node].values()) for row in rows if row["cells"][node]]


def test_ordinary_appends_and_heartbeats_record_no_event():
    leader, follower = Lone(), Lone()
    leader.elect()
    follower.append(term=1, index=1, log_term=0, terms=[1])
    before = [replica_state(lone.replica).events for lone in (leader, follower)]
    for index in range(2, 30):
        leader.replica.propose(b"x", lambda *_: None)
        leader.tick(0.1)
        leader.sync()
        leader.acknowledge()
        follower.append(term=1, index=index, log_term=1, terms=[1], commit=index)
        follower.append(term=1, index=index + 1, log_term=1, terms=[], commit=index + 1)
    assert leader.replica.commit_index == follower.replica.commit_index == 30
    assert [replica_state(lone.replica).events for lone in (leader, follower)] == before


def test_repeated_pre_votes_are_shown_as_a_single_event_with_a_count():
    lone, history = Lone(), RaftHistory()
    lone.append(term=1, index=1, log_term=0, terms=[1])
    for _ in range(2 * EVENTS_MAX):
        lone.tick(1.5)
        sent = poll(history, lone)
    assert len(sent.events) == 1
    assert len(lone.replica.engine.events.recent) == 4
    assert [line.text for line in history.lines(1)[-2:]] == [
        "n1 heard nothing from the leader, n2, for 1,500 ms",
        "n1 asked for pre-votes for term 2 (256 times)",
    ]


def test_pre_vote_refusals_a_minute_apart_are_shown_as_separate_events():
    lone = Lone()
    for pause_s in (0, 1, 60):
        lone.clock.advance(pause_s)
        lone.append(term=1, index=1, log_term=0, terms=[1])
        lone.receive(Kind.PRE_VOTE_REQUEST, 2, "n3", index=2, log_term=1)
    assert [event.count for event in replica_state(lone.replica).events if "refused" in event.text] == [2, 1]


def test_raft_history_keeps_only_the_newest_events_and_terms():
    lone, history = Lone(), RaftHistory(events_max=10)
    for term in range(1, 201):
        lone.clock.advance(0.01)
        lone.append(term=term, index=2 * term - 1, log_term=term - 1, terms=[term, term])
    sent = poll(history, lone)
    assert len(sent.events) == EVENTS_MAX
    assert sent.term_starts == {2 * term: term for term in range(201 - TERMS_MAX, 201)}
    assert [line.term for line in history.lines()] == list(range(191, 201))


def test_the_history_keeps_the_events_of_a_node_that_restarts():
    lone, history = Lone(), RaftHistory()
    lone.elect()
    poll(history, lone)
    history.add("no connection")
    lone.clock.advance(5)
    lone.replica = lone.make_replica()
    poll(history, lone)
    assert [line.kind for line in history.lines()][-2:] == ["elected", "started"]
    assert history.lines(2) == []


def test_injected_clock_skew_does_not_affect_event_timestamps():
    clock = SkewedClock(SystemClock())
    clock.skew(offset_ms=-86_400_000, rate=1.5)
    assert event_clock(clock)() == pytest.approx(time.time(), abs=3600)


@pytest.mark.parametrize(
    ("kinds", "sizes"),
    [
        ({0: "leader_lost", 0.1: "leader_lost", 0.2: "elected", 0.4: "transfer", 9: "truncated"}, [3, 1, 1]),
        pytest.param({0: "transfer", 0.1: "following", 0.2: "leader_lost"}, [2, 1], id="the winner was killed"),
        pytest.param({0: "leader_lost", 20: "started", 25: "elected"}, [3], id="there was no majority for a while"),
        pytest.param({0: "stepped_down", 20: "started", 25: "elected"}, [3], id="the leader lost its followers"),
    ],
)
def test_related_election_events_are_grouped_into_one_incident(kinds, sizes):
    lines = [EventLine(at_s, 1, "n1", kind, 1, "") for at_s, kind in kinds.items()]
    assert [len(group) for group in incidents(lines)] == sizes


def test_conflicting_log_entries_are_shown_even_if_the_new_leader_is_far_ahead():
    later_terms = {1000 * term: term for term in range(3, 15)}
    old = state("leader", term=1, commit=100, last=104, starts={2: 1})
    new = state("leader", term=14, commit=90_000, last=90_001, starts={2: 1, 102: 2, **later_terms})
    rows = log_rows({"n1": old, "n2": new})
    assert column(rows, "n1") == [(2, 100, 1, "committed"), (101, 101, 1, "uncommitted"), (102, 104, 1, "conflicting")]
    assert column(rows, "n2")[-2:] == [(90_000, 90_000, 14, "committed"), (90_001, 90_001, 14, "uncommitted")]


OTHER_REPLICAS = {
    "a later leader's log is shorter": (state("leader", term=2, commit=6, last=6, starts={2: 1, 6: 2}), "conflicting"),
    "its own leader replied earlier": (state("leader", term=1, commit=5, last=6, starts={2: 1}), "uncommitted"),
    "the leader has compacted the entry": (state("leader", term=2, commit=99, last=99, starts={50: 2}), "uncommitted"),
    "there is no leader": (state("follower", term=2, commit=5, last=6, starts={2: 1, 6: 2}), "uncommitted"),
}


@pytest.mark.parametrize(("other", "expected"), OTHER_REPLICAS.values(), ids=OTHER_REPLICAS)
def test_log_entry_is_shown_as_conflicting_when_a_newer_leader_contradicts_it(other, expected):
    follower = state("follower", term=1, commit=5, last=9, starts={2: 1})
    assert column(log_rows({"n1": follower, "n2": other}), "n1")[-1][-1] == expected


def test_raft_log_view_shows_the_entries_of_each_replica_or_its_error():
    replies = {
        "n1": pb.RaftReply(replicas=[state("follower", term=1, commit=2, last=3, starts={2: 1})]),
        "n2": pb.RaftReply(replicas=[state("leader", term=2, commit=3, last=3, starts={2: 1, 3: 2})]),
        "n3": "[b]timed out",
        "n4": pb.RaftReply(),
    }
    console = Console(width=200, color_system=None)
    with console.capture() as captured:
        console.print(log_table(partition_view(1, ("n1", "n2", "n3"), replies, ())))
    rows = [[cell.strip() for cell in line.split("│")[1:-1]] for line in captured.get().splitlines() if "│" in line]
    assert rows[0] == ["role", "follower", "leader", "[b]timed out"]
    assert rows[-2:] == [
        ["entry 2", "term 1 commit index", "term 1", ""],
        ["entry 3", "term 1 conflicting", "term 2 commit index", ""],
    ]
