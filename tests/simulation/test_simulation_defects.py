"""Seeded defects in writes, leadership, indexes and rebuilds. The simulation detects each within a few seeds."""

from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, name_of, no_patch

from node.indexing.feeder import Feeder
from node.leader import indexes as index_leader
from node.leader.leadership import Leadership
from node.leader.pending import PendingValues
from node.leader.proposals import Proposals
from node.machine.indexes import IndexRecords
from node.machine.state import PartitionState
from replication.raft.leader import Leader
from replication.raft.rebuild import RebuildRequests
from simulation.base.knobs import Fault, IndexLimits, Load
from wire import log_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", separate=True)]


def forget_applied_index(patch: Patch) -> None:
    """The applied index is never stored: a restart applies the same entries again."""
    patch.setattr(PartitionState, "flush", lambda self: None)


def evaluate_writes_without_the_overlay(patch: Patch) -> None:
    """Writes are evaluated against the store although other writes to the item are in flight."""
    patch.setattr(PendingValues, "newest", lambda self, key: self._stored(key))


def report_failed_conditions_before_the_commit(patch: Patch) -> None:
    """The response to a condition that saw an uncommitted write is sent before that write commits."""

    def confirm(self: Any, readers: list[Any]) -> None:
        self._writes.operations -= len(readers)
        for session, operation_id, decision in readers:
            session.respond_to_write(operation_id, decision)

    patch.setattr(Proposals, "confirm", confirm)


def abandon_requests_on_step_down(patch: Patch) -> None:
    """Requests that are pending when a leader steps down never get a response."""
    patch.setattr(Leader, "close", lambda self: (0, 0))
    # Otherwise this method would detect the defect first.
    patch.setattr(Leadership, "close", lambda self: None)


def feed_out_of_order(patch: Patch) -> None:
    """A batch of index changes skips the oldest waiting record."""
    original = Feeder._sequences

    def sequences(self: Any, waiting: Any, applied: int, now: float, newest_ms: int | None) -> list[int]:
        chosen = original(self, waiting, applied, now, newest_ms)
        return chosen[1:] if len(chosen) > 1 else chosen

    patch.setattr(Feeder, "_sequences", sequences)


# Seeds in which the first step of a backfill covers all items, including those that are being written.
_ONE_STEP = {"index_limits": IndexLimits(), "drops_index": False, "adds_index": True}


def backfill_without_the_overlay(patch: Patch) -> None:
    """A backfill copies the stored items although newer writes are in flight."""
    original = index_leader.next_step
    patch.setattr(
        index_leader,
        "next_step",
        lambda index, rows, _newest, *rest: original(index, rows, lambda _, stored: stored, *rest),
    )


def end_backfills_after_the_first_step(patch: Patch) -> None:
    """Every backfill ends after its first step, even if items remain."""
    original = index_leader.next_step

    def next_step(*arguments: Any) -> log_pb2.BackfillStep:
        step = original(*arguments)
        step.done = True
        return step

    patch.setattr(index_leader, "next_step", next_step)


def finish_backfills_before_the_outbox_is_empty(patch: Patch) -> None:
    """An index counts as filled when the last step is applied, although its rows are still in the outbox."""

    def is_backfilled(self: IndexRecords, index_id: int) -> bool:
        backfill = self.backfills.get(index_id)
        return index_id in self._table_of and (backfill is None or backfill.done)

    patch.setattr(IndexRecords, "is_backfilled", is_backfilled)


def grant_rebuilds_without_confirmations(patch: Patch) -> None:
    """A leader grants a rebuild without the other members' confirmations."""
    patch.setattr(RebuildRequests, "missing", lambda self, peer, members: [])


_LEADERS = (Fault.ISOLATE, Fault.CUT, Fault.TRANSFER)
_INDEXES = (Load.INDEXES,)

DEFECTS = [
    Defect(defect=evaluate_writes_without_the_overlay, found_as="not linearizable"),
    Defect(defect=report_failed_conditions_before_the_commit, faults=_LEADERS, found_as="not linearizable"),
    Defect(
        defect=abandon_requests_on_step_down,
        faults=_LEADERS,
        found_as="in flight when there are none|waits for|not linearizable|has not answered|could not write and read",
    ),
    Defect(defect=feed_out_of_order, loads=_INDEXES, found_as="differs from the items"),
    Defect(
        defect=backfill_without_the_overlay,
        loads=_INDEXES,
        overrides=_ONE_STEP,
        found_as="differs from the items",
        first_seed=9,
    ),
    Defect(defect=end_backfills_after_the_first_step, loads=_INDEXES, found_as="is filled and differs from the items"),
    Defect(
        defect=finish_backfills_before_the_outbox_is_empty,
        loads=_INDEXES,
        found_as="is filled and differs from the items",
    ),
    Defect(
        defect=grant_rebuilds_without_confirmations,
        faults=(Fault.LOST_DISK, Fault.TRANSFER),
        found_as="voted for|without committed entry|was committed|not linearizable|contradicts|would truncate",
        first_seed=37,
    ),
]


@pytest.mark.timeout(240)
@pytest.mark.parametrize("case", DEFECTS, ids=name_of)
def test_simulation_detects_bugs_injected_into_the_partition_code(
    monkeypatch: pytest.MonkeyPatch, case: Defect
) -> None:
    assert_detected(monkeypatch, case)


@pytest.mark.timeout(240)
def test_injected_bug_is_not_counted_as_detected_if_the_control_run_also_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    case = Defect(
        defect=no_patch, prepare=forget_applied_index, faults=(Fault.KILL,), found_as="state differs between replicas"
    )
    with pytest.raises(AssertionError, match="without the defect too"):
        assert_detected(monkeypatch, case)
