"""The groups of a quiescent node share heartbeats, without delaying commits or the detection of failures."""

from collections import Counter
from collections.abc import Callable

import pytest
from node_support import put_in_group

from node.hosting.timer import HostTimer
from replication.batching.heartbeats import ALL_GROUPS
from replication.group import ReplicationSettings
from replication.messages import Kind, Message
from simulation.base.table import GROUPS, NODES
from simulation.scripted.lone import SETTINGS, Lone
from simulation.scripted.quiet import QuietCluster

pytestmark = pytest.mark.unit

GROUP = 1
DEFAULTS = ReplicationSettings()


@pytest.fixture
def cluster() -> QuietCluster:
    """A cluster that has been idle for three seconds."""
    cluster = QuietCluster()
    cluster.run(3.0)
    return cluster


def count_messages(cluster: QuietCluster, seconds: float, monkeypatch: pytest.MonkeyPatch) -> Counter[tuple[bool, str]]:
    """Run for `seconds`, and count the messages by whether they are shared by all groups and by kind."""
    counts: Counter[tuple[bool, str]] = Counter()
    with monkeypatch.context() as patch:
        send = cluster.checks.message_sent

        def message_sent(source: str, target: str, group_id: int, message: Message) -> None:
            counts[group_id == ALL_GROUPS, message.kind.name] += 1
            send(source, target, group_id, message)

        patch.setattr(cluster.checks, "message_sent", message_sent)
        cluster.run(seconds)
    return counts


def write(cluster: QuietCluster, value: str, group_id: int = GROUP) -> None:
    cluster.fake_router(cluster.leader(group_id)).submit(put_in_group(group_id, value))


# --- cost ----------------------------------------


def test_idle_raft_groups_share_heartbeats_and_do_no_other_work(
    cluster: QuietCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    turns = {node_id: cluster.machines[node_id].metrics.turns for node_id in NODES}
    counts = count_messages(cluster, 10.0, monkeypatch)
    assert {is_shared for is_shared, _ in counts} == {True}, counts
    # At most one message per round for each ordered pair of nodes, regardless of the number of groups.
    rounds = 10.0 / (DEFAULTS.election_timeout_min_s / 3.2) + 1
    assert counts[True, "HEARTBEATS"] <= rounds * len(NODES) * (len(NODES) - 1)
    assert {node_id: cluster.machines[node_id].metrics.turns for node_id in NODES} == turns


@pytest.mark.interpreted
def test_timer_of_an_idle_node_fires_only_once_per_heartbeat_interval(cluster: QuietCluster) -> None:
    host = cluster.process("n1").host
    calls: list[float] = []
    real_timer = host.timer

    def timer() -> None:
        calls.append(cluster.world.now)
        real_timer()

    host.timer = timer  # type: ignore[method-assign]
    cluster.run(5.0)
    assert len(calls) <= 5.0 / (DEFAULTS.election_timeout_min_s / 3.2) + 2


def test_idle_node_resumes_its_normal_timer_rate_as_soon_as_it_has_work(cluster: QuietCluster) -> None:
    host = cluster.process("n1").host
    planned: list[tuple[float, Callable[[], None]]] = []
    HostTimer(host, lambda seconds, call: planned.append((seconds, call)), 0.02)
    planned.pop()[1]()
    delay_s, superseded = planned.pop()
    assert host.quiescence.is_on
    assert delay_s > 0.02
    host.wake(GROUP)
    host._turns._turn()
    assert planned.pop()[0] == 0.02
    superseded()
    assert not planned, "the superseded callback has no effect"


# --- guarantees ----------------------------------------


def test_no_election_starts_while_the_leaders_are_alive(cluster: QuietCluster) -> None:
    terms = {group_id: cluster.leader(group_id).host.group(group_id).term for group_id in GROUPS}
    cluster.run(60.0)
    assert {group_id: cluster.leader(group_id).host.group(group_id).term for group_id in GROUPS} == terms


def test_a_silent_quiescent_leader_is_replaced_within_the_timeout(cluster: QuietCluster) -> None:
    silent = cluster.leader(GROUP)
    cluster.silence(silent.node_id)
    began_at = cluster.world.now
    others = [cluster.process(node_id) for node_id in NODES if node_id != silent.node_id]
    cluster.world.run_until(began_at + 5.0, lambda: any(process.host.group(GROUP).is_leader for process in others))
    assert cluster.world.now - began_at < DEFAULTS.election_timeout_max_s


def test_a_quiescent_leader_steps_down_if_no_majority_responds(cluster: QuietCluster) -> None:
    leader = cluster.leader(GROUP)
    cluster.silence(leader.node_id)
    cluster.run(DEFAULTS.election_timeout_max_s + 3 * DEFAULTS.heartbeat_s)
    assert not leader.host.group(GROUP).is_leader


def test_write_to_an_idle_partition_is_applied_on_followers_within_a_heartbeat(cluster: QuietCluster) -> None:
    write(cluster, "v")
    cluster.run(DEFAULTS.heartbeat_s + 0.05)
    assert {cluster.process(node_id).host.group(GROUP).applied_index for node_id in NODES} == {
        cluster.leader(GROUP).host.group(GROUP).journal.last_index
    }


def test_follower_of_an_idle_raft_group_ignores_vote_requests(cluster: QuietCluster) -> None:
    """The node must pass the shared heartbeats on to its groups before it delivers a vote request."""
    follower = cluster.follower(GROUP)
    group = follower.host.group(GROUP)
    candidate = next(node_id for node_id in NODES if node_id not in (follower.node_id, group.leader_id))
    term = group.term
    request = Message(Kind.VOTE_REQUEST, term + 1, index=group.journal.last_index, log_term=group.journal.last_term)
    follower.host.message_arrived(candidate, GROUP, request)
    assert group.term == term


@pytest.mark.slow
def test_leader_does_not_step_down_when_writes_resume_after_a_short_pause() -> None:
    """The last responses to shared heartbeats are from before the load, and must not override newer responses."""
    cluster = QuietCluster()
    host = cluster.leader(GROUP).host
    led, now = host.led_groups(), cluster.machines[cluster.leader(GROUP).node_id].clock.monotonic
    # Time the load so that every group sends its last commit index and goes quiet before the next shared round.
    round_s = DEFAULTS.election_timeout_min_s / 3.2
    grid_s = 16 * round_s
    load_ends_at = (now() // grid_s + 1) * grid_s + 4 * round_s - DEFAULTS.heartbeat_s - 0.04
    cluster.run(load_ends_at - now())
    load_ends_at += grid_s
    cluster.run(load_ends_at - 1.1 * DEFAULTS.election_timeout_max_s - now())
    number = 0
    while now() < load_ends_at:
        for group_id in led:
            write(cluster, f"v{number}", group_id)
        cluster.run(0.002)
        number += 1
    cluster.run(DEFAULTS.heartbeat_s + 0.055)
    assert host.quiescence.is_on
    write(cluster, "last")
    cluster.run(0.01)
    assert host.led_groups() == led


# --- one replica ----------------------------------------


@pytest.fixture
def follower() -> Lone:
    """A follower of n2 in term 3, with two committed entries."""
    lone = Lone()
    lone.append(term=3, index=1, log_term=0, terms=[3, 3], commit=3)
    lone.sync()
    assert lone.replica.leader_id == "n2"
    return lone


@pytest.mark.parametrize(
    ("peer", "term", "index"),
    [
        pytest.param("n3", 3, 3, id="another node"),
        pytest.param("n2", 4, 3, id="another term"),
        pytest.param("n2", 3, 4, id="a higher index"),
        pytest.param("n2", 3, 2, id="a lower index"),
    ],
)
def test_mismatched_heartbeat_does_not_reset_the_election_timer(
    follower: Lone, peer: str, term: int, index: int
) -> None:
    before = follower.replica.engine.election_deadline
    assert not follower.replica.follower.on_shared_heartbeat(peer, term, index, follower.clock.monotonic())
    assert follower.replica.engine.election_deadline == before


def test_follower_rejects_a_coalesced_heartbeat_with_a_commit_index_beyond_its_log() -> None:
    lone = Lone()
    lone.append(term=3, index=1, log_term=0, terms=[3, 3], commit=2)
    assert not lone.replica.follower.on_shared_heartbeat("n2", term=3, index=3, received_at=lone.clock.monotonic())


def test_coalesced_heartbeat_from_the_current_leader_resets_the_election_timer(follower: Lone) -> None:
    follower.clock.advance(SETTINGS.election_timeout_min_s * 0.9)
    now = follower.clock.monotonic()
    assert follower.replica.follower.on_shared_heartbeat("n2", term=3, index=3, received_at=now)
    assert follower.replica.engine.election_deadline >= now + SETTINGS.election_timeout_min_s


def test_leader_becomes_quiescent_only_when_its_followers_are_caught_up() -> None:
    lone = Lone()
    term = lone.elect()
    last = lone.replica.journal.last_index
    assert lone.replica.leader.quiet_followers() is None, "n3 has not acknowledged the first entry"
    lone.receive(Kind.APPEND_OK, term, "n3", index=last)
    assert lone.replica.leader.quiet_followers() == ["n2", "n3"]
    lone.replica.read_barrier(lambda _: None)
    assert lone.replica.leader.quiet_followers() is None, "a read waits for a round that the heartbeat repeats"


def test_a_heartbeat_response_from_another_term_does_not_count_for_the_quorum() -> None:
    lone = Lone()
    term = lone.elect()
    lone.clock.advance(SETTINGS.election_timeout_min_s * 1.5)
    now = lone.clock.monotonic()
    lone.replica.leader.on_shared_heartbeat_ok("n2", term - 1, now, now)
    assert lone.replica.leader.quiet_followers() is None
    assert not lone.replica.leader.replicator.has_quorum(SETTINGS.election_timeout_min_s)
    lone.replica.leader.on_shared_heartbeat_ok("n2", term, now, now)
    assert lone.replica.leader.replicator.has_quorum(SETTINGS.election_timeout_min_s)


def test_a_late_heartbeat_response_does_not_override_a_newer_one() -> None:
    lone = Lone()
    term = lone.elect()
    now = lone.clock.monotonic()
    for peer in lone.peers:
        lone.replica.leader.on_shared_heartbeat_ok(peer, term, now, now)
        lone.replica.leader.on_shared_heartbeat_ok(peer, term, 0.0, now - 2 * SETTINGS.election_timeout_max_s)
    assert lone.replica.leader.replicator.has_quorum(SETTINGS.election_timeout_min_s)
    lone.tick()
    assert lone.replica.is_leader


def test_a_late_heartbeat_does_not_shorten_the_election_deadline(follower: Lone) -> None:
    deadline = follower.replica.engine.election_deadline
    long_ago = follower.clock.monotonic() - 2 * SETTINGS.election_timeout_max_s
    assert follower.replica.follower.on_shared_heartbeat("n2", term=3, index=3, received_at=long_ago)
    assert follower.replica.engine.election_deadline == deadline
