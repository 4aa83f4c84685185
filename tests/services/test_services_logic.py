"""The pure logic of triggers: batches, retries, partial failures, filters, shard order, leases and status."""

import json
from dataclasses import replace
from typing import Any

import pytest
from structlog.testing import capture_logs

from dynamo.filters import compile_pattern
from dynamo.streams.names import sequence_number
from runtime.clock import ManualClock
from services.jobs.leases import LeaseWatch
from services.jobs.table import LEASE_S, Job
from services.triggers.batches import DeliveryFailure, DeliveryPolicy, Lane, Record, reported_failure
from services.triggers.lineage import ENDED, advance_checkpoints
from services.triggers.specs import status_row
from services.triggers.status import WITHHELD, TriggerStatus

pytestmark = pytest.mark.unit


def record(second: int) -> Record:
    return Record(sequence_number(second * 1000 << 16), b"x" * 10, second)


def lane_of(records: int, **policy: Any) -> Lane:
    lane = Lane(DeliveryPolicy(**policy))
    for second in range(records):
        lane.add(record(second))
    return lane


@pytest.mark.parametrize(
    ("policy", "may_grow", "wait_s", "length"),
    [
        pytest.param({}, True, 6, 5, id="the window begins with the first record"),
        pytest.param({"batch_size": 3}, True, 0, 3, id="batch size reached"),
        pytest.param({"batch_bytes": 25}, True, 0, 2, id="byte limit reached"),
        pytest.param({"batch_bytes": 5}, True, 0, 1, id="at least one record"),
        pytest.param({}, False, 0, 5, id="no more records can arrive"),
    ],
)
def test_batch_is_sent_when_it_is_full_or_its_window_ends(
    policy: dict[str, int], may_grow: bool, wait_s: int, length: int
) -> None:
    lane = lane_of(5, window_s=10, **policy)
    assert (lane.wait_s(4, may_grow=may_grow), len(lane.batch())) == (wait_s, length)


def test_failed_batch_is_retried_unchanged_with_exponential_backoff() -> None:
    lane, pauses = lane_of(2), []
    for second in range(2, 13):
        assert lane.batch() == [record(0), record(1)]
        lane.fail(DeliveryFailure("no"), now_s=0)
        lane.add(record(second))
        pauses.append(lane.wait_s(0, may_grow=True))
    assert (pauses[:3], pauses[-2:]) == ([0.1, 0.2, 0.4], [30, 30])
    lane.finish(2)
    assert (lane.wait_s(13, may_grow=True), lane.attempts) == (0, 0)


def test_bisecting_a_failed_batch_isolates_the_bad_record_without_using_up_retries() -> None:
    lane, calls, discarded = lane_of(4, bisects=True, retries_max=1), [], []
    while lane.records:
        if records_to_discard := lane.records_to_discard(now_ms=0, horizon=0)[0]:
            discarded += records_to_discard
            lane.finish(len(records_to_discard))
            continue
        calls.append([entry.read_s for entry in lane.batch()])
        if 2 in calls[-1]:
            lane.fail(DeliveryFailure("no"), now_s=0)
        else:
            lane.finish(len(calls[-1]))
    assert (calls, discarded) == ([[0, 1, 2, 3], [0, 1], [2, 3], [2], [2], [3]], [record(2)])


def test_busy_lambda_function_does_not_use_up_retries_or_bisect_the_batch() -> None:
    lane = lane_of(4, bisects=True, retries_max=0)
    batch = lane.batch()
    lane.fail(DeliveryFailure("busy", is_attempt=False), now_s=0)
    assert (lane.batch(), lane.wait_s(0, may_grow=True)) == (batch, 0.1)
    assert lane.records_to_discard(now_ms=0, horizon=0)[0] == []


def test_trigger_attempts_delivery_before_discarding_trimmed_stream_records() -> None:
    expired = lane_of(4, age_s_max=60).records_to_discard(now_ms=61_500, horizon=0)
    assert expired == ([record(0), record(1)], "RecordAgeExceeded")
    lane = lane_of(4)
    assert lane.records_to_discard(now_ms=10**12, horizon=record(1).number)[0] == []
    lane.fail(DeliveryFailure("no"), now_s=0)
    assert lane.records_to_discard(now_ms=10**12, horizon=record(1).number)[0] == [record(0)]


def failed(*identifiers: object) -> str:
    return json.dumps({"batchItemFailures": [{"itemIdentifier": identifier} for identifier in identifiers]})


@pytest.mark.parametrize(
    ("response", "taken"),
    [
        *((response, None) for response in ("", "null", "{}", "[]", failed(), '{"batchItemFailures": null}')),
        *((response, 0) for response in ("{", "7", failed(""), failed(None), failed([]), failed("2", "9"))),
        (failed("3", "2"), 2),
    ],
)
def test_batch_item_failures_determine_how_many_records_were_processed(response: str, taken: int | None) -> None:
    failure = reported_failure(response.encode(), [Record(number, b"", 0) for number in range(4)])
    assert (failure and failure.taken) == taken


@pytest.mark.parametrize(
    ("rule", "matching", "other"),
    [
        ("a", ["b", "a"], "A"),
        (None, None, ""),
        (1, 1.0, True),
        ({"prefix": "ab"}, "abc", "cab"),
        ({"suffix": {"equals-ignore-case": ".PNG"}}, "a.png", ".png.a"),
        ({"equals-ignore-case": "Ab"}, "aB", "abc"),
        ({"wildcard": "a*b*ba"}, "a-bba", "aba"),
        ({"wildcard": r"a\*"}, "a*", "ab"),
        ({"numeric": [">", 0, "<=", 5]}, 5, "5"),
        ({"numeric": [">", 0, "<=", 5]}, 0.5, 6),
        ({"anything-but": ["a", "b"]}, "c", "b"),
        ({"anything-but": {"prefix": "a"}}, "ba", "ab"),
        ({"cidr": "10.0.0.0/24"}, "10.0.0.255", "10.0.1.0"),
        ({"exists": True}, None, {"S": "no leaf"}),
    ],
)
def test_each_filter_operator_matches_only_the_right_values(rule: object, matching: object, other: object) -> None:
    matches = compile_pattern(json.dumps({"a": {"b": [rule]}}))
    assert [matches(event) for event in ({"a": {"b": matching}}, {"a": {"b": other}}, {})] == [True, False, False]


@pytest.mark.parametrize("pattern", ['{"a.b.c": [1]}', '{"a": {"b.c": [1]}}', '{"a.b": {"c": [1]}, "a": {"b.c": [1]}}'])
def test_event_filters_treat_dotted_field_names_as_nested_fields(pattern: str) -> None:
    matches = compile_pattern(pattern)
    for value in (1, 2):
        events = [{"a": {"b": {"c": value}}}, {"a.b.c": value}, {"a": {"b": {"d": 1}, "b.c": value}}]
        assert [matches(event) for event in events] == [value == 1] * 3
    assert not matches({"a": {"b": 1}})


def test_event_filter_operators_work_with_dotted_paths() -> None:
    matches = compile_pattern('{"a.b": [{"exists": false}], "$or": [{"c.d": [1]}, {"e.f": [1]}]}')
    assert [matches(event) for event in ({"e": {"f": 1}}, {"e": {"f": 1}, "a": {"b": 0}}, {})] == [True, False, False]


def test_batch_does_not_cross_a_tumbling_window_boundary() -> None:
    lane = lane_of(5, tumbling_ms=2000)
    assert lane.batch() == [record(0), record(1)]
    lane.finish(2)
    assert lane.batch() == [record(2), record(3)]


def test_filter_pattern_requires_all_fields_and_any_branch_of_an_or_operator() -> None:
    matches = compile_pattern('{"a": {"S": [{"exists": false}]}, "$or": [{"b": [1]}, {"c": [1]}]}')
    assert [matches(event) for event in ({"c": 1}, {"c": 2}, {"b": 1, "a": {"S": ""}})] == [True, False, False]


@pytest.mark.parametrize("inner", ["", "1", "[]", "{}", "[[1]]", '[{"like": "a"}]', '[{"numeric": [[], 1]}]', "[{}]"])
def test_invalid_filter_pattern_is_rejected(inner: str) -> None:
    with pytest.raises(ValueError):
        compile_pattern(f'{{"a": {inner}}}')


@pytest.mark.parametrize(
    ("listed", "before", "after"),
    [
        pytest.param("a ba cb x", {}, {"a": "0", "x": "0"}, id="root shards start first"),
        pytest.param("a ba cb", {"a": ENDED}, {"b": "0"}, id="a child follows its parent"),
        pytest.param("a ba cb", {"c": "7"}, {"c": "7"}, id="ancestors are finished"),
        pytest.param("a", {"a": ENDED}, {"a": ENDED}, id="the child is not known yet"),
        pytest.param("a ba ca", {"a": ENDED}, {"b": "0", "c": "0"}, id="both halves of a split"),
        pytest.param("cb", {"a": "7"}, {"a": "7"}, id="an unfinished trimmed ancestor blocks"),
        pytest.param("cb", {"a": ENDED}, {"c": "0"}, id="a gap after a finished ancestor is skipped"),
    ],
)
def test_parent_shards_are_read_before_their_children(
    listed: str, before: dict[str, str], after: dict[str, str]
) -> None:
    numbers = {"SequenceNumberRange": {"StartingSequenceNumber": "0"}}
    shards = [{"ShardId": shard[0], "ParentShardId": shard[1:] or None, **numbers} for shard in listed.split()]
    assert advance_checkpoints(before, shards) == after


def test_worker_can_take_over_a_job_whose_lease_was_not_renewed() -> None:
    watch, job = LeaseWatch("r1"), Job("kind", "a", {}, owner="r2")
    own, renewed = replace(job, id="b", owner="r1"), replace(job, renewals=1)
    assert watch.free([job, own], 0) == [own]
    assert watch.free([renewed], LEASE_S) == []
    assert watch.free([renewed], 2 * LEASE_S) == [renewed]


def test_child_shard_is_read_from_its_start_after_the_parent_shard_ends() -> None:
    horizon = str(sequence_number(5, 3))
    shards = [{"ShardId": "b", "ParentShardId": "a", "SequenceNumberRange": {"StartingSequenceNumber": horizon}}]
    assert advance_checkpoints({}, shards) == {"b": horizon}
    assert advance_checkpoints({"a": ENDED}, shards) == {"b": str(sequence_number(5))}


def test_deeply_nested_numeric_filter_is_rejected() -> None:
    with pytest.raises(ValueError, match="numeric takes"):
        compile_pattern('{"a":[{"numeric":[' + "[" * 1010 + "]" * 1010 + ",1]}]}")


def test_trigger_status_shows_a_stream_read_error_until_reading_recovers() -> None:
    status = TriggerStatus(Job("kind", "a", {}), ManualClock())
    status.error("no leader", "reader")
    status.recovered("another")
    assert status.fields["result"] == "PROBLEM: no leader"
    status.recovered("reader")
    assert (status.fields["result"], status.fields["last_error"]) == ("OK", "no leader")


def test_function_output_and_errors_of_an_encrypted_table_are_not_logged() -> None:
    status = TriggerStatus(Job("kind", "a", {}), ManualClock(), is_encrypted=lambda: True)
    with capture_logs() as events:
        status.printed(b"secret one\nsecret two\n")
        status.error("KeyError: secret")
    assert [event.get("text") or event["reason"] for event in events] == [WITHHELD, WITHHELD]
    assert (status.fields["last_output"], status.fields["last_error"]) == ("secret two", "KeyError: secret")


def test_trigger_status_keeps_the_time_of_the_last_error_after_a_success() -> None:
    spec = {"EventSourceArn": "arn:aws:dynamodb:r:0:table/t/stream/s", "FunctionArn": "arn:aws:lambda:r:0:function:f"}
    job, clock = Job("mapping", "a", spec), ManualClock()
    status = TriggerStatus(job, clock)
    assert status_row(job, clock.wall_ms())["last_error_age_ms"] is None
    status.printed(b"Traceback\nKeyError: 1\n")
    status.error("KeyError: 1", "lane")
    clock.advance(90)
    status.finished("lane", delivered=1)
    row = status_row(job, clock.wall_ms())
    assert (row["last_message"], row["last_error_age_ms"]) == ("OK", 90_000)
    status.printed(b"hello\n")
    assert status_row(job, clock.wall_ms())["last_message"] == "hello"


def test_trigger_error_status_is_cleared_when_another_worker_takes_over() -> None:
    job = Job("kind", "a", {})
    TriggerStatus(job, ManualClock()).declined("unknown function")
    assert job.progress["status"]["result"] == "PROBLEM: unknown function"
    assert TriggerStatus(job, ManualClock()).fields["result"] == "No records processed"
