"""A node whose disk hangs or is slow gives up its leaderships (docs/decisions/0044 and 0047). In virtual time."""

import math
from copy import copy
from dataclasses import replace
from itertools import count, pairwise, permutations
from types import SimpleNamespace

import pytest
from indexing_support import increment, item, operation, put
from test_node_disk_reads import FAST_S, KEYS, STREAM, SlowDisks, query

from node.background.leaders import CHECK_INTERVAL_S, RETRY_S, SETTLED_S, LeaderDaemon
from node.base.disk_watch import SLOW_FOR_S
from node.hosting.load_detector import LoadDetector
from node.reads.disk_reads import PROBE_INTERVAL_S
from replication.group import ReplicationSettings
from runtime.latency import HOLD_S
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2
from wire.data_pb2 import GET_EVENTUAL, GET_STRONG, OK, OVERLOADED, UNAVAILABLE

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

STEP_S = 0.2
DETECTED_S = 1.2
# The known limit "Several slow disks": a node stops accepting the leadership after its second stall.
SLOW_DISKS_TERMS_MAX = 6
_numbers = count()


def slow_reads(machine, seconds):
    machine.disk_read_s = (seconds, seconds)


def slow_syncs(machine, seconds):
    """Syncs take between 0.3 and 1.7 times `knobs.sync_s`."""
    machine.knobs = replace(machine.knobs, sync_s=seconds / 1.7)


def hang_reads(machine):
    machine.hang_reads()


def hang_syncs(machine):
    slow_syncs(machine, 3600.0)


def keep_transferring(process, daemon):
    daemon.transfer()
    process.later(CHECK_INTERVAL_S, lambda: keep_transferring(process, daemon))


def with_preferred_leader():
    """Return fast disks, and nodes that transfer partition 1 back to its first leader whenever they can."""
    disks = SlowDisks(read_s=0.001)
    cluster, catalog = disks.cluster, disks.cluster.catalog
    del catalog.partitions[:]
    catalog.partitions.add(id=1, replicas=list(cluster.machines), preferred_leader=disks.leader.node_id)
    catalog.version += 1
    cluster.publish(copy(catalog))
    cluster.run(FAST_S)
    for process in map(cluster.process, cluster.machines):
        keep_transferring(process, LeaderDaemon(process.host, process.machine.clock, catalog, lambda _peer: True))
    return disks


def longest_outage_s(cluster, seconds):
    """Send the leader a write and a strong read of uncached items at every step. Return the longest gap in either."""
    routers = {node_id: cluster.fake_router(cluster.process(node_id)) for node_id in cluster.machines}
    served_at = {kind: [cluster.world.now] for kind in (data_pb2.UPDATE, GET_STRONG)}
    for _ in range(round(seconds / STEP_S)):
        sent = increment(f"new{next(_numbers)}"), operation(GET_STRONG, f"new{next(_numbers)}")
        leaders = [node_id for node_id in routers if cluster.process(node_id).host.group(1).is_leader]
        for node_id in leaders:
            routers[node_id].submit(*sent)
        cluster.run(STEP_S)
        for request in sent:
            if any(routers[node_id].statuses.get(request.id) == OK for node_id in leaders):
                served_at[request.kind].append(cluster.world.now)
    gaps = (pairwise([*times, cluster.world.now]) for times in served_at.values())
    return round(max(end - start for of_kind in gaps for start, end in of_kind), 3)


def term_of(cluster):
    return max(cluster.process(node_id).host.group(1).term for node_id in cluster.machines)


@pytest.mark.slow
@pytest.mark.parametrize(("hang", "kind"), [(hang_reads, "read"), (hang_syncs, "sync")])
def test_leader_with_a_hung_disk_is_replaced_in_a_single_election(hang, kind):
    disks = with_preferred_leader()
    term = term_of(disks.cluster)
    hang(disks.leader.machine)
    assert longest_outage_s(disks.cluster, 2.0) <= 1.4
    assert longest_outage_s(disks.cluster, 2 * RETRY_S) == STEP_S, "a refused transfer pauses no writes"
    assert disks.cluster.leader(1) is not disks.leader
    assert (term_of(disks.cluster), disks.leader.host.disk_health.hung_operation) == (term + 1, kind)


def test_preferred_leader_regains_leadership_once_its_hung_disk_reads_resume():
    disks = with_preferred_leader()
    disks.leader.machine.hang_reads()
    longest_outage_s(disks.cluster, RETRY_S)
    assert disks.cluster.leader(1).host.group(1).members.refused_transfer == {disks.leader.node_id}
    disks.leader.machine.resume_reads()
    disks.cluster.run(RETRY_S)
    assert (disks.cluster.leader(1), disks.leader.host.disk_health.hung_operation) == (disks.leader, None)


@pytest.mark.slow
@pytest.mark.parametrize("is_optional", [True, False])
def test_follower_that_reads_nothing_notices_its_hung_disk_before_it_is_asked_to_lead(is_optional):
    disks = SlowDisks(read_s=0.001)
    cluster, hung = disks.cluster, disks.cluster.follower(1)
    term = term_of(cluster)
    hung.machine.hang_reads()
    assert longest_outage_s(cluster, PROBE_INTERVAL_S + DETECTED_S) == STEP_S
    disks.leader.host.start_transfer(1, hung.node_id, is_optional=is_optional)
    assert longest_outage_s(cluster, 2.0) == STEP_S
    assert (term_of(cluster), hung.host.disk_health.hung_operation) == (term, "read")


def test_idle_node_does_not_probe_a_healthy_disk():
    disks = SlowDisks(read_s=0.001)
    disks.cluster.run(2.0)
    disks.leader.machine.hang_reads()
    disks.cluster.run(5.0)
    assert not disks.leader.machine.hung_reads


def test_one_hung_read_on_an_idle_node_is_detected():
    disks = SlowDisks(read_s=0.001)
    disks.cluster.run(2.0)
    assert disks.leader.host.quiescence.is_on
    disks.leader.machine.hang_reads()
    assert disks.results(operation(GET_STRONG, KEYS[0]), after_s=DETECTED_S)[0].status == OVERLOADED
    assert not disks.leader.host.led_groups()


@pytest.mark.slow
def test_leader_with_a_slow_disk_keeps_serving_if_its_followers_cannot_reach_each_other():
    disks = with_preferred_leader()
    cluster, term = disks.cluster, term_of(disks.cluster)
    for link in permutations(disks.replica.group.members.other_voters):
        cluster.network.cut(*link, math.inf)
    cluster.run(3.0)
    disks.leader.machine.slow_down_syncs(math.inf, 1.2)
    longest_outage_s(cluster, 12.0)
    assert disks.results(increment("hot"), after_s=2.5)[0].status == OK
    assert term_of(cluster) == term


@pytest.mark.slow
def test_slow_leader_hands_over_and_takes_the_leadership_back_once_its_idle_disk_has_recovered():
    disks = with_preferred_leader()
    cluster, slow, term = disks.cluster, disks.leader, term_of(disks.cluster)
    slow.machine.slow_down_syncs(20.0, 0.1)
    disks.results(increment("hot"), after_s=19.0)
    assert (cluster.leader(1) is slow, term_of(cluster)) == (False, term + 1)
    cluster.run(2.0 + HOLD_S + SETTLED_S + 1.0)
    assert (cluster.leader(1), term_of(cluster)) == (slow, term + 2)
    cluster.run(1.0)
    assert all(machine.process.host.quiescence.is_on for machine in cluster.machines.values())


@pytest.mark.slow
def test_leadership_stays_put_once_saturated_links_have_followed_it():
    disks = with_preferred_leader()
    cluster, term = disks.cluster, term_of(disks.cluster)
    cluster.network.bytes_per_s = 100_000
    routers = {node_id: cluster.fake_router(cluster.process(node_id)) for node_id in cluster.machines}
    for _ in range(250):
        for node_id, router in routers.items():
            if cluster.process(node_id).host.group(1).is_leader:
                waiting = cluster.process(node_id).host.replicas[1].in_flight
                router.submit(*[put(item(f"new{next(_numbers)}", v="x" * 5000)) for _ in range(min(3, 10 - waiting))])
        cluster.run(0.1)
    assert term < term_of(cluster) <= term + 2


@pytest.mark.slow
@pytest.mark.parametrize(("delay_s", "size"), [(0.4, 10_000), (1.2, 300_000)], ids=["small backlog", "requests fail"])
def test_second_slow_leader_in_a_row_hands_over_although_it_has_a_backlog(delay_s, size):
    disks = SlowDisks(read_s=0.001, election_timeout_min_s=0.4, election_timeout_max_s=0.8)
    cluster, first = disks.cluster, disks.leader
    first.machine.slow_down_syncs(3.0, 0.2)
    disks.results(increment("hot"), after_s=6.0)
    second = cluster.leader(1)
    assert second is not first
    router = cluster.fake_router(second)
    for step in range(100):
        # A delay that rises suddenly would make the followers elect a successor themselves.
        for peer in cluster.machines.keys() - {second.node_id}:
            for link in permutations((second.node_id, peer)):
                cluster.network.slow(*link, math.inf, min(delay_s, 0.1 * (step + 1)))
        if step % 5 == 0 and second.host.group(1).is_leader:
            router.submit(put(item(f"new{next(_numbers)}", v="x" * size)))
        cluster.run(0.1)
    assert cluster.leader(1) is not second


@pytest.mark.parametrize(("other_slow_at", "is_load"), [(1, True), (3, False)])
def test_load_explains_slowness_only_if_another_leader_was_slow_before_the_takeover(other_slow_at, is_load):
    followers = {"n2": SimpleNamespace(in_flight_bytes=1 << 20)}
    groups = {1: SimpleNamespace(leader=SimpleNamespace(replicator=SimpleNamespace(followers=followers)))}
    detector = LoadDetector(interval_s=1.0)
    for now in range(1, 9):
        detector.update(groups if now >= 2 else {}, now, 0.5, is_slow=now == 8, is_other_slow=now == other_slow_at)
    assert detector.is_the_cause == is_load


@pytest.mark.slow
def test_slow_leader_does_not_hand_over_to_a_majority_with_a_replica_that_is_being_rebuilt():
    # With one item in each chunk, the snapshot takes several seconds.
    disks = SlowDisks(read_s=0.001, log_entries_kept=4, snapshot_chunk_bytes=1, snapshot_window_chunks=1)
    cluster, term, lost = disks.cluster, term_of(disks.cluster), disks.cluster.follower(1)
    for _ in range(60):
        disks.results(*[put(item(f"new{next(_numbers)}", n=1)) for _ in range(60)], after_s=0.1)
    lost.machine.lose_disk(restart_after_s=0.01)
    cluster.run(0.2)
    disks.leader.machine.slow_down_syncs(math.inf, 1.2)
    disks.results(increment("hot"), after_s=2.5)
    assert (term_of(cluster), disks.replica.group.is_peer_rebuilding(lost.node_id)) == (term, True)


def test_idle_node_with_a_full_disk_is_not_stopped_by_a_probe():
    disks = with_preferred_leader()
    disks.leader.machine.slow_down_syncs(math.inf, 0.05)
    disks.results(increment("hot"), after_s=4.0)
    full = disks.leader.machine
    full.free_bytes = 0
    disks.cluster.run(1.0)
    full.store.is_full = True
    disks.cluster.run(3.0)
    assert full.crashes == 0


def with_slow_leader(delay_s, **options):
    cluster = QuietCluster(**options)
    slow = cluster.leader(1)
    cluster.run(1.0)
    for peer in slow.host.group(1).members.peers:
        cluster.network.slow(slow.node_id, peer, math.inf, delay_s)
        cluster.network.slow(peer, slow.node_id, math.inf, delay_s)
    return cluster, slow


def test_slow_leader_hands_over_although_its_backlog_fills_several_windows():
    replication = ReplicationSettings(append_bytes_max=1, append_window_entries=4)
    cluster, slow = with_slow_leader(0.35, replication=replication)
    router = cluster.fake_router(slow)
    for _ in range(500):
        if slow.host.group(1).is_leader and slow.host.replicas[1].in_flight < 20:
            router.submit(put(item(f"new{next(_numbers)}", n=1)))
        cluster.run(0.015)
    assert not slow.host.group(1).is_leader


@pytest.mark.slow
@pytest.mark.parametrize("position", [0, 1])
def test_slow_leader_hands_over_to_the_follower_without_a_backlog(position):
    cluster, slow = with_slow_leader(0.05, replication=ReplicationSettings(append_bytes_max=1, append_window_entries=4))
    peers = sorted(slow.host.group(1).members.peers)
    for link in permutations((slow.node_id, peers[position])):
        cluster.network.slow(*link, math.inf, 0.3)
    router = cluster.fake_router(slow)
    for _ in range(60):
        router.submit(put(item(f"new{next(_numbers)}", n=1)))
        cluster.run(0.04)
    assert cluster.leader(1).node_id == peers[1 - position]


@pytest.mark.slow
def test_hand_over_pauses_for_as_long_as_the_backlog_shrinks():
    cluster, slow = with_slow_leader(0.35, replication=ReplicationSettings(append_bytes_max=1, append_window_entries=2))
    router, was_paused = cluster.fake_router(slow), False
    while slow.host.group(1).is_leader and cluster.world.now < 60.0:
        if slow.host.replicas[1].in_flight < 40:
            router.submit(put(item(f"new{next(_numbers)}", n=1)))
        cluster.run(0.015)
        is_paused = slow.host.replicas[1].transfer.paused_until > 0
        assert is_paused or not was_paused or not slow.host.group(1).is_leader
        was_paused |= is_paused
    assert not slow.host.group(1).is_leader


def test_leader_serves_for_a_moment_after_a_long_hand_over_has_failed():
    _, slow = with_slow_leader(0.3)
    transfer, target = slow.host.replicas[1].transfer, min(slow.host.group(1).members.peers)
    assert transfer.try_hand_over_to(100.0, target)
    assert not transfer.advance(100.0, is_idle=True)
    assert transfer.advance(105.0, is_idle=True)
    assert not transfer.try_hand_over_to(105.1, target)
    assert transfer.try_hand_over_to(105.5, target)


@pytest.mark.parametrize(("round_trip_s", "paused_for_s"), [(0.0, 0.5), (1.0, 1.5)])
def test_hand_over_pause_allows_for_the_link_to_the_target_but_no_other_slow_part(round_trip_s, paused_for_s):
    cluster = QuietCluster()
    leader = cluster.leader(1)
    cluster.run(2.0)
    group, transfer = leader.host.group(1), leader.host.replicas[1].transfer
    target, other = group.members.peers
    latencies = group.parts.latencies
    # The leader's own majority is slow, and the target's is not.
    latencies.reports[leader.node_id].syncs[leader.node_id].low_s = 2.0
    latencies.links[other].completed(3.0)
    latencies.links[target].completed(round_trip_s)
    assert transfer.try_hand_over_to(100.0, target)
    assert not transfer.advance(100.0, is_idle=True)
    assert group.leader.has_offered_transfer
    assert transfer.paused_until - 100.0 == pytest.approx(paused_for_s, abs=0.1)


def test_writes_that_resume_after_a_failed_hand_over_do_not_extend_its_pause():
    _, slow = with_slow_leader(0.3)
    group, transfer = slow.host.group(1), slow.host.replicas[1].transfer
    target, other = group.members.peers
    group.peer_disconnected(target)
    assert transfer.try_hand_over_to(100.0, target)
    assert not transfer.advance(100.0, is_idle=True)
    # The turn in which the pause runs out sends new entries first.
    group.leader.replicator.followers[other].next_index += 1
    assert transfer.advance(100.6, is_idle=False)
    assert transfer.try_hand_over_to(101.2, other)


def test_slow_leader_hands_over_instead_of_waiting_for_its_commits_in_an_ordinary_transfer():
    _, slow = with_slow_leader(0.3)
    group, transfer = slow.host.group(1), slow.host.replicas[1].transfer
    preferred, faster = group.members.peers
    transfer.start(100.0, preferred, "it is preferred")
    group.leader.electable.add(preferred)
    transfer.pause_if_electable(100.0)
    assert transfer.paused_until
    assert not transfer.advance(100.1, is_idle=False)
    assert transfer.try_hand_over_to(100.2, faster)
    assert not transfer.try_hand_over_to(100.3, preferred)


def test_leader_does_not_wait_for_the_round_trip_of_a_link_whose_responses_are_lost():
    cluster = QuietCluster()
    leader = cluster.leader(1)
    near, far = leader.host.group(1).members.peers
    cluster.network.slow(far, leader.node_id, math.inf, 3.0)
    cluster.run(8.0)
    assert leader.host.group(1).is_leader
    # The far follower still hears the leader, and so could not elect another.
    cluster.silence(near)
    cluster.network.silence(far, leader.node_id)
    leader.host.peer_lost(far)
    cluster.run(2.0)
    assert not leader.host.group(1).is_leader


def test_slow_leader_hands_over_as_soon_as_a_report_shows_its_slow_link():
    cluster, slow = with_slow_leader(0.3)
    peers = slow.host.group(1).members.peers
    # Until this link recovers, the followers cannot elect a successor, and neither is faster than the leader.
    for link in permutations(peers):
        cluster.network.slow(*link, 4.0, 0.9)
    for link in (link for peer in peers for link in permutations((slow.node_id, peer))):
        cluster.run(0.3)
        cluster.network.slow(*link, math.inf, 0.6)
    cluster.run(2.8)
    assert cluster.leader(1) is slow
    # The followers' samples recover, and then their report, the invitation and the vote request cross the slow link.
    cluster.run(5.0)
    assert not slow.host.group(1).is_leader


@pytest.mark.slow
def test_slow_leader_hands_over_although_hundreds_of_entries_are_in_flight():
    cluster, slow = with_slow_leader(0.3, proposals_in_flight_max=1000)
    router = cluster.fake_router(slow)
    for _ in range(1500):
        router.submit(put(item(f"new{next(_numbers)}", n=1)))
        cluster.run(0.002)
    assert not slow.host.group(1).is_leader


@pytest.mark.parametrize("option", ["is_optional", "has_alternative"])
def test_transfer_that_can_wait_avoids_a_target_that_has_just_become_slow(option):
    disks = with_preferred_leader()
    cluster, leader, term = disks.cluster, disks.leader.node_id, term_of(disks.cluster)
    target = cluster.follower(1).node_id
    cluster.run(1.0)
    for link in permutations((leader, target)):
        cluster.network.slow(*link, math.inf, 0.2)
    disks.leader.host.start_transfer(1, target, **{option: True})
    cluster.run(2.0)
    assert term_of(cluster) == term


def test_one_slow_sync_causes_no_hand_over():
    disks = with_preferred_leader()
    term = term_of(disks.cluster)
    disks.leader.machine.slow_down_syncs(0.1, 0.8)
    disks.results(increment("hot"), after_s=10.0)
    assert term_of(disks.cluster) == term


@pytest.mark.slow
def test_disk_that_is_slow_half_of_the_time_does_not_make_the_leadership_flap():
    disks = with_preferred_leader()
    term = term_of(disks.cluster)
    for _ in range(5):
        disks.leader.machine.slow_down_syncs(2.5, 0.1)
        longest_outage_s(disks.cluster, 5.0)
    assert term_of(disks.cluster) == term + 1


def test_failover_from_a_hung_disk_is_fast_even_if_its_reads_were_slow_before():
    disks = with_preferred_leader()
    slow_reads(disks.leader.machine, 0.95)
    longest_outage_s(disks.cluster, 4.0)
    disks.cluster.run(3.0)
    assert disks.cluster.leader(1) is disks.leader
    hang_reads(disks.leader.machine)
    assert longest_outage_s(disks.cluster, 2.4) <= 1.4


def test_earlier_disk_slowness_does_not_delay_failover_from_a_hung_disk():
    disks = with_preferred_leader()
    cluster = disks.cluster
    for machine in cluster.machines.values():
        slow_reads(machine, 2.8)
        cluster.fake_router(machine.process).submit(*(operation(GET_EVENTUAL, key) for key in KEYS[:2]))
    cluster.run(3.0)
    for machine in cluster.machines.values():
        slow_reads(machine, 0.001)
    cluster.leader(1).machine.hang_reads()
    assert longest_outage_s(cluster, 2.4) <= 1.4


def test_strong_read_fails_as_overloaded_when_the_disk_of_the_leader_hangs():
    disks = SlowDisks(read_s=0.95)
    assert disks.results(operation(GET_STRONG, KEYS[0]), after_s=1.0)[0].status == OK
    disks.leader.machine.hang_reads()
    assert disks.results(operation(GET_STRONG, KEYS[1]), after_s=DETECTED_S)[0].status == OVERLOADED


def test_node_with_a_slow_disk_declines_leadership_unless_the_transfer_is_forced():
    disks = with_preferred_leader()
    cluster, slow = disks.cluster, disks.leader
    slow_reads(slow.machine, 1.5)
    for key in KEYS[:2]:
        disks.results(operation(GET_EVENTUAL, key), after_s=1.6)
    term = term_of(cluster)
    assert longest_outage_s(cluster, RETRY_S + 1.0) == STEP_S
    assert (term_of(cluster), slow.host.disk_health.is_slow) == (term, True)
    reasons = {event.kind for event in slow.host.group(1).engine.events.recent if "because its own disk" in event.text}
    assert reasons == {"transfer", "declined"}
    cluster.leader(1).host.start_transfer(1, slow.node_id)
    cluster.run(2 * FAST_S)
    assert cluster.leader(1) is slow


@pytest.mark.slow
@pytest.mark.parametrize("read_s", [1.5, 4.0])
def test_preferred_leader_regains_leadership_only_when_its_disk_is_fast_again(read_s):
    disks = with_preferred_leader()
    cluster, slow = disks.cluster, disks.leader
    slow_reads(slow.machine, read_s)
    for key in KEYS[:2]:
        disks.results(operation(GET_EVENTUAL, key), after_s=read_s + STEP_S)
    term = term_of(cluster)
    cluster.run(2 * SLOW_FOR_S)
    assert (term_of(cluster), slow.host.disk_health.is_slow) == (term, True)
    slow_reads(slow.machine, 0.001)
    cluster.run(read_s + SLOW_FOR_S)
    assert (slow.host.disk_health.is_slow, slow.host.disk_health.slow_s_left) == (False, 0)
    cluster.run(RETRY_S + CHECK_INTERVAL_S)
    assert cluster.leader(1) is slow


@pytest.mark.slow
@pytest.mark.parametrize("slow_down", [slow_reads, slow_syncs])
@pytest.mark.parametrize("slow_nodes", [1, 3])
def test_gradually_slowing_disks_do_not_cause_endless_leader_elections(slow_down, slow_nodes):
    disks = with_preferred_leader()
    first_term, terms = term_of(disks.cluster), []
    for seconds in (0.9, 1.4, 1.4, 2.0, 2.0):
        for machine in disks.cluster.machines.values() if slow_nodes == 3 else [disks.leader.machine]:
            slow_down(machine, seconds)
        longest_outage_s(disks.cluster, 6.0)
        terms.append(term_of(disks.cluster) - first_term)
    assert terms[0] == (slow_down is slow_syncs and slow_nodes == 1)
    assert terms[2] == terms[-1] <= (3 if slow_nodes == 1 else SLOW_DISKS_TERMS_MAX)


@pytest.mark.slow
@pytest.mark.parametrize("slow_down", [slow_reads, slow_syncs])
def test_leader_changes_stop_when_all_disks_become_very_slow_at_once(slow_down):
    disks = with_preferred_leader()
    first_term = term_of(disks.cluster)
    for machine in disks.cluster.machines.values():
        slow_down(machine, 2.5)
    longest_outage_s(disks.cluster, 12.0)
    term = term_of(disks.cluster)
    longest_outage_s(disks.cluster, 12.0)
    assert term_of(disks.cluster) == term <= first_term + SLOW_DISKS_TERMS_MAX


def with_hung_follower(disks, position=0):
    """Return a follower whose disk is known to hang, and the other follower."""
    followers = [disks.cluster.process(node_id) for node_id in disks.replica.group.members.other_voters]
    hung = followers.pop(position)
    hung.machine.hang_reads()
    disks.cluster.fake_router(hung).submit(operation(GET_EVENTUAL, KEYS[0]))
    disks.cluster.run(DETECTED_S)
    return hung, followers[0]


@pytest.mark.parametrize("position", [0, 1])
def test_a_healthy_follower_is_elected_instead_of_one_whose_disk_hangs(position):
    disks = SlowDisks(read_s=0.001)
    _, healthy = with_hung_follower(disks, position)
    term = term_of(disks.cluster)
    disks.leader.machine.retire()
    disks.cluster.run(2.0)
    assert (disks.cluster.leader(1), healthy.host.group(1).term) == (healthy, term + 1)


def test_follower_with_a_hung_disk_still_helps_to_elect_a_new_leader():
    disks = SlowDisks(read_s=0.001)
    _, healthy = with_hung_follower(disks)
    disks.cluster.network.silence(disks.leader.node_id, healthy.node_id)
    assert disks.results(increment("hot"), after_s=0.3)[0].status == OK
    disks.leader.machine.retire()
    disks.cluster.run(3.0)
    assert disks.cluster.settle(1) is healthy


def test_leadership_transfer_refused_by_one_follower_goes_to_the_other_follower():
    disks = SlowDisks(read_s=0.001)
    _, healthy = with_hung_follower(disks)
    disks.leader.host.start_transfer(1, None)
    disks.cluster.run(FAST_S)
    assert disks.cluster.leader(1) is healthy


def test_writes_stuck_on_a_hung_disk_time_out_without_blocking_other_writes():
    disks = SlowDisks(read_s=3600.0, election_timeout_max_s=5.0)
    disks.cluster.run(1.0)
    # The harness allows 64 writes in flight.
    parked = disks.results(*[increment(KEYS[number % 2]) for number in range(64)], after_s=0.55)
    assert {result.status for result in parked} == {OVERLOADED}
    assert disks.results(increment("hot"), after_s=FAST_S)[0].status == OK
    assert disks.leader.host.memory.used_bytes == 0


def test_hung_disk_makes_uncached_eventual_reads_fail_while_cached_ones_succeed():
    disks, scan = SlowDisks(read_s=3600.0), query()
    scan.kind = data_pb2.RANGE_EVENTUAL
    disks.cluster.fake_router(disks.leader).submit(operation(GET_EVENTUAL, KEYS[1]))
    for waited_s in (DETECTED_S, FAST_S):
        reads = operation(GET_EVENTUAL, KEYS[0]), scan, operation(GET_EVENTUAL, "hot")
        assert [result.status for result in disks.results(*reads, after_s=waited_s)] == [OVERLOADED, OVERLOADED, OK]
    assert [session.waiting_for_disk for session in disks.leader.host.sessions] == [0, 0]


def with_backlog(entries):
    """Return a cluster with a stream, and a follower that holds back `entries` because its reads hang."""
    disks = SlowDisks(read_s=0.0)
    disks.open_stream()
    follower = disks.cluster.follower(1)
    follower.machine.hang_reads()
    for number in range(entries):
        disks.router.submit(put(item(f"old{number}", n=1)))
        disks.cluster.run(0.002)
    disks.cluster.run(0.15)
    return disks, follower


def test_follower_stuck_on_a_hung_disk_refuses_stream_reads():
    disks, follower = with_backlog(entries=1)
    disks.cluster.run(DETECTED_S)
    router = disks.cluster.fake_router(follower)
    (number,) = router.submit(data_pb2.Operation(kind=data_pb2.STREAM_READ, partition=1, table_id=STREAM))
    disks.cluster.run(FAST_S)
    assert router.statuses == {number: UNAVAILABLE}


def test_new_leader_with_a_hung_disk_applies_entries_once_the_disk_recovers():
    disks, follower = with_backlog(entries=20)
    group = follower.host.group(1)
    applied_index = group.applied_index
    disks.leader.host.start_transfer(1, follower.node_id)
    disks.cluster.run(0.2)
    assert (group.is_leader, group.applied_index) == (True, applied_index)
    follower.machine.resume_reads()
    assert disks.cluster.settle(1) is follower


@pytest.mark.slow
def test_follower_with_many_unapplied_entries_refuses_a_leadership_transfer():
    disks, follower = with_backlog(entries=300)
    disks.leader.host.start_transfer(1, follower.node_id)
    disks.cluster.run(FAST_S)
    assert follower.host.disk_health.hung_operation is None
    assert disks.replica.group.members.refused_transfer == {follower.node_id}
