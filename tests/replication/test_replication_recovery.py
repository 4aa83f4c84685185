"""Recovery of replicas that lost the synced tails of their logs, on three real nodes in virtual time."""

import random
from collections.abc import Callable, Mapping, Set

import pytest
from property_tests import examples

from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from replication.log.group_records import stored_groups
from replication.log.marks import mark_lost_tail
from replication.membership import Membership, first_membership
from replication.messages import Kind
from replication.raft.engine import CANDIDATE, LEADER
from replication.raft.log_survey import LogCondition, VoterReport, successor
from replication.raft.quorum_loss import TERMS_SKIPPED
from replication.raft.replica import RaftReplica
from simulation.base.table import GROUPS, NODES
from simulation.base.world import World
from simulation.cluster.disk import SimulatedStore
from simulation.scripted.lone import Lone
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

TABLE = 1
GROUP = 1
# Long enough for the pre-votes to fail, and for the log survey and the snapshots that follow.
RECOVERY_S = 15.0


def report(condition: LogCondition, term: int = 3, index: int = 10) -> VoterReport:
    return VoterReport(term, (term, index), condition)


INTACT_LOG, CUT, LOST = report(LogCondition.INTACT), report(LogCondition.TAIL_LOST), report(LogCondition.DISK_LOST)
NEWER, LATER_TERM = report(LogCondition.TAIL_LOST, index=11), report(LogCondition.TAIL_LOST, term=4, index=2)
COPIED = report(LogCondition.DISK_LOST, term=9, index=9)


@pytest.mark.parametrize(
    ("reports", "elected"),
    [
        pytest.param({"a": CUT, "b": CUT, "c": CUT}, "a", id="the first of equal logs"),
        pytest.param({"a": CUT, "b": NEWER, "c": INTACT_LOG}, "b", id="the newest log"),
        pytest.param({"a": CUT, "b": LATER_TERM, "c": NEWER}, "b", id="a later term is newer"),
        pytest.param({"a": LOST, "b": CUT, "c": INTACT_LOG}, "b", id="a lost disk loses a tie"),
        pytest.param({"a": COPIED, "b": CUT, "c": INTACT_LOG}, "a", id="a lost disk that has copied the newest log"),
        pytest.param({"a": CUT, "b": INTACT_LOG, "c": INTACT_LOG}, None, id="a majority is intact"),
        pytest.param({"a": CUT, "b": CUT}, None, id="one voter did not respond"),
        pytest.param({"a": LOST, "b": LOST, "c": CUT}, None, id="two disks are lost"),
        pytest.param({}, None, id="no reports"),
    ],
)
def test_recovery_from_lost_writes_elects_the_replica_with_the_newest_log(
    reports: dict[str, VoterReport], elected: str | None
) -> None:
    assert successor(reports, Membership(("a", "b", "c"))) == elected


# ---------------------------------------------------------------------------------------------- three nodes
@pytest.fixture
def cluster() -> QuietCluster:
    return QuietCluster()


def put(cluster: QuietCluster, first: int, count: int) -> None:
    """Put items one at a time through the leader, and assert that each is acknowledged."""
    # These nodes have no catalog to wait for after a recovery.
    host = cluster.leader(GROUP).host
    host.confirm_catalog(host.terms_awaiting_catalog())
    fake_router = cluster.fake_router(cluster.leader(GROUP))
    for number in range(first, first + count):
        (operation_id,) = fake_router.submit(
            data_pb2.Operation(
                kind=data_pb2.PUT, partition=GROUP, table_id=TABLE, key=b"k%d" % number, item=b'{"n":{"N":"1"}}'
            )
        )
        cluster.run(0.1)
        assert fake_router.statuses[operation_id] == data_pb2.OK


def items_on(cluster: QuietCluster, node_id: str) -> set[int]:
    state = cluster.process(node_id).data_states()[GROUP]
    start, end = keyspace.table_range(TABLE)
    return {int(key[keyspace.PREFIX_BYTES :].rpartition(b"k")[2]) for key, _ in state.scan(start, end)}


def disks(cluster: QuietCluster) -> dict[str, MemoryStore]:
    """Return a copy of the synced contents of each node's disk."""
    return {node_id: machine.store.crash() for node_id, machine in cluster.machines.items()}


def empty() -> MemoryStore:
    return SimulatedStore(World(0))


def lose_tail(store: MemoryStore, held: Set[int] = frozenset(), nonce: int = 77) -> MemoryStore:
    """Mark the store as having a lost tail, as a node does when its log ends before the last sync."""
    mark_lost_tail(store, GROUPS, held or stored_groups(store), nonce)
    store.write_batch()
    store.sync()
    return store


def lose_disk(_store: MemoryStore) -> None:
    """Return None, which `start_with` treats as an empty disk and --rebuild."""


def start_with(cluster: QuietCluster, node_id: str, store: MemoryStore | None) -> None:
    machine = cluster.machines[node_id]
    machine.continue_with(store or machine.replaced_store(), 1e9, is_replaced=store is None)
    machine.start()


def power_cut(cluster: QuietCluster, stores: Mapping[str, MemoryStore | None]) -> None:
    """Cut the power of all nodes, and restart those that have an entry in `stores`."""
    for machine in cluster.machines.values():
        machine.crash(power_loss=True, restart_after_s=1e9)
    cluster.run(1.0)
    for node_id, store in stores.items():
        start_with(cluster, node_id, store)
    cluster.run(RECOVERY_S)


def running_replicas(cluster: QuietCluster) -> dict[str, RaftReplica]:
    machines = cluster.machines.items()
    return {node_id: machine.process.host.group(GROUP) for node_id, machine in machines if machine.process is not None}


def leaders(cluster: QuietCluster) -> list[str]:
    return [node_id for node_id, replica in running_replicas(cluster).items() if replica.is_ready_leader]


def test_a_recovery_keeps_every_write_that_survived_on_any_disk(cluster: QuietCluster) -> None:
    put(cluster, first=0, count=5)
    early = disks(cluster)
    put(cluster, first=5, count=5)
    later = disks(cluster)
    put(cluster, first=10, count=5)
    power_cut(cluster, {"n1": lose_tail(early["n1"]), "n2": lose_tail(later["n2"]), "n3": lose_tail(early["n3"])})
    assert len(leaders(cluster)) == 1
    for node_id in NODES:
        assert items_on(cluster, node_id) == set(range(10))
        assert not cluster.process(node_id).host.group(GROUP).journal.is_rebuilding
    assert cluster.process("n2").host.group(GROUP).journal.missing_since_ms > 0
    put(cluster, first=20, count=2)


def test_raft_group_restarts_empty_if_all_replicas_lost_their_entire_logs(cluster: QuietCluster) -> None:
    put(cluster, first=0, count=5)
    power_cut(cluster, {node_id: lose_tail(empty(), frozenset(GROUPS)) for node_id in NODES})
    assert len(leaders(cluster)) == 1
    assert {frozenset(items_on(cluster, node_id)) for node_id in NODES} == {frozenset()}
    assert cluster.leader(GROUP).host.group(GROUP).journal.missing_since_ms > 0
    put(cluster, first=20, count=2)


def test_intact_majority_restores_a_lost_log_tail_with_an_ordinary_election(cluster: QuietCluster) -> None:
    put(cluster, first=0, count=5)
    early = disks(cluster)
    put(cluster, first=5, count=5)
    term = cluster.leader(GROUP).host.group(GROUP).term
    now = disks(cluster)
    power_cut(cluster, {"n1": lose_tail(early["n1"]), "n2": now["n2"], "n3": now["n3"]})
    assert len(leaders(cluster)) == 1
    for node_id in NODES:
        group = cluster.process(node_id).host.group(GROUP)
        assert items_on(cluster, node_id) == set(range(10))
        assert not group.journal.is_rebuilding
        assert group.journal.missing_since_ms == 0
        # An ordinary election took place. A recovery would have skipped many terms.
        assert group.term < term + 100


def test_recovery_elects_the_only_replica_with_an_intact_log(cluster: QuietCluster) -> None:
    put(cluster, first=0, count=5)
    early = disks(cluster)
    put(cluster, first=5, count=5)
    now = disks(cluster)
    power_cut(cluster, {"n1": lose_tail(early["n1"]), "n2": lose_tail(early["n2"]), "n3": now["n3"]})
    assert leaders(cluster) == ["n3"]
    assert {frozenset(items_on(cluster, node_id)) for node_id in NODES} == {frozenset(range(10))}


def test_raft_group_recovers_from_one_lost_disk_and_two_truncated_logs(cluster: QuietCluster) -> None:
    put(cluster, first=0, count=5)
    now = disks(cluster)
    power_cut(cluster, {"n1": lose_disk(now["n1"]), "n2": lose_tail(now["n2"]), "n3": lose_tail(now["n3"])})
    assert leaders(cluster) == ["n2"]
    assert {frozenset(items_on(cluster, node_id)) for node_id in NODES} == {frozenset(range(5))}


@pytest.mark.parametrize(
    "stores",
    [
        pytest.param({"n1": lose_tail, "n2": lose_tail}, id="the third voter is down"),
        pytest.param({"n1": lose_tail, "n2": lose_disk, "n3": lose_disk}, id="two lost disks and a lost tail"),
        pytest.param({"n1": lose_disk, "n2": lose_disk, "n3": SimulatedStore.crash}, id="two lost disks, one intact"),
    ],
)
def test_no_leader_is_elected_if_committed_entries_may_be_lost(
    cluster: QuietCluster, stores: dict[str, Callable[[MemoryStore], MemoryStore | None]]
) -> None:
    put(cluster, first=0, count=5)
    now = disks(cluster)
    power_cut(cluster, {node_id: change(now[node_id]) for node_id, change in stores.items()})
    assert leaders(cluster) == []


def test_recovery_from_truncated_logs_waits_until_the_last_voter_is_back(cluster: QuietCluster) -> None:
    put(cluster, first=0, count=5)
    early = disks(cluster)
    put(cluster, first=5, count=5)
    now = disks(cluster)
    power_cut(cluster, {"n1": lose_tail(early["n1"]), "n2": lose_tail(early["n2"])})
    assert leaders(cluster) == []
    start_with(cluster, "n3", now["n3"])
    cluster.run(RECOVERY_S)
    assert leaders(cluster) == ["n3"]
    assert {frozenset(items_on(cluster, node_id)) for node_id in NODES} == {frozenset(range(10))}


def test_recovery_completes_although_newly_elected_leaders_keep_crashing(cluster: QuietCluster) -> None:
    """A process may crash at any step of a recovery."""
    put(cluster, first=0, count=5)
    now = disks(cluster)
    power_cut(cluster, {})
    for node_id, store in now.items():
        start_with(cluster, node_id, lose_tail(store))

    def winners() -> list[str]:
        return [node_id for node_id, replica in running_replicas(cluster).items() if replica.is_leader]

    for _ in range(6):
        cluster.world.run_until(cluster.world.now + RECOVERY_S, lambda: bool(winners()))
        for node_id in winners():
            cluster.machines[node_id].crash(power_loss=True, restart_after_s=0.2)
    cluster.run(RECOVERY_S)
    assert len(leaders(cluster)) == 1
    assert {frozenset(items_on(cluster, node_id)) for node_id in NODES} == {frozenset(range(5))}


def start_with_cut_logs(cluster, *, n3_lost_its_disk=False):
    """Only n2 has all ten items, so no other replica may win."""
    put(cluster, first=0, count=5)
    early = disks(cluster)
    put(cluster, first=5, count=5)
    stores = early | {"n2": disks(cluster)["n2"]}
    power_cut(cluster, {})
    for node_id, store in stores.items():
        start_with(cluster, node_id, lose_disk(store) if node_id == "n3" and n3_lost_its_disk else lose_tail(store))


def assert_recovered(cluster):
    for group_id in GROUPS:
        cluster.settle(group_id)
    assert {frozenset(items_on(cluster, node_id)) for node_id in NODES} == {frozenset(range(10))}
    put(cluster, first=20, count=2)


@pytest.mark.parametrize("has_won", [False, True], ids=["as a candidate", "as the leader"])
def test_interrupted_election_is_retried_during_recovery(cluster, has_won):
    start_with_cut_logs(cluster)
    group = cluster.process("n2").host.group(GROUP)
    cluster.world.run_until(
        cluster.world.now + RECOVERY_S, lambda: group.engine.role == (LEADER if has_won else CANDIDATE)
    )
    assert group.term > TERMS_SKIPPED
    cluster.silence("n2")
    cluster.isolate("n2", 3.0)
    cluster.run(3.0)
    assert leaders(cluster) == []
    cluster.network.heal_all()
    cluster.run(RECOVERY_S)
    assert_recovered(cluster)


def test_cluster_recovers_from_a_second_log_loss_during_recovery(cluster):
    start_with_cut_logs(cluster)
    group = cluster.process("n2").host.group(GROUP)
    cluster.world.run_until(cluster.world.now + RECOVERY_S, lambda: group.engine.role == LEADER)
    for node_id in ("n1", "n3"):
        start_with(cluster, node_id, lose_tail(cluster.machines[node_id].store.crash(), nonce=79))
    cluster.run(RECOVERY_S)
    assert_recovered(cluster)


def test_non_voter_stops_campaigning_in_a_recovery_election():
    lone = Lone()
    replica = lone.make_replica(group_id=2, self_id="n4")
    replica.peer_connected("n1")
    replica.members.switch_to(first_membership(("n1", "n2", "n4")).at(40))
    replica.election.campaign(Kind.RECOVERY_VOTE_REQUEST)
    assert replica.engine.role == CANDIDATE
    replica._campaign(is_transfer=False)
    assert replica.engine.role not in (CANDIDATE, LEADER)


def disturb(cluster, randomness):
    """Inject one random fault: a crash, a cut link, an isolated node or a slow disk."""
    node_id, other = randomness.sample(NODES, 2)
    seconds = randomness.uniform(0.1, 3.0)
    match randomness.randrange(4):
        case 0:
            cluster.machines[node_id].crash(power_loss=randomness.random() < 0.5, restart_after_s=seconds)
        case 1:
            cluster.network.cut(node_id, other, seconds)
        case 2:
            cluster.isolate(node_id, seconds)
        case _:
            cluster.machines[node_id].slow_syncs_until = cluster.world.now + seconds


# At least one seed with a lost disk and one without.
@pytest.mark.parametrize("seed", range(max(2, examples(9))))
def test_recovery_completes_after_faults_at_any_of_its_steps(seed):
    randomness = random.Random(seed)
    cluster = QuietCluster(seed=seed)
    start_with_cut_logs(cluster, n3_lost_its_disk=seed % 3 == 0)

    def progress():
        return [
            (group.term, group.engine.role, group.journal.last_index, not group.journal.is_rebuilding)
            for group in running_replicas(cluster).values()
        ]

    def await_next_step():
        before = progress()
        cluster.world.run_until(cluster.world.now + 3.0, lambda: progress() != before)

    for _ in range(4):
        for _ in range(randomness.randint(1, 6)):
            await_next_step()
        disturb(cluster, randomness)
    cluster.run(2 * RECOVERY_S)
    assert_recovered(cluster)


def test_recovery_campaign_does_not_lower_a_term_that_rose_during_the_survey() -> None:
    replica = Lone(store=lose_tail(MemoryStore(), held={GROUP})).replica
    replica.recovery.start_survey()
    replica.engine.set_term(2 * TERMS_SKIPPED, voted_for="n2")
    replica.recovery.prepare_campaign()
    assert replica.term == 3 * TERMS_SKIPPED
