"""On a store whose reads are slow, only the requests that miss the cache wait. Runs in virtual time."""

import orjson
import pytest
from indexing_support import assert_indexes_match, begin_indexes, drain_outboxes, increment, item, operation, put

from dynamo.records import encode_record, record_json
from node.leader.admission import NodeWrites, WriteQueue
from node.machine.entries import STREAM_ENTRY_VERSION
from node.reads.disk_reads import BATCH_KEYS_MAX, GETS_WAITING_MAX, MISSES_QUEUED_MAX, THREADS_MAX, DiskReads
from node.sessions.router import RouterSession
from node.storage.recent_loads import RecentLoads
from replication.group import ReplicationSettings
from replication.ports import Family, Miss
from runtime.clock import ManualClock
from simulation.base.table import INITIAL_INDEXES, TABLE_ID
from simulation.scripted.quiet import QuietCluster
from wire import catalog_pb2, data_pb2, journal_pb2, log_pb2
from wire.changes import decode_changes
from wire.data_pb2 import GET_EVENTUAL, GET_STRONG, NOT_LEADER, OK, OVERLOADED

pytestmark = pytest.mark.unit

READ_S, FAST_S, STREAM = 0.3, 0.03, 99
KEYS = [f"cold{number:02}" for number in range(12)]


def query(**fields):
    request = data_pb2.RangeRead(key_names=["k"], **fields)
    return data_pb2.Operation(kind=data_pb2.RANGE_STRONG, partition=1, table_id=TABLE_ID, range=request)


def transaction(kind, actions, partitions=(1,)):
    request = data_pb2.Transaction(id=b"\x7f" * 16, partitions=partitions, actions=actions)
    return data_pb2.Operation(kind=kind, partition=1, key=request.id, item=request.SerializeToString())


def batch(keys):
    writes = [put(item(key, n=1)) for key in keys]
    rows = data_pb2.Rows(keys=[write.key for write in writes], items=[write.item for write in writes])
    return data_pb2.Operation(kind=data_pb2.WRITE_ROWS, partition=1, table_id=TABLE_ID, item=rows.SerializeToString())


def counter_in(result):
    return int(orjson.loads(record_json(result.item))["n"]["N"])


class SlowDisks:
    """Partition 1 with the items KEYS, which are only on disk, and the item `hot`, which its leader has cached."""

    def __init__(self, read_s=READ_S, indexes=(), **replication):
        self.cluster = cluster = QuietCluster(replication=ReplicationSettings(**replication))
        begin_indexes(cluster, indexes)
        self.leader = cluster.leader(1)
        self.replica = self.leader.host.replicas[1]
        self.router = cluster.fake_router(self.leader)
        self.results(*[put(item(key, v="a", n=0)) for key in (*KEYS, "hot")], after_s=0.3)
        for machine in cluster.machines.values():
            machine.store.cached = RecentLoads(machine.clock.wall_ms)
        self.results(operation(GET_STRONG, "hot"), after_s=FAST_S)
        for machine in cluster.machines.values():
            machine.disk_read_s = (read_s, read_s)

    def results(self, *operations, after_s):
        numbers = self.router.submit(*operations)
        self.cluster.run(after_s)
        return [self.router.result(number) for number in numbers]

    def propose(self, **entry):
        self.replica.propose_own(log_pb2.LogEntry(**entry))
        self.leader.host.wake(1)
        self.cluster.run(FAST_S)

    def open_stream(self):
        opened = {"table_id": TABLE_ID, "view": {"old_image": True}}
        self.propose(version=STREAM_ENTRY_VERSION, stream_commands=[{"stream_id": STREAM, "open": opened}])
        self.cluster.settle(1)

    def after_load(self, request):
        """Return the result of an operation that waits for the disk. Other operations must be fast meanwhile."""
        (number,) = self.router.submit(request)
        hits = operation(GET_STRONG, "hot"), operation(GET_EVENTUAL, "hot"), increment("hot")
        assert [result.status for result in self.results(*hits, after_s=FAST_S)] == [OK] * 3
        assert number not in self.router.statuses
        (session,) = self.leader.host.sessions
        assert session.waiting_for_disk == (request.kind != data_pb2.RANGE_STRONG)
        self.cluster.run(self.leader.machine.disk_read_s[1])
        assert self.replica.in_flight == session.waiting_for_disk == 0
        return self.router.result(number)


@pytest.mark.parametrize(
    "sent",
    [
        operation(GET_STRONG, KEYS[0]),
        operation(GET_EVENTUAL, KEYS[0]),
        query(limit=3),
        increment(KEYS[0]),
        transaction(data_pb2.TRANSACT, map(increment, KEYS)),
        transaction(data_pb2.READ_TOGETHER, [operation(GET_STRONG, key) for key in KEYS], partitions=(1, 2)),
    ],
    ids=lambda sent: data_pb2.OperationKind.Name(sent.kind),
)
def test_cache_miss_takes_one_disk_read_and_does_not_delay_cache_hits(sent):
    result = SlowDisks().after_load(sent)
    assert result.status == OK
    assert b'"n":{"N":' in result.item


def test_a_read_that_outlasts_the_election_timeout_causes_no_election():
    disks = SlowDisks(read_s=0.9, election_timeout_min_s=0.2, election_timeout_max_s=0.35, heartbeat_s=0.04)
    term = disks.replica.group.term
    assert counter_in(disks.after_load(operation(GET_STRONG, KEYS[0]))) == 0
    assert disks.cluster.settle(1).host.group(1).term == term


def test_strong_read_sees_a_write_made_during_a_slow_disk_read():
    disks = SlowDisks()
    disks.router.submit(operation(GET_STRONG, KEYS[0]))
    assert disks.results(put(item(KEYS[0], n=5)), after_s=FAST_S)[0].status == OK
    assert counter_in(disks.results(operation(GET_STRONG, KEYS[0]), after_s=READ_S)[0]) == 5


def test_writes_to_an_item_stay_in_order_while_the_first_waits_for_the_disk():
    disks, first, retry = SlowDisks(), increment(KEYS[0]), increment(KEYS[0])
    first.request_id = retry.request_id = bytes(16)
    retry.is_repeat = True
    results = disks.results(first, put(item(KEYS[0], n=10)), retry, increment(KEYS[0]), after_s=READ_S + FAST_S)
    assert [result.item for result in results] == [b'{"n":{"N":"1"}}', b"", b'{"n":{"N":"1"}}', b'{"n":{"N":"11"}}']
    assert disks.leader.host.memory.used_bytes == 0


def test_write_that_times_out_on_a_slow_disk_read_succeeds_from_the_cache_on_retry():
    disks = SlowDisks(read_s=1.0)
    assert disks.after_load(increment(KEYS[0])).status == OVERLOADED
    assert disks.results(increment(KEYS[0]), after_s=FAST_S)[0].item == b'{"n":{"N":"1"}}'


def test_newer_write_does_not_extend_the_timeout_of_an_older_queued_write():
    queue, session = WriteQueue(NodeWrites(bytes_max=1 << 20, operations_max=10)), RouterSession(lambda _: None)
    for now, key in zip((0.0, 0.4), KEYS, strict=False):
        queue.add(session, increment(key))
        queue.expire_waiting(now)
        queue.park(queue.next_batch(), 0)
    queue.unpark_all()
    assert [late for _, late, _ in queue.expire_waiting(0.6)] == [increment(KEYS[0])]


def test_global_table_log_range_is_fetched_with_a_single_disk_read():
    def journal(**fields):
        encoded = journal_pb2.JournalRequest(member_id=1, **fields).SerializeToString()
        return operation(data_pb2.JOURNAL, "hot", item=encoded)

    disks = SlowDisks(read_s=0.1)
    disks.results(journal(open=True), after_s=0.1 + FAST_S)
    (result,) = disks.results(journal(read={"after_slot": 10, "until_slot": 20}), after_s=0.1 + FAST_S)
    assert journal_pb2.JournalReply.FromString(result.item).until_slot == 20


def test_a_leader_that_steps_down_refuses_writes_that_wait_for_the_disk():
    disks = SlowDisks()
    (number,) = disks.router.submit(increment(KEYS[0]))
    disks.cluster.run(FAST_S)
    disks.leader.host.start_transfer(1, None)
    for seconds in (READ_S / 2, READ_S):
        disks.cluster.run(seconds)
        assert [result.status for result in disks.router.results if result.id == number] == [NOT_LEADER]
    assert disks.replica.in_flight == 0


def split(disks):
    first_hash = operation(GET_STRONG, KEYS[0]).key[:16]
    disks.replica.leadership.split.start(log_pb2.Split(child=9, first_hash=first_hash), 0.0)
    disks.leader.host.wake(1)


@pytest.mark.parametrize(
    ("change", "status"),
    [(split, data_pb2.MOVED), (lambda disks: disks.propose(drop_tables=[{"table_id": TABLE_ID}]), data_pb2.TABLE_GONE)],
)
def test_operations_are_refused_if_a_split_or_table_drop_happens_during_their_disk_read(change, status):
    disks = SlowDisks()
    numbers = disks.router.submit(operation(GET_STRONG, KEYS[0]), query(), increment(KEYS[1]))
    disks.cluster.run(FAST_S)
    change(disks)
    disks.cluster.run(READ_S)
    assert [disks.router.statuses[number] for number in numbers] == [status] * 3


def test_reads_waiting_for_the_disk_are_refused_if_the_replica_is_deleted():
    disks, scan = SlowDisks(), query()
    follower, scan.kind = disks.cluster.follower(1), data_pb2.RANGE_EVENTUAL
    router = disks.cluster.fake_router(follower)
    disks.cluster.silence(follower.node_id)
    disks.cluster.run(FAST_S)
    router.submit(operation(GET_EVENTUAL, KEYS[0]), scan)
    follower.host.manager.close(1)
    disks.cluster.run(READ_S + FAST_S)
    assert [result.status for result in router.results] == [data_pb2.WRONG_PARTITION] * 2


@pytest.mark.parametrize("fields", [{}, {"backward": True}, {"limit": 10}, {"limit": 10, "count_only": True}])
@pytest.mark.parametrize("uses_index", [False, True])
def test_query_page_read_from_disk_equals_the_page_read_from_the_cache(fields, uses_index):
    disks = SlowDisks(indexes=INITIAL_INDEXES)
    local = next(index for index in INITIAL_INDEXES if index.kind == catalog_pb2.INDEX_LOCAL)
    sent = query(index_id=local.index_id * uses_index, **fields)
    (cold,) = disks.results(sent, after_s=4 * READ_S + FAST_S)
    (cached,) = disks.results(sent, after_s=FAST_S)
    cached.id = cold.id
    assert cold == cached
    assert cold.count == (sent.range.limit or len(KEYS) + 1)


def test_write_to_an_uncached_item_with_indexes_waits_for_only_one_disk_read():
    disks = SlowDisks(read_s=0.1, indexes=INITIAL_INDEXES)
    results = disks.results(*[put(item(key, v="longer", n=7)) for key in KEYS], after_s=0.1 + FAST_S)
    assert {result.status for result in results} == {OK}
    drain_outboxes(disks.cluster)
    assert_indexes_match(disks.cluster)


@pytest.mark.parametrize(
    "sent", [put(item(KEYS[0], n=1)), batch(KEYS), transaction(data_pb2.TRANSACT, [put(item(KEYS[0], n=1))])]
)
def test_write_to_a_table_with_a_stream_waits_for_the_old_image_to_load(sent):
    disks = SlowDisks()
    disks.open_stream()
    (number,) = disks.router.submit(sent)
    disks.cluster.run(READ_S - FAST_S)
    assert number not in disks.router.statuses
    disks.cluster.run(READ_S)
    follower = disks.cluster.follower(1).host.replicas[1]
    assert disks.router.statuses[number] == OK
    assert follower.group.applied_index < follower.group.commit_index
    disks.cluster.settle(1)
    ((_, _, row),) = follower.state.history.streams[STREAM].rows_from(0)
    assert next(iter(decode_changes(row)))[3] == encode_record(item(KEYS[0], v="a", n=0))


def test_follower_keeps_truncating_its_raft_log_while_disk_reads_hang():
    disks = SlowDisks(read_s=60.0, log_entries_kept=8)
    disks.open_stream()
    for _ in range(50):
        disks.results(increment("hot"), after_s=FAST_S)
    follower = disks.cluster.follower(1).host.group(1)
    assert follower.applied_index < follower.commit_index
    assert len(follower.journal) < 25


def test_index_backfill_completes_when_its_rows_must_be_read_from_disk():
    disks = SlowDisks(indexes=INITIAL_INDEXES)
    added = catalog_pb2.Index()
    added.CopyFrom(next(index for index in INITIAL_INDEXES if index.kind == catalog_pb2.INDEX_GLOBAL))
    added.index_id = 98
    begin_indexes(disks.cluster, [added], backfill=True)
    assert disks.replica.state.unfinished_backfills
    disks.results(increment("hot"), after_s=READ_S + FAST_S)
    disks.cluster.run(2 * READ_S)
    drain_outboxes(disks.cluster)
    assert_indexes_match(disks.cluster, added)


def test_cached_reads_succeed_while_the_disk_read_queue_is_full():
    misses = [operation(GET_EVENTUAL, KEYS[0]) for _ in range(GETS_WAITING_MAX + 1)]
    disks = SlowDisks()
    numbers = disks.router.submit(*misses, operation(GET_EVENTUAL, "hot"))
    disks.cluster.run(FAST_S)
    assert [disks.router.statuses.get(number) for number in numbers[-3:]] == [None, OVERLOADED, OK]


def test_disk_read_is_refused_when_the_read_queue_is_full():
    reads = DiskReads(pytest.fail, pytest.fail, lambda _: None, ManualClock().monotonic)
    assert reads.try_load([Miss(Family.DATA, b"%d" % number) for number in range(MISSES_QUEUED_MAX)], pytest.fail)
    assert not reads.try_load([Miss(Family.DATA, b"one more")], pytest.fail)


def test_disk_reads_are_batched_only_while_the_disk_is_fast():
    clock, sizes, jobs, soon = ManualClock(), [], [], []

    def load(batch):
        sizes.append(len(batch))
        clock.advance(len(batch) * read_s)

    reads = DiskReads(load, lambda *job: jobs.append(job), soon.append, clock.monotonic)
    reads.load([Miss(Family.DATA, b"%d" % number) for number in range(3000)], pytest.fail)
    soon.pop()()
    for read_s, size in ((0.0, BATCH_KEYS_MAX), (0.1, 1)):
        for _ in range(THREADS_MAX + BATCH_KEYS_MAX):
            work, ended = jobs.pop(0)
            ended(work())
        assert (len(jobs), sizes[-1]) == (THREADS_MAX, size), read_s
