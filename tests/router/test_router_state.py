"""RoutingState without sockets or a clock: where operations are sent, when they are retried, and how they end."""

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from router import limits
from router.routing.partition_map import PartitionMap, read_order
from router.routing.pending import Failure, Pending
from router.routing.state import RoutingState
from topology.base.ring import initial_boundaries
from wire import catalog_pb2
from wire import data_pb2 as pb
from wire.operation_kinds import READS

pytestmark = pytest.mark.unit

NODES = ("n1", "n2", "n3")
AZS = {"n1": "az-a", "n2": "az-b", "n3": "az-c"}
OPERATION_S = 3.0


class Recorded(Pending):
    """An operation that records its outcomes."""

    def __init__(self, kind: int, number: int, deadline_s: float, partition: int = 1) -> None:
        super().__init__(kind, partition)
        self.id = number
        self.request_id = b"" if kind in READS or kind == pb.CATALOG_COMMAND else number.to_bytes(16, "big")
        self.deadline_s = deadline_s
        self.outcomes: list[object] = []

    def complete(self, result: pb.Result) -> None:
        self.outcomes.append(result.status)

    def give_up(self, failure: Failure) -> None:
        self.outcomes.append(failure)


class Stream:
    """The harness's stream to one node."""

    def __init__(self, harness: Harness, node_id: str) -> None:
        self._harness = harness
        self._node_id = node_id

    def send(self, pending: Pending) -> bool:
        return self._harness.send(self._node_id, pending)


class Harness:
    """A RoutingState whose streams record what is sent. Only `advance` moves time."""

    def __init__(self, up: tuple[str, ...] = NODES, in_flight_max: int = 100, partitions: int = 3) -> None:
        self.now_s = 1000.0
        self.sent: list[tuple[str, Recorded]] = []
        # Each attempt, as a node would receive it.
        self.operations: list[pb.Operation] = []
        self.queues_full: set[str] = set()
        self.numbers = iter(range(1, 1_000_000))
        self.pendings: list[Recorded] = []
        self.streams = {node_id: Stream(self, node_id) for node_id in (*NODES, "n9")}
        self.state = RoutingState(
            streams=self.streams,
            own_az="az-b",
            node_ids=NODES,
            in_flight_max=in_flight_max,
            next_id=lambda: next(self.numbers),
        )
        self.state.map_changed(PartitionMap(catalog(partitions)), self.now_s)
        for node_id in up:
            self.state.node_up(node_id, self.now_s, hybrid_time=1)

    def send(self, node_id: str, pending: Pending) -> bool:
        if node_id in self.queues_full:
            return False
        self.sent.append((node_id, pending))
        frame = pb.RouterFrame()
        pending.write_to(frame.operations.add)
        self.operations.append(frame.operations[0])
        return True

    def submit(self, kind: int, partition: int = 1) -> Recorded:
        pending = Recorded(kind, next(self.numbers), self.now_s + OPERATION_S, partition)
        self.pendings.append(pending)
        self.state.submit(pending, self.now_s)
        return pending

    def write_frames(self) -> None:
        for _, pending in self.sent:
            pending.sent = bool(pending.node)

    def respond(self, node_id: str, pending: Recorded, status: int, leader: str = "") -> None:
        self.state.result(node_id, pb.Result(id=pending.id, status=status, leader=leader), self.now_s)

    def hint(self, node_id: str, leader: str, term: int, partition: int = 1) -> None:
        self.state.leader_hint(node_id, partition, leader, term, self.now_s)

    def advance(self, seconds: float) -> None:
        end_s = self.now_s + seconds
        while self.now_s < end_s:
            self.now_s = min(end_s, self.now_s + limits.TICK_MS / 1000)
            self.state.tick(self.now_s)

    def nodes_of(self, pending: Recorded) -> list[str]:
        return [node_id for node_id, sent in self.sent if sent is pending]

    def attempts_of(self, pending: Recorded) -> list[pb.Operation]:
        return [operation for (_, sent), operation in zip(self.sent, self.operations, strict=True) if sent is pending]


def catalog(partitions: int, version: int = 1) -> catalog_pb2.Catalog:
    result = catalog_pb2.Catalog(version=version)
    for node_id, az in AZS.items():
        result.nodes.add(id=node_id, az=az, address=f"{node_id}:1")
    result.partitions.add(id=0, first_hash=bytes(16), replicas=NODES)
    for number, boundary in enumerate(initial_boundaries(partitions), start=1):
        result.partitions.add(id=number, first_hash=boundary, replicas=NODES)
    return result


@pytest.fixture
def harness() -> Harness:
    return Harness()


WRITES = pytest.mark.parametrize("kind", [pb.PUT, pb.UPDATE, pb.DELETE, pb.CATALOG_COMMAND])
LEADER_KINDS = pytest.mark.parametrize("kind", [pb.GET_STRONG, pb.PUT, pb.UPDATE, pb.DELETE])


@LEADER_KINDS
def test_write_or_strong_read_goes_to_the_leader(harness: Harness, kind: int) -> None:
    harness.hint("n3", leader="n3", term=5)
    pending = harness.submit(kind)
    harness.respond("n3", pending, pb.OK)
    assert harness.nodes_of(pending) == ["n3"]
    assert pending.outcomes == [pb.OK]
    assert harness.state.idle


@LEADER_KINDS
def test_operation_is_queued_until_the_router_learns_which_node_is_the_leader(harness: Harness, kind: int) -> None:
    pending = harness.submit(kind)
    assert harness.sent == []
    assert harness.state.waiting == 1
    harness.hint("n1", leader="n2", term=1)
    assert harness.nodes_of(pending) == ["n2"]
    assert harness.state.waiting == 0


def test_router_sends_only_one_write_until_it_has_found_the_leader(harness: Harness) -> None:
    first, second = harness.submit(pb.PUT), harness.submit(pb.PUT)
    harness.advance(limits.PROBE_MS / 1000)
    ((node_id, sent),) = harness.sent
    assert sent is first
    harness.respond(node_id, first, pb.OK)
    assert first.outcomes == [pb.OK]
    assert harness.nodes_of(second) == [node_id]


def test_leader_hint_from_an_older_term_is_ignored(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=7)
    harness.hint("n2", leader="n2", term=6)
    assert harness.state.leader_of(1) == ("n1", 7)


@pytest.mark.parametrize(
    ("sender", "term", "expected"),
    [
        ("n2", 7, ("n1", 7)),
        ("n1", 7, ("", 7)),
        ("n2", 8, ("", 8)),
    ],
    ids=["a follower lost contact: kept", "the leader resigned: dropped", "newer term: dropped"],
)
def test_known_leader_is_forgotten_only_if_it_resigns_or_a_newer_term_starts(
    harness: Harness, sender: str, term: int, expected: tuple[str, int]
) -> None:
    harness.hint("n1", leader="n1", term=7)
    harness.hint(sender, leader="", term=term)
    assert harness.state.leader_of(1) == expected


@LEADER_KINDS
def test_not_leader_result_redirects_to_the_named_leader(harness: Harness, kind: int) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(kind)
    harness.write_frames()
    harness.respond("n1", pending, pb.NOT_LEADER, leader="n3")
    assert harness.nodes_of(pending) == ["n1", "n3"]
    harness.respond("n3", pending, pb.OK)
    assert pending.outcomes == [pb.OK]


def test_write_refused_by_a_non_leader_is_resent_once_the_new_leader_is_known(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.PUT)
    harness.write_frames()
    harness.respond("n1", pending, pb.NOT_LEADER)
    assert harness.nodes_of(pending) == ["n1"]
    harness.hint("n2", leader="n2", term=2)
    assert harness.nodes_of(pending) == ["n1", "n2"]


def test_redirect_loop_between_two_nodes_backs_off(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.GET_STRONG)
    turns = 0
    while pending.node:
        node_id = pending.node
        other = "n2" if node_id == "n1" else "n1"
        harness.respond(node_id, pending, pb.NOT_LEADER, leader=other)
        turns += 1
        assert turns < 10
    assert harness.state.waiting == 1
    harness.advance(limits.RETRY_MS_MAX / 1000)
    assert pending.node


def lose_stream(harness: Harness, pending: Recorded) -> None:
    harness.state.node_down(pending.node, harness.now_s)


def respond_unknown(harness: Harness, pending: Recorded) -> None:
    harness.respond(pending.node, pending, pb.UNKNOWN)


IN_DOUBT = pytest.mark.parametrize("lose", [lose_stream, respond_unknown])
LOSE = Callable[[Harness, Recorded], None]


@IN_DOUBT
def test_metadata_change_with_an_unknown_outcome_is_not_retried(harness: Harness, lose: LOSE) -> None:
    harness.hint("n1", leader="n1", term=1, partition=0)
    pending = harness.submit(pb.CATALOG_COMMAND, partition=0)
    harness.write_frames()
    lose(harness, pending)
    assert pending.outcomes == [Failure.UNKNOWN]
    harness.hint("n2", leader="n2", term=2, partition=0)
    assert harness.nodes_of(pending) == ["n1"]


@IN_DOUBT
@pytest.mark.parametrize("kind", [pb.PUT, pb.UPDATE, pb.DELETE])
def test_write_with_an_unknown_outcome_is_resent_to_the_new_leader_with_the_same_id(
    harness: Harness, kind: int, lose: LOSE
) -> None:
    harness.state.node_responded("n1", harness.now_s, hybrid_time=700)
    harness.state.node_responded("n2", harness.now_s, hybrid_time=500)
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(kind)
    harness.write_frames()
    harness.hint("n2", leader="", term=2)
    lose(harness, pending)
    assert pending.outcomes == []
    harness.hint("n2", leader="n2", term=2)
    first, retry = harness.attempts_of(pending)
    assert harness.nodes_of(pending) == ["n1", "n2"]
    assert (first.is_repeat, first.term) == (False, 1)
    assert (retry.is_repeat, retry.term, retry.issued_at) == (True, 2, 700)
    assert retry.request_id == first.request_id
    assert retry.id != first.id, "a late result of the first attempt must not complete the retry"
    assert harness.state.repeats == 1
    harness.write_frames()
    harness.hint("n3", leader="n3", term=3)
    harness.state.node_down("n2", harness.now_s)
    assert harness.attempts_of(pending)[2].issued_at == 500, "the second node may have logged the write"
    harness.respond("n3", pending, pb.OK)
    assert pending.outcomes == [pb.OK]


def test_late_response_to_an_earlier_attempt_is_not_taken_as_the_response_to_a_retry(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.PUT)
    number = pending.id
    harness.write_frames()
    harness.hint("n2", leader="n2", term=2)
    harness.advance(SILENT_S)
    harness.write_frames()
    harness.hint("n1", leader="n1", term=3)
    harness.state.node_down("n2", harness.now_s)
    assert harness.nodes_of(pending) == ["n1", "n2", "n1"]
    harness.state.result("n1", pb.Result(id=number, status=pb.CONDITION_FAILED), harness.now_s)
    assert (pending.outcomes, harness.state.late_results) == ([], 1)


@pytest.mark.parametrize("how", ["probed", "named by a refusal"])
def test_write_with_unknown_outcome_and_no_raft_term_is_not_retried(harness: Harness, how: str) -> None:
    if how == "probed":
        pending = harness.submit(pb.PUT)
        harness.advance(limits.PROBE_MS / 1000)
    else:
        harness.hint("n1", leader="n1", term=1)
        pending = harness.submit(pb.PUT)
        harness.respond("n1", pending, pb.NOT_LEADER, leader="n2")
    assert harness.attempts_of(pending)[-1].term == 0
    harness.write_frames()
    harness.hint("n3", leader="n3", term=4)
    lose_stream(harness, pending)
    assert pending.outcomes == [Failure.UNKNOWN], "the first attempt could still be applied after a retry"


def test_retried_write_carries_the_newest_raft_term_even_without_a_leader(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=6)
    pending = harness.submit(pb.PUT)
    harness.write_frames()
    harness.hint("n1", leader="", term=7)
    respond_unknown(harness, pending)
    harness.advance(limits.PROBE_MS / 1000)
    assert [operation.term for operation in harness.attempts_of(pending)] == [6, 7]


def test_write_sent_to_a_dead_node_during_an_election_is_retried_at_the_new_leader(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=6)
    harness.hint("n2", leader="", term=7)
    pending = harness.submit(pb.PUT)
    harness.advance(limits.PROBE_MS / 1000)
    harness.write_frames()
    lose_stream(harness, pending)
    harness.hint("n3", leader="n3", term=8)
    harness.advance(limits.RETRY_MS_MAX / 1000)
    assert [operation.term for operation in harness.attempts_of(pending)] == [7, 8]


def test_write_sent_to_an_unresponsive_node_is_retried_at_the_new_leader(harness: Harness) -> None:
    harness.hint("n2", leader="", term=7)
    pending = harness.submit(pb.PUT)
    harness.advance(limits.PROBE_MS / 1000)
    harness.write_frames()
    probed = pending.node
    winner = next(node_id for node_id in NODES if node_id != probed)
    harness.hint(winner, leader=winner, term=7)
    harness.advance(SILENT_S)
    assert harness.nodes_of(pending) == [probed, winner]


def test_router_discards_its_cached_raft_term_when_the_leader_rejects_a_write(harness: Harness) -> None:
    harness.hint("n1", leader="", term=6)
    pending = harness.submit(pb.PUT)
    harness.advance(limits.PROBE_MS / 1000)
    harness.respond(pending.node, pending, pb.NOT_LEADER, leader=pending.node)
    harness.advance((limits.RETRY_MS_MAX + limits.PROBE_MS) / 1000)
    assert [operation.term for operation in harness.attempts_of(pending)] == [6, 0]


def test_stale_not_leader_response_does_not_clear_the_known_leader(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.PUT)
    harness.hint("n1", leader="n1", term=2)
    harness.respond("n1", pending, pb.NOT_LEADER, leader="n1")
    assert harness.state.leader_of(1) == ("n1", 2)
    assert [operation.term for operation in harness.attempts_of(pending)] == [1, 2]


@pytest.mark.parametrize("end", [pb.NOT_LEADER, pb.OVERLOADED, pb.UNAVAILABLE, pb.UNKNOWN, pb.FORGOTTEN, None])
def test_in_doubt_write_is_never_reported_as_not_applied(harness: Harness, end: int | None) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.PUT)
    harness.write_frames()
    lose_stream(harness, pending)
    harness.hint("n2", leader="n2", term=2)
    if end is not None:
        harness.write_frames()
        harness.respond("n2", pending, end)
        assert pending.outcomes == ([Failure.UNKNOWN] if end == pb.FORGOTTEN else [])
    for node_id in NODES:
        harness.state.node_down(node_id, harness.now_s)
    harness.advance(OPERATION_S + 0.2)
    assert pending.outcomes == [Failure.UNKNOWN]


def test_unacknowledged_write_has_unknown_outcome_if_retry_queue_is_full() -> None:
    harness = Harness(in_flight_max=1)
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.PUT)
    harness.write_frames()
    other = harness.submit(pb.PUT, partition=2)
    assert harness.state.waiting == 1
    assert other.outcomes == []
    lose_stream(harness, pending)
    assert pending.outcomes == [Failure.UNKNOWN]


@WRITES
def test_unsent_write_goes_to_the_new_leader_when_the_node_connection_is_lost(harness: Harness, kind: int) -> None:
    partition = 0 if kind == pb.CATALOG_COMMAND else 1
    harness.hint("n1", leader="n1", term=1, partition=partition)
    pending = harness.submit(kind, partition)
    harness.state.node_down("n1", harness.now_s)
    assert pending.outcomes == []
    harness.hint("n2", leader="n2", term=2, partition=partition)
    assert harness.nodes_of(pending) == ["n1", "n2"]


@pytest.mark.parametrize("kind", [pb.GET_STRONG, pb.CATALOG_READ])
def test_consistent_read_is_retried_on_the_new_leader_after_a_lost_connection(harness: Harness, kind: int) -> None:
    partition = 0 if kind == pb.CATALOG_READ else 1
    harness.hint("n1", leader="n1", term=1, partition=partition)
    pending = harness.submit(kind, partition)
    harness.write_frames()
    harness.state.node_down("n1", harness.now_s)
    harness.hint("n2", leader="n2", term=2, partition=partition)
    harness.respond("n2", pending, pb.OK)
    assert pending.outcomes == [pb.OK]


@pytest.mark.parametrize("candidate_first", [False, True], ids=["at once", "after a hint without a leader"])
def test_leader_change_resends_pending_strong_reads_but_not_pending_writes(
    harness: Harness, candidate_first: bool
) -> None:
    harness.hint("n1", leader="n1", term=1)
    read, write = harness.submit(pb.GET_STRONG), harness.submit(pb.PUT)
    harness.write_frames()
    if candidate_first:
        harness.hint("n2", leader="", term=2)
    harness.hint("n2", leader="n2", term=2)
    assert harness.nodes_of(read) == ["n1", "n2"]
    assert harness.nodes_of(write) == ["n1"]
    harness.respond("n1", read, pb.OK)
    assert read.outcomes == []
    assert harness.state.late_results == 1


@pytest.mark.parametrize("kind", [pb.PUT, pb.UPDATE, pb.DELETE])
def test_unanswered_write_ends_with_an_unknown_outcome_at_its_deadline(harness: Harness, kind: int) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(kind)
    harness.write_frames()
    harness.advance(OPERATION_S + 0.2)
    assert pending.outcomes == [Failure.UNKNOWN]
    harness.respond("n1", pending, pb.OK)
    assert pending.outcomes == [Failure.UNKNOWN]
    assert harness.state.late_results == 1


SILENT_S = limits.DEPOSED_SILENCE_MS_MAX / 1000 + 0.2


@pytest.mark.parametrize("is_sent", [True, False])
def test_write_pending_on_an_unresponsive_node_is_resent_to_the_new_leader(harness: Harness, is_sent: bool) -> None:
    harness.hint("n1", leader="n1", term=1)
    harness.hint("n1", leader="n1", term=1, partition=2)
    pending, elsewhere = harness.submit(pb.PUT), harness.submit(pb.PUT, partition=2)
    if is_sent:
        harness.write_frames()
    harness.advance(SILENT_S)
    assert harness.nodes_of(pending) == ["n1"], "there is no other leader, so the response may still arrive"
    harness.hint("n2", leader="n2", term=2)
    harness.advance(SILENT_S)
    assert harness.nodes_of(pending) == ["n1", "n2"]
    assert harness.attempts_of(pending)[1].is_repeat is is_sent
    assert harness.nodes_of(elsewhere) == ["n1"], "its leader is silent but not deposed"
    harness.respond("n2", pending, pb.OK)
    assert pending.outcomes == [pb.OK]


def test_router_keeps_waiting_for_a_write_sent_to_a_responsive_former_leader(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.PUT)
    harness.write_frames()
    harness.hint("n2", leader="n2", term=2)
    for _ in range(5):
        harness.advance(SILENT_S / 2)
        harness.state.node_responded("n1", harness.now_s)
    assert pending.outcomes == []
    harness.respond("n1", pending, pb.OK)
    assert pending.outcomes == [pb.OK]


@pytest.mark.parametrize(
    "case",
    ["no leader", "queued, not sent", "strong read sent", "refused before"],
)
def test_operation_that_times_out_without_effect_is_reported_as_not_applied(case: str) -> None:
    harness = Harness(up=() if case == "no leader" else NODES)
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.GET_STRONG if case == "strong read sent" else pb.PUT)
    if case in ("strong read sent", "refused before"):
        harness.write_frames()
    if case == "refused before":
        harness.respond("n1", pending, pb.NOT_LEADER)
        for node_id in NODES:
            harness.state.node_down(node_id, harness.now_s)
    harness.advance(OPERATION_S + 0.2)
    assert pending.outcomes == [Failure.NOT_DONE]
    assert pending.done, "the link must see that the operation is not to be sent any more"
    assert harness.state.idle


@pytest.mark.parametrize("status", [pb.CONDITION_FAILED, pb.VALIDATION_FAILED, pb.TABLE_GONE, pb.OK])
def test_operation_is_not_retried_after_success_or_a_non_retryable_error(harness: Harness, status: int) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.UPDATE)
    harness.respond("n1", pending, status)
    assert pending.outcomes == [status]
    assert harness.state.idle


def test_read_is_retried_when_the_node_reports_an_unknown_outcome(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=1)
    read = harness.submit(pb.GET_STRONG)
    harness.write_frames()
    harness.respond("n1", read, pb.UNKNOWN)
    harness.advance(0.1)
    assert harness.nodes_of(read) == ["n1", "n1"]


def test_write_to_an_overloaded_node_is_retried_until_its_deadline(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.PUT)
    while not pending.outcomes:
        harness.write_frames()
        if pending.node:
            harness.respond("n1", pending, pb.OVERLOADED)
        harness.advance(0.02)
    assert pending.outcomes == [Failure.OVERLOADED]
    assert len(harness.nodes_of(pending)) > 5


@pytest.mark.parametrize("status", [pb.UNAVAILABLE, pb.OVERLOADED])
def test_write_succeeds_on_retry_after_a_node_was_unavailable_or_overloaded(harness: Harness, status: int) -> None:
    harness.hint("n1", leader="n1", term=1)
    pending = harness.submit(pb.PUT)
    harness.respond("n1", pending, status)
    harness.advance(0.1)
    harness.respond("n1", pending, pb.OK)
    assert pending.outcomes == [pb.OK]


@pytest.mark.parametrize(
    ("up", "expected"),
    [(NODES, "n2"), (("n1", "n3"), "n3"), (("n1",), "n1")],
    ids=["own AZ", "own AZ is down: another", "only one left"],
)
def test_an_eventual_read_goes_to_the_nearest_live_replica(up: tuple[str, ...], expected: str) -> None:
    harness = Harness(up=up)
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL)) == [expected]
    assert harness.nodes_of(harness.submit(pb.RANGE_EVENTUAL)) == [expected]


def test_global_index_query_prefers_the_leader_and_falls_back_to_a_replica(harness: Harness) -> None:
    harness.hint("n3", leader="n3", term=1)

    def query() -> Recorded:
        pending = Recorded(pb.RANGE_EVENTUAL, next(harness.numbers), harness.now_s + OPERATION_S)
        pending.prefers_leader = True
        harness.state.submit(pending, harness.now_s)
        return pending

    assert harness.nodes_of(query()) == ["n3"]
    harness.state.node_down("n3", harness.now_s)
    assert harness.nodes_of(query()) == ["n2"]


def test_eventual_reads_go_to_followers_while_replica_lag_is_simulated(harness: Harness) -> None:
    harness.hint("n2", leader="n2", term=1)
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL)) == ["n2"]
    stale = catalog(3)
    stale.replica_delay_ms = 100
    harness.state.map_changed(PartitionMap(stale), harness.now_s)
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL))[0] in ("n1", "n3")
    for other in ("n1", "n3"):
        harness.state.node_down(other, harness.now_s)
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL)) == ["n2"]
    for other in ("n1", "n3"):
        harness.state.node_up(other, harness.now_s, hybrid_time=1)
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL))[0] in ("n1", "n3")
    harness.state.map_changed(PartitionMap(catalog(3)), harness.now_s)
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL)) == ["n2"]


@pytest.mark.parametrize("status", [pb.UNAVAILABLE, pb.WRONG_PARTITION, None], ids=["unavailable", "moved", "lost"])
def test_eventually_consistent_read_fails_over_to_another_replica_immediately(
    harness: Harness, status: pb.ResultStatus | None
) -> None:
    pending = harness.submit(pb.GET_EVENTUAL)
    harness.write_frames()
    if status is not None:
        harness.respond("n2", pending, status)
    else:
        harness.state.node_down("n2", harness.now_s)
    assert harness.nodes_of(pending)[0] == "n2"
    assert len(harness.nodes_of(pending)) == 2


def test_eventually_consistent_read_is_retried_later_if_all_replicas_are_unavailable(harness: Harness) -> None:
    pending = harness.submit(pb.GET_EVENTUAL)
    for _ in NODES:
        harness.respond(pending.node, pending, pb.UNAVAILABLE)
    assert sorted(harness.nodes_of(pending)) == sorted(NODES)
    assert harness.state.waiting == 1
    harness.advance(limits.RETRY_MS_MAX / 1000)
    assert pending.node == "n2"


@LEADER_KINDS
def test_request_waits_until_the_router_connects_to_a_newly_added_leader(harness: Harness, kind: int) -> None:
    """During a move the new node may lead before the catalog names it."""
    harness.hint("n2", leader="n9", term=3)
    pending = harness.submit(kind)
    assert harness.nodes_of(pending) == []
    harness.state.node_up("n9", harness.now_s, hybrid_time=1)
    assert harness.nodes_of(pending) == ["n9"]


LATE_S = (limits.EVENTUAL_READ_MS_MAX + limits.DEADLINE_SCAN_MS + limits.TICK_MS) / 1000


def test_eventually_consistent_read_fails_over_from_an_unresponsive_node(harness: Harness) -> None:
    pending = harness.submit(pb.GET_EVENTUAL)
    harness.write_frames()
    harness.advance(limits.EVENTUAL_READ_MS_MAX / 1000 - 0.01)
    assert harness.nodes_of(pending) == ["n2"]
    harness.advance(LATE_S - limits.EVENTUAL_READ_MS_MAX / 1000 + 0.01)
    assert harness.nodes_of(pending)[0] == "n2"
    assert len(harness.nodes_of(pending)) == 2
    harness.respond("n2", pending, pb.OK)
    assert (pending.outcomes, harness.state.late_results) == ([], 1)
    harness.respond(pending.node, pending, pb.OK)
    assert pending.outcomes == [pb.OK]
    assert harness.state.idle


def test_eventually_consistent_reads_avoid_the_nearest_replica_while_it_is_unresponsive(harness: Harness) -> None:
    first = harness.submit(pb.GET_EVENTUAL)
    harness.write_frames()
    harness.advance(limits.EVENTUAL_READ_MS_MAX / 2000)
    second = harness.submit(pb.GET_EVENTUAL)
    harness.advance(LATE_S - limits.EVENTUAL_READ_MS_MAX / 2000)
    assert [len(harness.nodes_of(pending)) for pending in (first, second)] == [2, 2], "the second need not wait as long"
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL))[0] != "n2"
    assert harness.nodes_of(harness.submit(pb.RANGE_EVENTUAL))[0] != "n2"
    harness.state.node_responded("n2", harness.now_s)
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL)) == ["n2"]


def test_slow_replica_that_still_responds_keeps_getting_reads(harness: Harness) -> None:
    slow = harness.submit(pb.GET_EVENTUAL)
    harness.write_frames()
    harness.advance(limits.EVENTUAL_READ_MS_MAX / 2000)
    harness.state.node_responded("n2", harness.now_s)
    harness.advance(LATE_S - limits.EVENTUAL_READ_MS_MAX / 2000)
    assert len(harness.nodes_of(slow)) == 2
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL)) == ["n2"]


def test_read_goes_to_an_unresponsive_replica_if_all_others_are_down() -> None:
    harness = Harness(up=("n1", "n2"))
    harness.submit(pb.GET_EVENTUAL)
    harness.write_frames()
    harness.advance(LATE_S)
    harness.state.node_down("n1", harness.now_s)
    assert harness.nodes_of(harness.submit(pb.GET_EVENTUAL)) == ["n2"]


def test_eventually_consistent_query_has_a_longer_timeout_than_get_item(harness: Harness) -> None:
    page, item = harness.submit(pb.RANGE_EVENTUAL), harness.submit(pb.GET_EVENTUAL)
    harness.write_frames()
    harness.advance(LATE_S)
    assert len(harness.nodes_of(item)) == 2, "even when queued behind a page that is not rerouted"
    assert harness.nodes_of(page) == ["n2"]
    harness.advance((limits.EVENTUAL_PAGE_MS_MAX - limits.EVENTUAL_READ_MS_MAX) / 1000)
    assert len(harness.nodes_of(page)) == 2


def test_slow_query_or_scan_is_not_rerouted_while_its_node_is_responsive(harness: Harness) -> None:
    page = harness.submit(pb.RANGE_EVENTUAL)
    harness.write_frames()
    for _ in range(6):
        harness.advance(limits.EVENTUAL_PAGE_MS_MAX / 4000)
        harness.state.node_responded("n2", harness.now_s)
    assert harness.nodes_of(page) == ["n2"], "the node is working on the page, and would not stop"
    harness.advance(limits.EVENTUAL_PAGE_MS_MAX / 1000 - 0.05)
    assert harness.nodes_of(page) == ["n2"]
    harness.advance(0.05 + limits.DEADLINE_SCAN_MS / 1000)
    assert len(harness.nodes_of(page)) == 2, "the node has become silent, and may be paused"


def test_unanswered_eventual_read_tries_each_replica_once_and_times_out(harness: Harness) -> None:
    pending = harness.submit(pb.GET_EVENTUAL)
    harness.write_frames()
    harness.advance(OPERATION_S - 0.1)
    assert sorted(harness.nodes_of(pending)) == sorted(NODES)
    assert pending.outcomes == []
    harness.advance(0.3)
    assert pending.outcomes == [Failure.NOT_DONE]
    assert harness.state.idle


def test_an_eventual_read_waits_for_the_only_live_replica() -> None:
    harness = Harness(up=("n1",))
    pending = harness.submit(pb.GET_EVENTUAL)
    harness.advance(2 * LATE_S)
    assert harness.nodes_of(pending) == ["n1"]
    harness.respond("n1", pending, pb.OK)
    assert pending.outcomes == [pb.OK]


@LEADER_KINDS
def test_write_or_strong_read_is_not_rerouted_when_the_leader_is_slow_to_respond(harness: Harness, kind: int) -> None:
    harness.hint("n2", leader="n2", term=1)
    pending, read = harness.submit(kind), harness.submit(pb.GET_EVENTUAL)
    harness.write_frames()
    harness.advance(LATE_S)
    assert harness.nodes_of(pending) == ["n2"]
    assert len(harness.nodes_of(read)) == 2, "even when queued behind operations that are not rerouted"


def test_eventual_read_waits_until_a_node_is_up_when_all_nodes_are_down() -> None:
    harness = Harness(up=())
    pending = harness.submit(pb.GET_EVENTUAL)
    harness.state.node_up("n3", harness.now_s, hybrid_time=1)
    assert harness.nodes_of(pending) == ["n3"]


def test_operation_for_a_disconnected_leader_is_sent_when_it_reconnects() -> None:
    harness = Harness(up=("n2", "n3"))
    harness.hint("n2", leader="n1", term=4)
    pending = harness.submit(pb.PUT)
    assert harness.sent == []
    harness.state.node_up("n1", harness.now_s, hybrid_time=1)
    assert harness.nodes_of(pending) == ["n1"]


def test_retried_write_keeps_the_timestamp_from_when_it_was_first_sent(harness: Harness) -> None:
    harness.hint("n1", leader="n1", term=1)
    harness.state.node_down("n1", harness.now_s)
    pending = harness.submit(pb.PUT)
    harness.state.node_up("n1", harness.now_s, hybrid_time=6000)
    harness.write_frames()
    for hybrid_time in (7000, 8000):
        harness.state.node_down("n1", harness.now_s)
        harness.state.node_up("n1", harness.now_s, hybrid_time)
        assert pending.is_repeat
        assert pending.issued_at == 6000
        harness.write_frames()


@pytest.mark.parametrize("limit", ["operations on the stream", "bytes queued", "operations waiting"])
def test_new_operation_is_refused_immediately_at_each_queue_limit(limit: str) -> None:
    harness = Harness(in_flight_max=2)
    if limit != "operations waiting":
        harness.hint("n1", leader="n1", term=1)
    if limit == "bytes queued":
        harness.queues_full.add("n1")
    else:
        for _ in range(2):
            harness.submit(pb.PUT)
    pending = harness.submit(pb.PUT)
    assert pending.outcomes == [Failure.OVERLOADED]


def test_first_catalog_read_tries_every_configured_node(harness: Harness) -> None:
    harness.state = RoutingState(
        streams=harness.streams, own_az="az-b", node_ids=NODES, in_flight_max=10, next_id=lambda: next(harness.numbers)
    )
    for node_id in NODES:
        harness.state.node_up(node_id, harness.now_s, hybrid_time=1)
    pending = harness.submit(pb.CATALOG_READ, partition=0)
    while len(set(harness.nodes_of(pending))) < 3:
        if pending.node:
            harness.respond(pending.node, pending, pb.NOT_LEADER)
        harness.advance(0.02)
        assert not pending.outcomes


def test_reads_prefer_the_local_az_and_otherwise_spread_over_replicas_by_partition() -> None:
    assert read_order(4, NODES, AZS, "az-b")[0] == "n2"
    elsewhere = {read_order(number, NODES, AZS, "az-z")[0] for number in range(1, 7)}
    assert elsewhere == set(NODES)


STATUSES = (pb.OK, pb.NOT_LEADER, pb.WRONG_PARTITION, pb.OVERLOADED, pb.UNAVAILABLE, pb.UNKNOWN, pb.CONDITION_FAILED)
KINDS = (pb.GET_STRONG, pb.GET_EVENTUAL, pb.RANGE_STRONG, pb.RANGE_EVENTUAL, pb.PUT, pb.UPDATE)
EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("submit"), st.sampled_from(KINDS)),
        st.tuples(st.just("up"), st.sampled_from(NODES)),
        st.tuples(st.just("down"), st.sampled_from(NODES)),
        st.tuples(st.just("write"), st.none()),
        st.tuples(st.just("advance"), st.sampled_from([0.02, 0.1, 0.5])),
        st.tuples(st.just("hint"), st.tuples(st.sampled_from(NODES), st.sampled_from(("", *NODES)), st.integers(0, 4))),
        st.tuples(
            st.just("respond"), st.tuples(st.integers(0, 9), st.sampled_from(STATUSES), st.sampled_from(("", *NODES)))
        ),
    ),
    max_size=60,
)


@given(EVENTS)
def test_every_operation_completes_exactly_once_under_random_failures(
    events: list,
) -> None:
    harness = Harness(in_flight_max=5)
    for name, argument in events:
        if name == "submit":
            harness.submit(argument)
        elif name == "up":
            harness.state.node_up(argument, harness.now_s, hybrid_time=1)
        elif name == "down":
            harness.state.node_down(argument, harness.now_s)
        elif name == "write":
            for pending in harness.pendings:
                pending.sent = pending.sent or bool(pending.node)
        elif name == "advance":
            harness.advance(argument)
        elif name == "hint":
            harness.hint(*argument)
        else:
            position, status, leader = argument
            waiting = [pending for pending in harness.pendings if pending.node and not pending.done]
            if waiting:
                pending = waiting[position % len(waiting)]
                harness.respond(pending.node, pending, status, leader)
        assert harness.state.waiting <= 5
    harness.advance(OPERATION_S + 0.5)
    for pending in harness.pendings:
        assert len(pending.outcomes) == 1
        check_attempts(harness, pending)
    assert harness.state.idle
    assert harness.state.waiting == 0


def check_attempts(harness: Harness, pending: Recorded) -> None:
    """Check the invariants of retries against all attempts of an operation and its outcome."""
    attempts = harness.attempts_of(pending)
    assert len({operation.request_id for operation in attempts}) <= 1
    repeats = [operation.is_repeat for operation in attempts]
    assert repeats == sorted(repeats), "an operation stays in doubt"
    if pending.is_read:
        assert not any(repeats)
    if any(repeats):
        first = repeats.index(True)
        assert all(operation.term for operation in attempts[first - 1 :])
        terms = [operation.term for operation in attempts[first - 1 :]]
        assert terms == sorted(terms)
        assert len({operation.id for operation in attempts[first - 1 :]}) == len(terms)
        assert pending.outcomes[0] not in (Failure.NOT_DONE, Failure.OVERLOADED)


def redirect(harness, pending, status, moved):
    harness.state.result(pending.node, pb.Result(id=pending.id, status=status, item=moved.SerializeToString()), 1000.0)


CHILDREN = pb.Moved(
    children=[pb.ChildRange(partition=4, first_hash=b"t" * 16), pb.ChildRange(partition=5, first_hash=b"m" * 16)]
)


def split_harness():
    harness = Harness()
    for partition in (1, 4, 5):
        harness.hint("n1", leader="n1", term=5, partition=partition)
    return harness


@pytest.mark.parametrize(("key", "child"), [(b"z", 4), (b"p", 5)])
def test_write_with_unknown_outcome_is_retried_at_the_parent_partition_after_a_split(key, child):
    harness = split_harness()
    pending = harness.submit(pb.UPDATE)
    pending.key = key
    harness.respond("n1", pending, pb.UNKNOWN)
    redirect(harness, pending, pb.MOVED, CHILDREN)
    attempts = [(attempt.partition, attempt.is_repeat) for attempt in harness.attempts_of(pending)]
    assert attempts == [(1, False), (1, True), (child, False)]


def test_write_retried_after_a_split_is_deduplicated_by_the_parent_partition():
    harness = split_harness()
    pending = harness.submit(pb.UPDATE, partition=4)
    pending.key, pending.owner = b"z", pb.CLIENT_AGAIN
    redirect(harness, pending, pb.ASK_PARENT, pb.Moved(parent=1))
    redirect(harness, pending, pb.MOVED, CHILDREN)
    assert [(attempt.partition, attempt.moved_from) for attempt in harness.attempts_of(pending)] == [
        (4, 0),
        (1, 0),
        (4, 1),
    ]


@pytest.mark.parametrize("kind", [pb.WRITE_ROWS, pb.TRANSACT, pb.RANGE_STRONG, pb.RECORDING_STATE])
def test_multi_key_operation_fails_as_moved_after_a_partition_split(kind):
    harness = split_harness()
    pending = harness.submit(kind)
    harness.state.on_split = lambda partition, _moved: pending.outcomes.append(partition)
    harness.respond("n1", pending, pb.UNKNOWN)
    harness.advance(0.1)
    redirect(harness, pending, pb.MOVED, CHILDREN)
    assert pending.outcomes == [1, Failure.MOVED]
