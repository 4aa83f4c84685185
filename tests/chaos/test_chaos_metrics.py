"""Gaps between successful requests, and how expectations are evaluated against the measurements."""

import asyncio
import json
from collections import Counter
from dataclasses import MISSING, fields, replace
from random import Random

import pytest

from chaos import expect, metrics
from chaos.clients.log import CallOutcome, ClientLog, Operation
from chaos.clients.session import Session
from chaos.expect import Measurements
from chaos.locks import Lock, _longest_lock
from chaos.report import figures
from chaos.result import Cluster, FaultSpan, Gap, LeaderChange, Locks, RunResult
from chaos.scenario import Expectations
from testbed.harness.connection import Lost, Pool, Reply, Unsent
from topology.status.raft_events import EventLine

pytestmark = pytest.mark.unit


def probe(
    ended_s: float, outcome: CallOutcome = CallOutcome.OK, *, partition: int = 1, kind: str = "write"
) -> Operation:
    return Operation(kind, partition, ended_s - 0.01, ended_s, outcome, "r1", is_probe=True)


def span(began_s: float, ended_s: float, label: str = "") -> FaultSpan:
    return FaultSpan(name="kill", victim="n1", began_s=began_s, ended_s=ended_s, victims=("n1",), label=label)


@pytest.mark.parametrize(
    ("moments", "expected"),
    [
        ([0.9, 1.1, 1.2, 1.9, 2.0, 2.5], 0.7),  # between two successes inside the window
        ([0.5, 1.1, 1.2, 1.3, 1.4, 2.3], 0.9),  # a gap that crosses the edge of the window counts in full
        ([0.9, 1.0, 1.1], 0.9),  # no later success, so the gap lasts until the window ends
        ([], 1.0),
        ([0.9, 5.0], 4.1),  # the next success is long after the window
    ],
)
def test_longest_outage_includes_outages_that_cross_the_edge_of_the_time_window(
    moments: list[float], expected: float
) -> None:
    assert metrics.longest_s(moments, 1.0, 2.0) == pytest.approx(expected)


def test_outages_are_measured_per_partition_between_successful_probes() -> None:
    operations = [probe(number / 10) for number in range(100) if not 30 <= number < 38]
    operations += [probe(number / 10, partition=2) for number in range(100)]
    # Neither a failed probe nor another client's success ends the gap.
    operations += [
        probe(3.4, CallOutcome.FAILED),
        Operation("write", 1, 3.4, 3.5, CallOutcome.OK, "r1", is_probe=False),
    ]
    found = metrics.gaps(operations, [span(3.0, 5.0)], {0: frozenset({1})})
    assert {(gap.partition, gap.ms, gap.led_by_victim) for gap in found} == {(1, 900.0, True), (2, 100.0, False)}


@pytest.mark.parametrize(
    ("fails_from_s", "probed_s", "gap_ms"),
    [
        pytest.param(0, 10, 10_010, id="never responds"),
        pytest.param(3, 60, 57_100, id="never recovers"),
        pytest.param(3, 7, 4100, id="the run is aborted"),
    ],
)
def test_outage_without_a_later_success_lasts_until_the_last_probe(
    fails_from_s: int, probed_s: int, gap_ms: int
) -> None:
    ticks = range(10 * probed_s + 1)
    operations = [probe(tick / 10) for tick in ticks]
    outcomes = (CallOutcome.OK, CallOutcome.FAILED)
    operations += [probe(tick / 10, outcomes[tick >= 10 * fails_from_s], partition=2) for tick in ticks]
    gaps = metrics.gaps(operations, [span(3.0, 5.0)], {})
    assert {(gap.partition, gap.ms) for gap in gaps} == {(1, 100.0), (2, gap_ms)}
    assert not evaluated({"write_gap_ms": {"max": 4000}}, gaps=gaps)["write_gap_ms"]


def test_unsent_requests_are_counted_separately_from_failed_requests() -> None:
    class Unreachable(Pool):
        async def call(self, *_arguments):
            raise Unsent("Connection refused")

    session = Session([Unreachable("r1", "az-a", "127.0.0.1", 0)], ClientLog(), partitions=1)
    session.begin(0.0)
    session.skipped("write", "key", 0.0)
    asyncio.run(session.call("PutItem", "key", {}, kind="write", client=0))
    operations = [*session.log.operations, probe(0.1, CallOutcome.FAILED)]
    (total,) = metrics.totals(operations)
    assert (total.failed, total.not_sent) == (1, 2)
    assert sum(sample.not_sent for sample in metrics.samples(operations)) == 2
    assert not evaluated({"failed_requests": 2}, totals=[total])["failed_requests"], "the limit still includes them"


def cancellation(reason: str) -> Reply:
    body = {"__type": "#TransactionCanceledException", "CancellationReasons": [{"Code": reason}]}
    return Reply(400, json.dumps(body).encode(), "")


@pytest.mark.parametrize(
    ("kind", "reply", "counts"),
    [
        pytest.param("write", Reply(200, b"{}", ""), {"ok": 1}, id="success"),
        pytest.param("write", None, {"unknown": 1, "errors": 1}, id="lost write"),
        pytest.param("read", None, {"failed": 1, "errors": 1}, id="lost read"),
        pytest.param("transfer", cancellation("ConditionalCheckFailed"), {"ok": 1}, id="failed condition"),
        pytest.param("transfer", cancellation("TransactionConflict"), {"errors": 1}, id="conflict"),
        pytest.param(
            "transfer", cancellation("ThrottlingError"), {"failed": 1, "throttled": 1, "errors": 1}, id="throttled"
        ),
    ],
)
def test_request_is_counted_by_its_outcome_and_only_during_the_load(
    kind: str, reply: Reply | None, counts: dict[str, int]
) -> None:
    class Scripted(Pool):
        async def call(self, *_arguments):
            if reply is None:
                raise Lost("the connection closed")
            return reply

    session = Session([Scripted("r1", "az-a", "127.0.0.1", 0)], ClientLog(), partitions=1)
    for session.is_measuring in (False, True, False):
        asyncio.run(session.call("Any", "key", {}, kind=kind, client=0))
    (sample,) = metrics.samples(session.log.operations)
    found = {name: getattr(sample, name) for name in ("ok", "failed", "unknown", "not_sent", "throttled")}
    assert Counter(found, errors=session.log.errors.total()) == Counter(counts)


def test_totals_and_samples_have_the_exact_counts_and_percentiles() -> None:
    # One write of each latency from 1 to 200 ms ends in the first interval. A timeout has no latency.
    writes = [replace(probe(0.2), began_s=0.2 - ms / 1000) for ms in range(1, 201)]
    writes += [replace(probe(6.3, CallOutcome.UNKNOWN), began_s=0.3)]
    (total,) = metrics.totals(writes)
    assert (total.ok, total.unknown, total.p50_ms, total.p99_ms, total.max_ms) == (200, 1, 100, 198, 200)
    samples = [(sample.at_s, sample.ok, sample.unknown, sample.p99_ms) for sample in metrics.samples(writes)]
    assert samples == [(0, 200, 0, 198), (6.25, 0, 1, 0)]


def test_chart_shows_no_rate_for_a_period_that_the_load_did_not_fill() -> None:
    writes = metrics.samples(probe(tick / 100 + 0.005) for tick in range(110))
    load = replace(writes[0], kind="load", width_s=0.5)
    cluster = Cluster(against="local", nodes={}, routers={}, partitions=1, machine="", version="")
    required = {field.name: () for field in fields(RunResult) if field.default is field.default_factory is MISSING}
    result = RunResult(**required | {"cluster": cluster, "seconds": 1.1, "samples": (*writes, load)})
    rates = {trace["name"]: trace["y"] for trace in figures.timeline(result)["data"]}
    assert (rates["write"], rates["load"]) == ([100, 100, 100, 100, None], [50])


def test_scenario_assertions_are_grouped_by_category() -> None:
    limits = dict.fromkeys(("write_gap_ms", "read_gap_ms", "eventual_gap_ms", "locked_ms"), {"max": 1})  # noqa: RUF024
    effects = {"dark": {"write_gap_ms": 1, "write_p99_ms": 1, "leads_again": True}}
    counts = {"elections": 0, "failed_requests": 0, "recovered_transactions": 1}
    wanted = Expectations.model_validate({**limits, **counts, "rebuilt": ("dark",), "effects": effects})
    locks = Locks(seen=1, p50_ms=1, p99_ms=1, max_ms=1, recovered=0, open_at_end=0, after_faults=())
    found = {"correctness": set(), "timing": set(), "effect": set()}
    for line in expect.evaluate(wanted, Measurements(locks=locks)):
        found[line.category].add(line.name)
    assert found == {
        "correctness": {"faults", "ends", "locks", "rebuilt"},
        "timing": {*limits, "converged", "elections", "failed_requests", "leads_again"},
        "effect": {"write_gap_ms", "write_p99_ms", "recovered_transactions"},
    }


def evaluated(expectations: dict[str, object], **measurements: object) -> dict[str, bool]:
    measured = Measurements(converged_s=1.0, **measurements)  # type: ignore[arg-type]
    return {line.name: line.held for line in expect.evaluate(Expectations.model_validate(expectations), measured)}


def test_expectation_fails_when_nothing_was_measured() -> None:
    assert not evaluated({"write_gap_ms": {"max": 1000}})["write_gap_ms"]
    wanted = {"elections": 0, "failed_requests": 0, "effects": {"slow": {"write_p99_ms": 1}}}
    lines = expect.evaluate(Expectations.model_validate(wanted), Measurements(faults=[span(1, 2, "slow")]))
    unmeasured = {line.name for line in lines if line.measured == "not measured" and not line.held}
    assert unmeasured == {"elections", "failed_requests", "write_p99_ms"}


def test_write_outage_check_fails_when_an_outage_exceeds_the_limit() -> None:
    operations = [probe(number / 10) for number in range(100) if not 30 <= number < 38]
    gaps = metrics.gaps(operations, [span(3.0, 5.0)], {})
    assert evaluated({"write_gap_ms": {"max": 1000}}, gaps=gaps)["write_gap_ms"]
    assert not evaluated({"write_gap_ms": {"p99": 800}}, gaps=gaps)["write_gap_ms"]


@pytest.mark.parametrize(
    ("exits", "wanted", "held"),
    [
        ([], {}, True),
        ([("n2", 1)], {}, False),
        ([("n2", 1)], {"full": 1}, True),
        ([("n2", -6)], {"full": 1}, False),
        ([], {"full": 1}, False),
        ([("n2", 1), ("n3", 1)], {"full": 1}, False),
    ],
)
def test_scenario_fails_if_node_exits_differ_from_those_expected(
    exits: list[tuple[str, int]], wanted: dict[str, int], held: bool
) -> None:
    assert evaluated({"node_exits": wanted}, exits=exits, victims_by_label={"full": ["n2"]})["ends"] is held


def test_a_fault_that_was_not_healed_fails_the_run() -> None:
    assert not evaluated({}, problems=["kill n1 could not be healed: it does not start"])["faults"]


def test_scenario_fails_if_an_expected_write_outage_does_not_happen() -> None:
    faults = [span(3.0, 5.0, "dark"), span(30.0, 32.0, "dark"), span(60.0, 62.0)]
    # The first stopped writes for 0.9 s, the second only for 0.1 s.
    operations = [probe(number / 10) for number in range(700) if not 30 <= number < 38]
    gaps = metrics.gaps(operations, faults, {})
    effects = {"effects": {"dark": {"write_gap_ms": 500}}}
    assert not evaluated(effects, faults=faults, gaps=gaps)["write_gap_ms"]
    assert evaluated(effects, faults=faults[:1], gaps=gaps)["write_gap_ms"]
    assert not evaluated(effects, faults=faults[:1])["write_gap_ms"], "nothing was measured"
    assert not evaluated(effects, faults=faults[2:], gaps=gaps)["write_gap_ms"], "no fault has this label"


def test_write_latency_during_a_fault_covers_only_affected_partitions() -> None:
    faults = [span(3.0, 5.0, "slow")]

    def write(began_s: float, ms: float, partition: int) -> Operation:
        return Operation("write", partition, began_s, began_s + ms / 1000, CallOutcome.OK, "r1", is_probe=False)

    inside = [write(3.5, 150, 1), write(3.6, 20, 1), write(3.7, 900, 2)]
    outside = [write(1.0, 700, 1), write(4.9, 700, 1)]
    slow = metrics.slowest_writes(inside + outside, faults, {0: frozenset({1})})
    assert slow == {0: pytest.approx(150)}
    effects = {"effects": {"slow": {"write_p99_ms": 100}}}
    assert evaluated(effects, faults=faults, slowest_writes_ms=slow)["write_p99_ms"]
    assert not evaluated(effects, faults=faults, slowest_writes_ms={0: 99.0})["write_p99_ms"]
    assert metrics.slowest_writes(inside, faults, {}) == {}
    assert not evaluated(effects, faults=faults)["write_p99_ms"]


@pytest.mark.parametrize(
    ("at_s", "leader", "held"), [(9.0, "n1", True), (9.0, "n2", False), (2.0, "n1", False), (9.0, "", False)]
)
def test_leads_again_expectation_fails_unless_the_node_regains_leadership(at_s: float, leader: str, held: bool) -> None:
    leaders = [LeaderChange(at_s=at_s, partition=3, leader=leader, term=2)]
    expected = {"effects": {"lost": {"leads_again": True}}}
    assert evaluated(expected, faults=[span(3.0, 5.0, "lost")], leaders=leaders)["leads_again"] is held


@pytest.mark.parametrize(
    ("faults", "charged"),
    [
        pytest.param([span(2, 10), span(5, 19), span(13, 18)], [1, 2], id="healed before the gap"),
        pytest.param([span(2, 12.95), span(12.95, 18)], [1], id="healed between two probes"),
        pytest.param([span(2, 11), span(5, 12)], [1], id="none active, so the last to heal"),
        pytest.param([span(2, 12), span(19, 20)], [0], id="the next fault follows the gap"),
    ],
)
def test_outage_is_attributed_to_the_faults_active_at_the_time(faults: list[FaultSpan], charged: list[int]) -> None:
    gaps = metrics.gaps([probe(tick / 10) for tick in range(300) if not 130 <= tick < 180], faults, {})
    assert [(gap.fault, gap.began_s, gap.ms) for gap in gaps if gap.ms > 100] == [(n, 12.9, 5100) for n in charged]
    locks = [Lock(ended_s=18, locked_ms=5000)]
    assert [number for number in range(len(faults)) if _longest_lock(number, faults, locks).seen] == charged


def test_reported_outages_include_the_longest_one_during_a_fault() -> None:
    for seed in range(500):
        random = Random(seed)
        faults = [span(start := random.uniform(0, 20), start + random.uniform(0, 4)) for _ in range(3)]
        successes = sorted(random.uniform(0, 30) for _ in range(random.randrange(12)))
        probes = [*map(probe, successes), *(probe(second, CallOutcome.FAILED) for second in range(30))]
        edges = [-0.01, *successes, max([29, *successes])]
        near = [metrics.longest_s(edges, fault.began_s, fault.ended_s + metrics.AFTERMATH_S) for fault in faults]
        assert max(gap.ms for gap in metrics.gaps(probes, faults, {})) == round(max(near) * 1000, 1), seed


def test_outage_report_lists_raft_events_of_the_affected_partition_and_its_children() -> None:
    gap = Gap(kind="write", partition=1, fault=0, ms=2000, led_by_victim=True, began_s=3.0)
    places = [(101.0, 1), (103.5, 1), (103.6, 2), (104.0, 7), (106.0, 1)]
    lines = [EventLine(at_s, partition, "n2", "elected", 2, "n2 won") for at_s, partition in places]
    events = metrics.gap_events(gap, lines, zero_unix_s=100.0, founder_of={1: 1, 2: 2, 7: 1}.__getitem__)
    assert [(event.at_s, event.text) for event in events] == [(3.5, "n2 won"), (4.0, "n2 won (partition 7)")]


def test_fault_that_the_scenario_did_not_inject_is_reported_as_unexplained() -> None:
    down = replace(span(3.1, 5.1), name="down")
    others = (replace(down, victims=("n2",)), replace(down, began_s=8, ended_s=9), replace(down, name="link fault"))
    assert metrics.unexplained([down, *others], injected=[span(3, 5)]) == others
