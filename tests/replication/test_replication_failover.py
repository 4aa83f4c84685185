"""How long a group is without a leader after silence, a crash or a transfer, on three real nodes in virtual time."""

import random
from dataclasses import replace

import pytest
from property_tests import examples

from replication.batching.heartbeats import ROUNDS_PER_ELECTION_TIMEOUT
from replication.messages import Kind
from replication.raft.election import QUICK_PRE_VOTES_MAX
from simulation.base.table import GROUPS
from simulation.scripted.lone import SETTINGS, Lone
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

FAILOVERS = examples(120)
STEP_S = 0.01


def write(cluster: QuietCluster, group_id: int) -> None:
    """Start a write, so that the logs may differ in length when the leader fails."""
    put = data_pb2.Operation(kind=data_pb2.PUT, partition=group_id, table_id=1, key=b"k", item=b'{"n":{"N":"1"}}')
    cluster.fake_router(cluster.leader(group_id)).submit(put)


def failover_times_s(cluster: QuietCluster, randomness: random.Random) -> list[float]:
    """Silence the leader of group 1, and return the times until each group that it led has another ready leader."""
    for group_id in GROUPS:
        cluster.settle(group_id)
    victim = cluster.leader(1).node_id
    leaderless = [group_id for group_id in GROUPS if cluster.leader(group_id).node_id == victim]
    cluster.run(randomness.uniform(0.3, 0.5))
    for group_id in leaderless:
        write(cluster, group_id)
    cluster.run(randomness.uniform(0.0, 0.003))
    began_s, times_s = cluster.world.now, []
    cluster.silence(victim)
    while leaderless:
        cluster.run(STEP_S)
        others = [cluster.process(node_id).host for node_id in cluster.machines if node_id != victim]
        for group_id in [group for group in leaderless if any(host.group(group).is_ready_leader for host in others)]:
            leaderless.remove(group_id)
            times_s.append(cluster.world.now - began_s)
    cluster.network.heal_all()
    cluster.run(0.5)
    return times_s


def test_a_silent_leader_is_replaced_within_the_maximum_timeout_every_time() -> None:
    seed = 1
    randomness = random.Random(seed)
    cluster = QuietCluster(seed=seed)
    times_s: list[float] = []
    while len(times_s) < FAILOVERS:
        times_s += failover_times_s(cluster, randomness)
    times_s.sort()
    # A single split vote would exceed the maximum timeout.
    assert times_s[-1] < SETTINGS.election_timeout_max_s, times_s[-5:]
    assert times_s[len(times_s) // 2] < SETTINGS.election_timeout_min_s * 1.4, times_s[len(times_s) // 2]
    # Quiescent groups get shared heartbeats, which are further apart than ordinary ones.
    round_s = SETTINGS.election_timeout_min_s / ROUNDS_PER_ELECTION_TIMEOUT
    assert times_s[0] > SETTINGS.election_timeout_min_s - round_s - STEP_S, "a follower campaigned before its timeout"


@pytest.mark.parametrize("seed", range(1, 4))
def test_crashed_leader_is_replaced_within_the_maximum_election_timeout(seed: int) -> None:
    cluster = QuietCluster(seed=seed)
    for group_id in GROUPS:
        cluster.settle(group_id)
    victim = cluster.leader(1)
    survivors = [cluster.process(node_id).host for node_id in cluster.machines if node_id != victim.node_id]
    victim.machine.crash(power_loss=False)
    cluster.run(SETTINGS.election_timeout_max_s)
    for group_id in GROUPS:
        assert any(host.group(group_id).is_ready_leader for host in survivors), group_id


def test_a_leadership_transfer_does_not_wait_for_an_election_timeout() -> None:
    cluster = QuietCluster(seed=1)
    cluster.settle(1)
    leader = cluster.leader(1)
    successor = next(node_id for node_id in cluster.machines if node_id != leader.node_id)
    write(cluster, 1)
    leader.host.start_transfer(1, successor)
    cluster.run(SETTINGS.election_timeout_min_s / 4)
    assert cluster.process(successor).host.group(1).is_ready_leader


@pytest.fixture
def lone() -> Lone:
    return Lone()


@pytest.mark.parametrize("group_id", [1, 2])
def test_followers_of_one_leader_have_staggered_election_timeouts(group_id: int) -> None:
    def timeouts_s(self_id: str) -> list[float]:
        replica = Lone().make_replica(group_id=group_id, self_id=self_id)
        return [replica.timeouts.sample("n2") for _ in range(50)]

    of_n1, of_n3 = timeouts_s("n1"), timeouts_s("n3")
    first, second = (of_n1, of_n3) if max(of_n1) < max(of_n3) else (of_n3, of_n1)
    assert min(second) - max(first) > 0.1, "the first campaign must arrive before the second starts"
    assert min(first) >= SETTINGS.election_timeout_min_s
    assert max(second) <= SETTINGS.election_timeout_max_s
    assert (first is of_n1) is (group_id == 2), "the order must differ between groups"


def test_a_failed_pre_vote_is_retried_quickly_a_limited_number_of_times(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.sent.clear()
    lone.tick(SETTINGS.election_timeout_max_s * 1.1)
    for _ in range(QUICK_PRE_VOTES_MAX):
        assert len(lone.take_sent(Kind.PRE_VOTE_REQUEST)) == 2
        lone.tick(SETTINGS.heartbeat_s * 1.6)
    lone.sent.clear()
    lone.tick(SETTINGS.election_timeout_min_s * 0.5)
    assert lone.sent == []


def test_follower_starts_an_election_early_if_a_candidate_has_a_shorter_log(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3, 3])
    lone.clock.advance(SETTINGS.election_timeout_min_s * 1.01)
    lone.replica.engine.set_election_deadline(lone.clock.monotonic() + SETTINGS.election_timeout_max_s)
    lone.sent.clear()
    lone.receive(Kind.PRE_VOTE_REQUEST, term=4, sender="n3", index=2, log_term=3)
    lone.tick(SETTINGS.heartbeat_s)
    assert [message.term for message in lone.take_sent(Kind.PRE_VOTE_REQUEST)] == [4, 4]


def grant_a_pre_vote(lone: Lone) -> str:
    """Let the leader of term 3 go silent, and grant a pre-vote. Return the leader."""
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.clock.advance(SETTINGS.election_timeout_min_s * 1.01)
    lone.receive(Kind.PRE_VOTE_REQUEST, term=4, sender="n3", index=2, log_term=3)
    assert lone.take_sent(Kind.PRE_VOTE_GRANTED)
    return lone.replica.engine.leader_id


def test_repeated_pre_votes_keep_a_follower_from_its_leader_for_only_two_heartbeats(lone: Lone) -> None:
    leader = grant_a_pre_vote(lone)
    for _ in range(3):
        assert not lone.replica.follower.confirms(leader, 3)
        lone.clock.advance(SETTINGS.heartbeat_s * 0.7)
        lone.receive(Kind.PRE_VOTE_REQUEST, term=4, sender="n3", index=2, log_term=3)
    assert lone.replica.follower.confirms(leader, 3)


def test_follower_declines_a_transfer_until_it_has_the_entries_that_it_ignored(lone: Lone) -> None:
    leader = grant_a_pre_vote(lone)
    for response in (Kind.TIMEOUT_NOW_REFUSED, Kind.VOTE_REQUEST):
        lone.append(term=3, index=2, log_term=3, terms=[3])
        lone.clock.advance(SETTINGS.heartbeat_s * 2.1)
        lone.receive(Kind.TIMEOUT_NOW, term=3, sender=leader)
        assert lone.take_sent(response)


def test_follower_delays_its_election_after_granting_a_pre_vote(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.clock.advance(SETTINGS.election_timeout_min_s * 1.01)
    lone.replica.engine.set_election_deadline(lone.clock.monotonic() + 0.001)
    lone.sent.clear()
    lone.receive(Kind.PRE_VOTE_REQUEST, term=4, sender="n3", index=2, log_term=3)
    lone.tick(SETTINGS.heartbeat_s)
    assert [message.kind for _, message, _ in lone.sent] == [Kind.PRE_VOTE_GRANTED]
    lone.tick(SETTINGS.heartbeat_s * 1.1)
    assert len(lone.take_sent(Kind.PRE_VOTE_REQUEST)) == 2, "the delay must be over"


def test_replica_ignores_a_late_pre_vote_after_voting_for_another_candidate(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.tick(SETTINGS.election_timeout_max_s * 1.01)
    assert lone.take_sent(Kind.PRE_VOTE_REQUEST)
    lone.receive(Kind.VOTE_REQUEST, term=4, sender="n3", index=2, log_term=3)
    lone.receive(Kind.PRE_VOTE_GRANTED, term=4)
    assert lone.replica.term == 4
    assert not lone.take_sent(Kind.VOTE_REQUEST)


@pytest.mark.parametrize("seed", range(1, examples(6) + 1))
def test_a_leader_is_elected_even_if_votes_take_longer_than_an_election_timeout(seed: int) -> None:
    cluster = QuietCluster(seed=seed)
    for machine in cluster.machines.values():
        machine.knobs = replace(machine.knobs, sync_s=0.8)
    lost = cluster.leader(1)
    lost.machine.crash(power_loss=False)

    def leader_term() -> int:
        """Return the term of the ready leader, or 0 if there is none."""
        processes = [machine.process for machine in cluster.machines.values() if machine.process is not None]
        return max(process.host.group(1).term * process.host.group(1).is_ready_leader for process in processes)

    # A leader that wins after the next campaign has started is deposed at once, and does not count.
    ends_at, stable_term = cluster.world.now + 30.0, 0
    while cluster.world.now < ends_at and not stable_term:
        term = leader_term()
        cluster.run(3.0)
        stable_term = term if leader_term() == term else 0
    assert stable_term


def test_pre_vote_response_waits_until_an_earlier_vote_is_on_disk(lone: Lone) -> None:
    lone.append(term=3, index=1, log_term=0, terms=[3])
    lone.clock.advance(SETTINGS.election_timeout_min_s * 1.01)
    lone.receive(Kind.VOTE_REQUEST, term=4, sender="n3", index=2, log_term=3)
    lone.tick()
    lone.clock.advance(SETTINGS.election_timeout_min_s * 1.01)
    lone.sent.clear()
    lone.receive(Kind.PRE_VOTE_REQUEST, term=5, sender="n3", index=2, log_term=3)
    assert [(message.kind, is_durable) for _, message, is_durable in lone.sent] == [(Kind.PRE_VOTE_GRANTED, True)]
