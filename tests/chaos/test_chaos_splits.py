"""Splits in chaos runs: their scenario files, their record, the throttling around them, and the report."""

from __future__ import annotations

import pytest

from chaos import expect, metrics, scenario
from chaos.clients.log import CallOutcome, Operation
from chaos.clients.session import HOT
from chaos.result import FaultSpan, Split
from chaos.splits import HotThrottling, SplitLog, hot_throttling, with_throttling
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

HEAD = "name: it\nabout: A partition splits.\nseconds: 5\n"
SPLIT = Split(parent=1, child=7, reason="throttling", at_s=10.0)


def hot(at_s, *, is_throttled):
    return Operation(
        HOT, 1, at_s, at_s, CallOutcome.FAILED if is_throttled else CallOutcome.OK, "r1", False, True, "k", is_throttled
    )


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("workload: {hot: {partition: 99}}", "the cluster starts with partitions 1 to"),
        ("workload: {probes: {}}\nexpect: {throttled_percent_after_split: 1}", "add `hot:`"),
        ("workload: {probes: {}}\nfaults: [{fault: split, partition: 0, at: 1}]", "partition"),
        ("workload: {probes: {}}\nfaults: [{fault: split, partition: 1, at: 1, for: 1}]", "split is never undone"),
    ],
)
def test_a_scenario_that_cannot_work_is_refused(text, reason):
    with pytest.raises(scenario.ScenarioError, match=reason):
        scenario.load(HEAD + text, "it.yaml")


def test_each_split_is_recorded_once_and_leads_back_to_its_founder():
    said, layout = [], pb.Catalog(partitions=[pb.Partition(id=1), pb.Partition(id=2)])
    log = SplitLog(said.append)
    log.note(layout, 0)
    for at_s, (child, parent) in enumerate([(3, 2), (4, 3)]):
        layout.partitions.add(id=child, parent=parent, reason=pb.SPLIT_BY_SIZE)
        log.note(layout, at_s)
    assert [(one.child, one.at_s, one.reason) for one in log.by_child.values()] == [(3, 0, "size"), (4, 1, "size")]
    assert len(said) == 2
    assert [log.founder_of(partition) for partition in (1, 2, 3, 4)] == [1, 2, 2, 2]


def test_a_split_before_the_run_is_not_reported_but_leads_back_to_its_founder():
    said, layout = [], pb.Catalog(partitions=[pb.Partition(id=1), pb.Partition(id=2, parent=1)])
    log = SplitLog(said.append)
    for seen in (pb.Catalog(), layout, layout):
        log.note(seen, 0)
    assert (said, log.by_child, log.founder_of(2)) == ([], {}, 1)


def test_throttling_is_counted_on_each_side_of_the_split_of_the_hot_partition():
    writes = [hot(at_s, is_throttled=at_s < 11) for at_s in (2.0, 9.0, 9.5, 10.5, 12.0, 20.0)]
    other = Split(parent=2, child=6, reason="command", at_s=1.0)
    assert hot_throttling([other], writes) is None
    assert hot_throttling([other, SPLIT], writes) == HotThrottling(
        before=3, throttled_before=3, after=2, throttled_after=0
    )
    counted = with_throttling(SPLIT, writes)
    assert (counted.throttled_before, counted.throttled_after) == (2, 1)


@pytest.mark.parametrize(
    ("measured", "missed"),
    [
        (HotThrottling(100, 20, 100, 2), []),
        (HotThrottling(100, 20, 100, 3), ["timing"]),
        (HotThrottling(100, 20, 0, 0), ["timing"]),
        (HotThrottling(100, 0, 100, 0), ["effect"]),
        (None, ["effect"]),
    ],
)
def test_the_throttling_must_exist_before_the_split_and_end_after_it(measured, missed):
    wanted = scenario.Expectations(throttled_percent_after_split=2)
    judged = expect.evaluate(wanted, expect.Measurements(converged_s=0, hot_writes=measured))
    assert [one.category for one in judged if not one.held] == missed


def test_one_half_of_a_partition_cannot_hide_an_outage_of_the_other():
    def probes(key, moments_s):
        return [Operation("write", 1, at_s, at_s, CallOutcome.OK, "r1", is_probe=True, key=key) for at_s in moments_s]

    fault = FaultSpan(name="kill", victim="n1", began_s=1, ended_s=2)
    (gap,) = metrics.gaps(probes("low", range(7)) + probes("high", [0, 1, 4, 5, 6]), [fault], {})
    assert gap.ms == 3000
