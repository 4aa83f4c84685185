"""Splits in chaos runs: scenario validation, the split log, and throttling before and after a split."""

from dataclasses import replace

import pytest

from chaos import expect, metrics, scenario_loader
from chaos.clients.log import CallOutcome, Operation
from chaos.clients.session import HOT
from chaos.result import FaultSpan, Split
from chaos.scenario import Expectations
from chaos.splits import HotThrottling, SplitLog, hot_throttling, with_throttling
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

HEAD = "name: it\nabout: A partition splits.\nseconds: 5\n"
SPLIT = Split(parent=1, child=7, reason="throttling", at_s=10.0)


def hot_write(at_s, *, is_throttled):
    outcome = CallOutcome.FAILED if is_throttled else CallOutcome.OK
    return Operation(HOT, 1, at_s, at_s, outcome, "r1", is_probe=False, key="k", is_throttled=is_throttled)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("workload: {hot: {partition: 99}}", "the cluster starts with partitions 1 to"),
        ("workload: {probes: {}}\nexpect: {throttled_percent_after_split: 1}", "add `hot:`"),
        ("workload: {probes: {}}\nfaults: [{fault: split, partition: 0, at: 1}]", "partition"),
        ("workload: {probes: {}}\nfaults: [{fault: split, partition: 1, at: 1, for: 1}]", "split is never undone"),
    ],
)
def test_invalid_partition_split_scenario_is_refused(text, reason):
    with pytest.raises(scenario_loader.ScenarioError, match=reason):
        scenario_loader.load(HEAD + text, "it.yaml")


def test_split_log_records_each_split_once_and_tracks_partition_ancestry():
    messages, layout = [], pb.Catalog(partitions=[pb.Partition(id=1), pb.Partition(id=2)])
    log = SplitLog(messages.append)
    log.note(layout, 0)
    for at_s, (child, parent) in enumerate([(3, 2), (4, 3)]):
        layout.partitions.add(id=child, parent=parent, reason=pb.SPLIT_BY_SIZE)
        log.note(layout, at_s)
    splits = [(split.child, split.at_s, split.reason) for split in log.by_child.values()]
    assert splits == [(3, 0, "size"), (4, 1, "size")]
    assert len(messages) == 2
    assert [log.founder_of(partition) for partition in (1, 2, 3, 4)] == [1, 2, 2, 2]


def test_split_that_happened_before_the_chaos_run_is_not_reported():
    messages, layout = [], pb.Catalog(partitions=[pb.Partition(id=1), pb.Partition(id=2, parent=1)])
    log = SplitLog(messages.append)
    for seen in (pb.Catalog(), layout, layout):
        log.note(seen, 0)
    assert (messages, log.by_child, log.founder_of(2)) == ([], {}, 1)


def test_throttling_is_measured_before_and_after_a_hot_partition_split():
    writes = [hot_write(at_s, is_throttled=at_s < 11) for at_s in (2.0, 9.0, 9.5, 10.5, 12.0, 20.0)]
    writes.append(replace(hot_write(15.0, is_throttled=False), was_sent=False))
    other = Split(parent=2, child=6, reason="command", at_s=1.0)
    assert hot_throttling([other], writes) is None
    expected = HotThrottling(before=3, throttled_before=3, after=2, throttled_after=0)
    assert hot_throttling([other, SPLIT], writes) == expected
    counted = with_throttling(SPLIT, writes)
    assert (counted.throttled_before, counted.throttled_after) == (2, 1)


@pytest.mark.parametrize(
    ("measured", "missed"),
    [
        (HotThrottling(before=100, throttled_before=20, after=100, throttled_after=2), []),
        (HotThrottling(before=100, throttled_before=20, after=100, throttled_after=3), ["timing"]),
        (HotThrottling(before=100, throttled_before=20, after=0, throttled_after=0), ["timing"]),
        (HotThrottling(before=100, throttled_before=0, after=100, throttled_after=0), ["effect"]),
        (None, ["effect"]),
    ],
)
def test_split_scenario_passes_only_if_the_split_relieves_throttling(measured, missed):
    wanted = Expectations(throttled_percent_after_split=2)
    evaluated = expect.evaluate(wanted, expect.Measurements(converged_s=0, hot_writes=measured))
    assert [expectation.category for expectation in evaluated if not expectation.held] == missed


def test_outage_after_a_split_is_measured_even_if_only_one_half_is_down():
    def probes(key, moments_s):
        return [Operation("write", 1, at_s, at_s, CallOutcome.OK, "r1", is_probe=True, key=key) for at_s in moments_s]

    fault = FaultSpan(name="kill", victim="n1", began_s=1, ended_s=2)
    (gap,) = metrics.gaps(probes("low", range(7)) + probes("high", [0, 1, 4, 5, 6]), [fault], {})
    assert gap.ms == 3000
