"""One simulated table with every feature: a run passes, and the check of each feature can fail.

One finished run is shared. Each test damages something in it, and expects the matching check to report that.
"""

from collections.abc import Iterator
from functools import partial

import pytest

from dynamo import expiry
from services.triggers.batches import Lane
from simulation.base.log_events import captured_logs
from simulation.base.scaled_limits import seed_limits
from simulation.base.table import key_item
from simulation.base.world import Violation
from simulation.everything.run import HOME, REPLICA, EverythingRun
from simulation.workloads.transfers import ACCOUNTS
from testbed.histories.features.expiry import ATTRIBUTE
from testbed.histories.features.table import Restored
from testbed.histories.streams import by_item

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(400), pytest.mark.rotating("simulation")]

SEED = 7


@pytest.fixture(scope="module")
def shared_run() -> Iterator[EverythingRun]:
    run = EverythingRun(SEED, splits=False)
    try:
        with seed_limits(run.knobs), captured_logs():
            run.execute()
        run.table.patience_s = 0
        yield run
    finally:
        run.end()


@pytest.fixture
def finished(shared_run: EverythingRun) -> EverythingRun:
    """The clusters still serve, but their workers have stopped."""
    shared_run.world.first_violation = None
    return shared_run


def request(run: EverythingRun, action: str, **members: object) -> dict:
    return run.complete(action, run.table.request(HOME, action, **members))


def test_full_simulation_exercises_every_feature_and_injects_crashes(finished: EverythingRun) -> None:
    report = finished.report("")
    assert report.crashes > 0
    assert min(report.of_kind.values()) > 1, report.of_kind


def test_a_missing_index_row_is_detected(finished: EverythingRun, monkeypatch: pytest.MonkeyPatch) -> None:
    async def without_a_row(send, action, members):
        reply = await send(action, members)
        if members.get("IndexName") == "by-cash":
            reply.body["Items"].pop()
        return reply

    monkeypatch.setitem(finished.table.regions, REPLICA, partial(without_a_row, finished.table.regions[REPLICA]))
    with pytest.raises(Violation, match=f"indexes equal the table: {REPLICA}: by-cash is missing"):
        finished.check_features()


@pytest.mark.parametrize("region", [HOME, REPLICA])
def test_a_lost_stream_record_is_detected(
    finished: EverythingRun, monkeypatch: pytest.MonkeyPatch, region: str
) -> None:
    lineage = finished.table.consumers[region].lineages[1]
    (changes,) = lineage.runs
    # An item's first record cannot be missed, because the item may be older than the stream.
    lost = next(change for chain in by_item(changes).values() for change in chain[1:] if change.event == "MODIFY")
    monkeypatch.setattr(lineage, "runs", [[change for change in changes if change is not lost]])
    with pytest.raises(Violation, match=f"streams have every change: {region}: "):
        finished.check_features()


def test_checker_detects_stream_records_delivered_to_lambda_out_of_order(
    finished: EverythingRun, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(finished.function, "records", finished.function.records[::-1])
    with pytest.raises(Violation, match=r"the function saw every change: .* the function received \w+ \d+"):
        finished.check_features()


def test_a_restore_to_the_wrong_time_is_detected(finished: EverythingRun, monkeypatch: pytest.MonkeyPatch) -> None:
    first, *_, last = sorted(finished.table.restored, key=lambda restored: restored.moment_ms)
    monkeypatch.setattr(finished.table, "restored", [Restored(last.moment_ms, first.items)])
    with pytest.raises(Violation, match=f"restores equal the table: .* the restore to {last.moment_ms} ms has"):
        finished.check_features()


def test_ttl_checker_detects_the_deletion_of_an_unexpired_item(finished: EverythingRun) -> None:
    item = next(item for item in request(finished, "Scan")["Items"] if ATTRIBUTE in item)
    request(finished, "DeleteItem", Key=key_item(item["k"]["S"]))
    with pytest.raises(Violation, match=f"only expired items are deleted: .*{HOME} is missing .* which did not expire"):
        finished.check_features()


def test_checker_detects_an_expired_item_that_was_never_deleted(finished: EverythingRun) -> None:
    # Time to live ignores times that are more than five years old.
    request(finished, "PutItem", Item={**key_item("stays"), ATTRIBUTE: {"N": "1"}})
    with pytest.raises(Violation, match=f"only expired items are deleted: {HOME} still has the expired item"):
        finished.check_features()


def test_checker_detects_a_write_missing_from_another_region(finished: EverythingRun) -> None:
    request(finished, "PutItem", Item=key_item("unsent"))
    assert any(text.startswith("unsent is ") for text in finished.differences())


def test_a_partially_applied_bank_transfer_is_detected(finished: EverythingRun) -> None:
    update = {"UpdateExpression": "ADD cash :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
    request(finished, "UpdateItem", Key=finished.ledger.address_of(ACCOUNTS[0])["Key"], **update)
    with pytest.raises(Violation, match="the total is 121 and not 120"):
        finished.complete("read the accounts", finished.ledger.finish())


def test_simulation_reports_both_bugs_when_two_are_injected_together(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A failed call counts as delivered, and every time to live counts as expired."""
    monkeypatch.setattr(Lane, "fail", lambda lane, _failure, _now_s: lane.finish(len(lane.batch())))
    monkeypatch.setattr(expiry, "_is_expired_timestamp", lambda _text, _now_s: True)
    run = EverythingRun(SEED, splits=False)
    run.table.patience_s = 15
    try:
        with seed_limits(run.knobs), captured_logs(), pytest.raises(Violation) as raised:
            run.execute()
    finally:
        run.end()
    violation = str(raised.value)
    assert "the function saw every change: " in violation
    assert "deleted an item that had not expired" in violation
    assert "streams have every change" not in violation
