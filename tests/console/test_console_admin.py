"""The console's pure logic: request guards, traffic rates, the cluster view and the rules for fault buttons."""

import socket
import sys
import threading
from typing import Any

import pytest

from console import guard, limits
from console.cluster_view import LagHistory, NodeSnapshot, partitions_of
from console.faults import FaultTargets, rules_for
from console.peers import is_own_user, user_of
from console.traffic import Traffic, checked_counters, quantile_ms, read_counters
from console.watcher import Feed, TooManyViewers
from router.counts import LATENCY_BOUNDS_S, Counts
from runtime.clock import SystemClock
from topology.base.faults import InvalidFault
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit

TARGETS = FaultTargets(
    nodes={"n1": "az-a", "n2": "az-b", "n3": "az-c"},
    routers={"r1": "az-a"},
    addresses={"n1": "h:1", "n2": "h:2", "n3": "h:3"},
)


@pytest.mark.parametrize(
    ("host", "is_known"),
    [
        ("127.0.0.1:7211", True),
        ("[::1]:7211", True),
        ("localhost:7211", True),
        ("10.1.2.3", True),
        ("r1.az-a:7201", True),
        ("R1.AZ-A:7201", True),
        ("evil.example", False),
        ("localhost.evil.example:7211", False),
        ("127.0.0.1.evil.example", False),
        ("", False),
        ("[::1", False),
    ],
)
def test_host_header_must_be_an_ip_address_or_a_known_host_name(host: str, is_known: bool) -> None:
    assert guard.is_known_host(host, {"r1.az-a"}) is is_known


@pytest.mark.parametrize(
    ("headers", "is_own"),
    [
        pytest.param({}, True, id="no browser"),
        pytest.param(
            {"HTTP_SEC_FETCH_SITE": "same-origin", "HTTP_ORIGIN": "http://localhost:7211"}, True, id="same origin"
        ),
        pytest.param({"HTTP_SEC_FETCH_SITE": "none"}, True, id="address bar"),
        pytest.param({"HTTP_SEC_FETCH_SITE": "cross-site"}, False, id="another site"),
        pytest.param({"HTTP_SEC_FETCH_SITE": "same-site"}, False, id="another port of this machine"),
        pytest.param({"HTTP_ORIGIN": "http://localhost:8080"}, False, id="another origin, old browser"),
        pytest.param({"HTTP_ORIGIN": "null"}, False, id="a sandboxed frame"),
    ],
)
def test_requests_from_other_origins_are_refused(headers: dict[str, str], is_own: bool) -> None:
    assert guard.is_own_page({"HTTP_HOST": "localhost:7211", **headers}) is is_own


def test_latency_quantiles_are_interpolated_within_a_histogram_bucket() -> None:
    buckets = [0] * (len(LATENCY_BOUNDS_S) + 1)
    assert quantile_ms(buckets, 0.5) is None
    buckets[LATENCY_BOUNDS_S.index(0.002)] = 10
    assert quantile_ms(buckets, 0.5) == 1.5
    buckets[-1] = 1000
    assert quantile_ms(buckets, 0.99) == 5000


def test_request_rates_stay_correct_across_a_router_restart() -> None:
    counts = Counts(("unknown", "GetItem", "PutItem"))
    traffic = Traffic()
    traffic.add(0.0, {"r1": read_counters(counts)})
    for number in range(20):
        counts.observe(1, "InternalServerError" if number < 4 else "", 0.001)
    traffic.add(2.0, {"r1": read_counters(counts), "r2": read_counters(counts)})
    report = traffic.report()
    # Requests that r2 counted before its first snapshot do not belong to this interval.
    assert (report["per_s"], report["errors_per_s"]) == (10.0, 2.0)
    assert [operation["name"] for operation in report["operations"]] == ["GetItem"]
    traffic.add(4.0, {"r1": {}, "r2": read_counters(counts)})
    traffic.add(6.0, {"r1": {}})
    rates = dict.fromkeys(("per_s", "errors_per_s", "throttled_per_s"), 0.0)
    assert traffic.report() == rates | {"p50_ms": None, "p99_ms": None, "operations": []}


def test_throttled_requests_are_counted_apart_from_errors() -> None:
    counts = Counts(("unknown", "GetItem", "PutItem"))
    traffic = Traffic()
    traffic.add(0.0, {"r2": {}})
    counts.observe(1, "", 0.001)
    for code in ("ProvisionedThroughputExceededException", "ThrottlingException", "InternalServerError", ""):
        counts.observe(2, code, 0.001)
    traffic.add(1.0, {"r2": checked_counters(read_counters(counts))})
    report = traffic.report()
    rates = [(row["name"], row["per_s"], row["errors_per_s"], row["throttled_per_s"]) for row in report["operations"]]
    assert rates == [("GetItem", 1, 0, 0), ("PutItem", 4, 1, 2)]
    assert (report["per_s"], report["errors_per_s"], report["throttled_per_s"]) == (5, 1, 2)


def test_traffic_rate_stays_correct_when_a_router_misses_every_other_poll() -> None:
    counts = Counts(("unknown", "GetItem"))
    traffic = Traffic()
    for snapshot in range(5):
        traffic.add(snapshot / 2, {"r1": {}} | ({} if snapshot % 2 else {"r2": read_counters(counts)}))
        for _ in range(10):
            counts.observe(1, "", 0.001)
    assert traffic.report()["per_s"] == 20.0


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the owner of a socket")
@pytest.mark.parametrize(
    ("family", "host", "target"),
    [
        (socket.AF_INET, "127.0.0.1", "127.0.0.1"),
        (socket.AF_INET6, "::1", "::1"),
        (socket.AF_INET6, "::", "::ffff:127.0.0.1"),
    ],
)
def test_local_os_user_is_not_recognized_from_a_closed_socket(
    family: socket.AddressFamily, host: str, target: str
) -> None:
    with socket.create_server((host, 0), family=family, dualstack_ipv6=host == "::") as server:
        client = socket.create_connection((target, server.getsockname()[1]))
        accepted, peer = server.accept()
        with accepted:
            ends = peer[:2], accepted.getsockname()[:2]
            assert is_own_user(*ends)
            assert not is_own_user((ends[0][0], 1), ends[1])
            # The kernel lists a closed socket as owned by root.
            client.close()
            assert not is_own_user(*ends)


def test_user_id_of_a_local_client_is_read_from_proc_net_tcp() -> None:
    line = "0: 0100007F:{:04X} 0100007F:1F40 {} 00000000:00000000 00:00000000 00000000 {} 0 4711 1 0 20 4 30 10 -1"
    lines = [line.format(40001, "01", 1000), line.format(40002, "01", 1001), line.format(40003, "05", 0)]
    own = ("127.0.0.1", 8000)
    assert [user_of(lines, ("127.0.0.1", port), own) for port in (40001, 40002, 40003)] == [1000, 1001, None]


@pytest.mark.parametrize("value", [[], {"GetItem": 3}, {"GetItem": [1]}, {"GetItem": ["1"] * 19}])
def test_console_rejects_malformed_traffic_counters(value: Any) -> None:
    with pytest.raises(ValueError, match="invalid counters"):
        checked_counters(value)


def replica(role: str, term: int, applied: int) -> pb.ReplicaStatus:
    return pb.ReplicaStatus(
        partition=1, role=role, term=term, applied_index=applied, last_index=applied, voters=["n1", "n2", "n3"]
    )


def snapshots(**replicas: pb.ReplicaStatus) -> dict[str, NodeSnapshot]:
    return {node: NodeSnapshot("up", status=pb.NodeStatus(replicas=[status])) for node, status in replicas.items()}


def test_leader_with_an_outdated_term_is_shown_as_deposed() -> None:
    nodes = snapshots(
        n1=replica("leader", term=4, applied=9),
        n2=replica("leader", term=5, applied=12),
        n3=replica("follower", term=5, applied=11),
    )
    [partition] = partitions_of(nodes, {1: ("n1", "n2", "n3")}, LagHistory(), 0.0)
    assert (partition["leader"], partition["term"]) == ("n2", 5)
    roles = {row["node"]: (row["role"], row["lag"]) for row in partition["replicas"]}
    assert roles == {"n1": ("deposed", 3), "n2": ("leader", 0), "n3": ("follower", 1)}


def test_partition_has_no_leader_and_unknown_roles_when_no_node_responds() -> None:
    [partition] = partitions_of({"n1": NodeSnapshot("down")}, {1: ("n1", "n2")}, LagHistory(), 0.0)
    assert partition["leader"] == ""
    assert {row["role"] for row in partition["replicas"]} == {"unknown"}


def test_follower_lag_is_the_age_of_its_oldest_missing_log_entry() -> None:
    lag_history = LagHistory()

    def behind(now_s: float, leader: int, follower: int) -> int:
        nodes = snapshots(
            n1=replica("leader", term=1, applied=leader), n2=replica("follower", term=1, applied=follower)
        )
        [partition] = partitions_of(nodes, {}, lag_history, now_s)
        found: int = partition["replicas"][1]["behind_ms"]
        return found

    assert behind(0.0, leader=10, follower=10) == 0
    assert behind(60.0, leader=11, follower=10) == 0, "a new entry is not a minute late"
    assert behind(60.5, leader=12, follower=10) == 500
    assert behind(61.0, leader=13, follower=11) == 500, "the follower has partly caught up"
    assert behind(61.5, leader=13, follower=13) == 0


def test_console_shows_no_replication_lag_for_a_raft_learner() -> None:
    lag_history, leader = LagHistory(), replica("leader", term=1, applied=10)
    leader.learners.append("n4")
    nodes = snapshots(n1=leader, n2=replica("follower", term=1, applied=1), n4=replica("follower", term=1, applied=1))
    partitions_of(nodes, {}, lag_history, 0.0)
    [partition] = partitions_of(nodes, {}, lag_history, 1.0)
    behind = {row["node"]: row["behind_ms"] for row in partition["replicas"]}
    assert (behind["n2"], behind["n4"]) == (1000, 0)


def test_console_requests_are_translated_into_fault_rules_for_each_node() -> None:
    killed = rules_for({"fault": "kill", "victim": "n2"}, TARGETS)
    assert [rule.machine.kill for rule in killed["n2"]] == [True]
    paused = rules_for({"fault": "pause", "victim": "n1", "for": 10}, TARGETS)
    assert [rule.machine.pause_ms for rule in paused["n1"]] == [10_000]
    cut = rules_for({"fault": "isolate", "victim": "az-b", "for": 5}, TARGETS)
    ends = {
        node: [(rule.link.peer or rule.link.router, rule.link.cut) for rule in rules] for node, rules in cut.items()
    }
    assert ends == {"n1": [("n2", True)], "n2": [("n1", True), ("n3", True), ("r1", True)], "n3": [("n2", True)]}
    delayed = rules_for({"fault": "delay", "victim": "az-a", "for": 5, "ms": 100}, TARGETS)
    assert {node: len(rules) for node, rules in delayed.items()} == {"n1": 2, "n2": 2, "n3": 2}
    assert all(rule.link.latency_ms == 100 for rules in delayed.values() for rule in rules)


@pytest.mark.parametrize(
    ("request_", "text"),
    [
        ({}, "unknown fault None; expected one of: kill, pause"),
        ({"fault": "kill", "victim": "n9"}, "'n9' not found"),
        ({"fault": "pause", "victim": "n1", "for": 3600}, "`for` must be a number from 0.001 to 60"),
        ({"fault": "isolate", "victim": "az-z", "for": 5}, "AZ 'az-z' not found"),
        ({"fault": "isolate", "victim": "az-a", "for": "5"}, "`for` must be a number"),
        ({"fault": "delay", "victim": "az-a", "for": 5, "ms": True}, "`ms` must be a whole number"),
    ],
)
def test_invalid_fault_request_is_refused(request_: dict[str, Any], text: str) -> None:
    with pytest.raises(InvalidFault, match=text):
        rules_for(request_, TARGETS)


@pytest.mark.parametrize("request_", [{"fault": "isolate"}, {"fault": "delay", "ms": 100}])
def test_router_with_no_az_is_not_treated_as_part_of_a_faulted_az(request_: dict[str, Any]) -> None:
    targets = FaultTargets(TARGETS.nodes, routers={"r1": ""}, addresses=TARGETS.addresses)
    for node, az in targets.nodes.items():
        rules = rules_for(request_ | {"victim": az}, targets)
        assert [name for name, own in rules.items() if any(rule.link.router for rule in own)] == [node]
    with pytest.raises(InvalidFault, match="AZ '' not found"):
        rules_for(request_ | {"victim": ""}, targets)


class CountedSnapshots:
    record_interval_s = 0.001

    def __init__(self) -> None:
        self.taken = 0
        self.recorded, self.closed = threading.Event(), threading.Event()
        self.record, self.close = self.recorded.set, self.closed.set

    def take(self) -> bytes:
        self.taken += 1
        return b"snapshot"


def test_history_is_recorded_while_there_are_no_viewers() -> None:
    source = CountedSnapshots()
    feed = Feed(source, SystemClock())
    feed.start()
    try:
        unread = feed.join()
        assert source.recorded.wait(30)
        assert source.taken == 0, "a page that has never read does not count as a viewer"
        unread.close()
        viewers = [feed.join() for _ in range(limits.VIEWERS_MAX)]
        assert {next(viewer) for viewer in viewers} == {b"snapshot"}
        with pytest.raises(TooManyViewers):
            feed.join()
        source.recorded.clear()
        for viewer in viewers:
            viewer.close()
        assert source.recorded.wait(30), "the last viewer has left"
        again = feed.join()
        assert next(again) == b"snapshot"
    finally:
        feed.close()
    assert list(again) == []
    assert source.closed.wait(30)
