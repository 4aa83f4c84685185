"""The check that every partition accepts writes: its probes, how callers share them, and the reported reason."""

import pytest

from router import limits
from router.routing.pending import Failure, Pending
from router.routing.write_check import WriteCheck, reason_of
from wire import data_pb2 as pb
from wire.router_health import SLOW_RESPONSES

pytestmark = pytest.mark.unit


class Port:
    """Records the latest probe of each partition."""

    def __init__(self) -> None:
        self.probes: dict[int, Pending] = {}

    def submit(self, pending: Pending) -> None:
        assert pending.kind == pb.GET_STRONG
        assert pending.deadline_s == 100 + limits.WRITE_CHECK_MS / 1000
        self.probes[pending.partition] = pending

    def deadline_in_s(self, delay_ms: int) -> float:
        return 100 + delay_ms / 1000

    def has_responded(self, node_id: str, within_ms: int) -> bool:
        return node_id == "busy"


@pytest.mark.parametrize(
    ("node", "attempts", "reason"),
    [("busy", 1, SLOW_RESPONSES), ("busy", 2, "cannot reach a majority"), ("silent", 1, "cannot reach a majority")],
)
def test_probe_that_waits_behind_other_requests_is_not_reported_as_a_lost_majority(node, attempts, reason) -> None:
    port, reasons = Port(), list[str]()
    WriteCheck(port, lambda: [1]).run(reasons.append)
    for pending in port.probes.values():
        pending.node, pending.attempts = node, attempts
        pending.give_up(Failure.NOT_DONE)
    assert reasons == [reason]


def test_concurrent_health_checks_share_one_round_of_probes() -> None:
    port, reasons = Port(), list[str]()
    check = WriteCheck(port, lambda: [1, 2])
    check.run(reasons.append)
    first = dict(port.probes)
    assert sorted(first) == [0, 1, 2]
    check.run(reasons.append)
    assert port.probes == first, "one round at a time"
    for pending in (first[0], first[1]):
        pending.complete(pb.Result(status=pb.OK))
    assert reasons == []
    first[2].give_up(Failure.NOT_DONE)
    assert reasons == ["cannot reach a majority for partition 2"] * 2
    check.run(reasons.append)
    assert port.probes[0] is not first[0], "a later check starts a new round"
    for pending in port.probes.values():
        pending.complete(pb.Result(status=pb.OK))
    assert reasons[2:] == [""]


def test_write_health_check_passes_when_the_router_is_merely_overloaded() -> None:
    port, reasons = Port(), list[str]()
    WriteCheck(port, lambda: [1]).run(reasons.append)
    for pending in port.probes.values():
        pending.give_up(Failure.OVERLOADED)
    assert reasons == [""]


def test_write_health_check_fails_fast_while_cluster_metadata_is_missing() -> None:
    port, reasons = Port(), list[str]()
    WriteCheck(port, list).run(reasons.append)
    assert (reasons, port.probes) == (["has no catalog yet"], {})


@pytest.mark.parametrize(
    ("lost", "reason"),
    [
        ([], ""),
        ([0, 1, 2, 3], "cannot reach a majority"),
        ([0], "cannot reach a majority for the catalog"),
        ([3, 1], "cannot reach a majority for partitions 1, 3"),
        ([2, 0], "cannot reach a majority for the catalog and partition 2"),
    ],
)
def test_health_check_failure_names_the_partitions_without_a_quorum(lost: list[int], reason: str) -> None:
    assert reason_of(lost, [0, 1, 2, 3]) == reason
