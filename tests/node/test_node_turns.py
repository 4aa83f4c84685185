"""What a batch of writes costs a node, in turns and in messages between the leader and its followers."""

from collections import Counter

import pytest
from node_support import make_leader, put_in_group

from node.hosting.durability import Durability
from node.hosting.syncs import Held, without_group
from node.sessions.router import RouterSession
from replication.batching.heartbeats import ALL_GROUPS
from replication.messages import SHARED_ACKNOWLEDGEMENT, Kind, Message, PeerMessage
from replication.raft.progress import SLOW_S
from simulation.base.table import GROUPS, TABLE_ID, to_item
from simulation.safety.checks import Checks
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2

pytestmark = pytest.mark.unit

LEADER = "n1"


class MessageCounter(Checks):
    """Counts the Raft messages between nodes by kind."""

    def __init__(self, checks: Checks) -> None:
        self.__dict__ = checks.__dict__
        self.counts: Counter[Kind] = Counter()

    def message_sent(self, source, target: str, group_id: int, message: PeerMessage) -> None:
        super().message_sent(source, target, group_id, message)
        if isinstance(message, Message):
            self.counts[message.kind] += 1


def cluster_with_one_leader() -> tuple[QuietCluster, MessageCounter]:
    """A cluster whose groups all have their leader on one node."""
    cluster = QuietCluster()
    counter = MessageCounter(cluster.checks)
    for machine in cluster.machines.values():
        machine.checks = counter
    make_leader(cluster, LEADER, *GROUPS)
    cluster.run(1.0)
    counter.counts.clear()
    return cluster, counter


def write(cluster: QuietCluster, value: str) -> None:
    """Send one write to every group at once, and assert that all succeed."""
    fake_router = cluster.fake_router(cluster.process(LEADER))
    numbers = fake_router.submit(*(put_in_group(group_id, value) for group_id in GROUPS))
    cluster.run(SLOW_S)
    assert fake_router.statuses == dict.fromkeys(numbers, data_pb2.OK)


def test_appends_of_all_raft_groups_are_batched_into_one_message_per_follower() -> None:
    cluster, counter = cluster_with_one_leader()
    write(cluster, "v1")
    assert (counter.counts[Kind.APPENDS], counter.counts[Kind.APPENDS_OK]) == (2, 2)
    for group_id in GROUPS:
        cluster.settle(group_id)


def test_leader_handles_a_write_batch_in_at_most_three_event_loop_turns() -> None:
    """The leader needs one turn to propose, one to commit, and at most one more to start a sync."""
    cluster, _ = cluster_with_one_leader()
    metrics = cluster.machines[LEADER].metrics
    before = metrics.turns
    write(cluster, "v1")
    assert metrics.turns - before <= 3


def test_unsent_messages_of_a_removed_replica_are_dropped() -> None:
    durability: Durability[Held] = Durability()
    durability.journal_changed()
    chunk = b"".join([SHARED_ACKNOWLEDGEMENT.pack(group_id, 4, 9, False) for group_id in (1, 2)])
    durability.hold(("n2", ALL_GROUPS, Message(Kind.APPENDS_OK, 0, chunk=chunk)))
    durability.hold(("n2", 1, Message(Kind.VOTE_GRANTED, 5)))
    durability.hold(("n2", 2, Message(Kind.VOTE_GRANTED, 5)))
    durability.revise(lambda held: without_group(held, 1))
    durability.batch_written()
    assert durability.start_sync()
    (_, _, acknowledgements), (_, group_id, _) = durability.sync_ended()
    assert [fields[0] for fields in SHARED_ACKNOWLEDGEMENT.iter_unpack(acknowledgements.chunk)] == [2]
    assert group_id == 2


def test_leader_sends_messages_to_peers_before_it_acknowledges_a_write() -> None:
    """Otherwise a client's next read could reach another node before the commit notice or the index change does."""
    cluster, _ = cluster_with_one_leader()
    links, events = cluster.process(LEADER), []
    host, state = links.host, links.host.replicas[1].state
    session, written = RouterSession(host.session_dirty), state.applied_index + 1
    links.flush = lambda: events.append(("peers", state.applied_index))
    session.send_now = lambda: events.append(("router", state.applied_index)) or True
    put = data_pb2.Operation(kind=data_pb2.PUT, partition=1, table_id=TABLE_ID, key=b"g1r0", item=to_item("g1r0", "a"))
    host.operations_arrived(session, [put])
    cluster.run(SLOW_S)
    assert events[-2:] == [("peers", written), ("router", written)]
