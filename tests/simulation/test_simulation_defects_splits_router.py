"""Seeded defects of batches, queries, scans, counts and transactions at a split."""

import random
from collections.abc import Callable
from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, name_of, wrap

from node.evaluation import split_ranges
from node.leader import leadership, transaction_handlers
from node.leader.locks import Locks
from node.leader.transactions import Transactions
from node.machine.state import PartitionState
from node.reads import range_slices
from router import limits
from router.operations import batch, batch_write, items, query, scan_merge, table_counts
from router.routing.pending import Failure
from router.transactions import reading, writing
from simulation import workloads
from simulation.base.knobs import ROUTERS, Load
from simulation.base.world import Violation
from simulation.scripted import protocol
from simulation.workloads.base import WORKERS, Workload
from wire import data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", separate=True)]

TABLE = "steady"
KEYS = [f"k{number:02}" for number in range(6 * WORKERS)]
SEEDS = range(1, 1000)


# ---------------------------------------------------------------------------------------------- many keys
class Steady(Workload):
    """Overwrites and reads a fixed set of items. Nothing breaks in its runs, so no request may fail."""

    name = "steady"
    # The only kind of request that it makes, so that this kind is the one that runs into each split.
    only = ""

    async def setup(self) -> None:
        await self.make_table(TABLE, ("k",))
        self._values = dict.fromkeys(KEYS, "0")
        await self._write(0, KEYS, "0")
        for router_id in ROUTERS:
            await self.send_until_ok(router_id, "GetItem", {"TableName": TABLE, "Key": {"k": {"S": KEYS[0]}}})

    async def step(self, worker: int, draw: random.Random) -> None:
        match self.only or draw.choice(("batch", "scan", "count", "query")):
            case "batch":
                await self._write(worker, KEYS[worker::WORKERS], str(draw.random()))
            case "scan":
                await self._scan(worker, draw.choice((1, 2)), draw.choice((7, 100)))
            case "count":
                count = (await self._send_ok(worker, "DescribeTable"))["Table"]["ItemCount"]
                # Zero is what the router counted before the items were written.
                self._expect("a count", count or len(KEYS), len(KEYS))
            case "query":
                key = {":k": {"S": draw.choice(KEYS)}}
                page = await self._send_ok(
                    worker, "Query", KeyConditionExpression="k = :k", ExpressionAttributeValues=key
                )
                self._expect("a query", page["Count"], 1)

    async def _send_ok(self, worker: int, action: str, **request: Any) -> dict[str, Any]:
        response = await self.send(
            worker, action, request if "RequestItems" in request else {"TableName": TABLE} | request
        )
        if not response.is_ok or response.body.get("UnprocessedItems"):
            raise self.violation(f"{action} fails: {response}")
        return response.body

    def _expect(self, what: str, found: object, expected: object) -> None:
        if found != expected:
            raise self.violation(f"{what} returns {found} instead of {expected}")

    async def _write(self, worker: int, keys: list[str], value: str) -> None:
        puts = [{"PutRequest": {"Item": {"k": {"S": key}, "v": {"S": value}}}} for key in keys]
        await self._send_ok(worker, "BatchWriteItem", RequestItems={TABLE: puts})
        self._values |= dict.fromkeys(keys, value)

    async def _scan(self, worker: int, segments: int, limit: int) -> dict[str, str]:
        found = []
        for segment in range(segments):
            request = {"Segment": segment, "TotalSegments": segments, "Limit": limit, "ConsistentRead": limit > 7}
            while True:
                page = await self._send_ok(worker, "Scan", **request)
                found += [(item["k"]["S"], item["v"]["S"]) for item in page["Items"]]
                if "LastEvaluatedKey" not in page:
                    break
                request["ExclusiveStartKey"] = page["LastEvaluatedKey"]
        self._expect("a scan", sorted(key for key, _ in found), KEYS)
        return dict(found)

    async def finish(self) -> None:
        self._expect("the last scan", await self._scan(0, 1, 100), self._values)

    def check(self) -> None:
        """Every response has been checked on arrival."""


def steady(defect: Callable[[Patch], None], found_as: str, only: str = "") -> Defect:
    def prepare(patch: Patch) -> None:
        patch.setitem(workloads._WORKLOADS, Load.REGISTERS, Steady)
        patch.setattr(Steady, "only", only)
        patch.setattr(limits, "COUNT_INTERVAL_MS_MIN", 0)
        patch.setattr(limits, "COUNT_REST_FACTOR", 0)

    calm = {"faults": (), "faults_end_s": 4.0, "request_rate": 30.0, "client_timeout_s": 10.0}
    return Defect(
        defect=defect, found_as=found_as, prepare=prepare, overrides=calm | {"splits": 4, "split_report_delay_s": 1.0}
    )


def batch_is_not_regrouped(patch: Patch) -> None:
    patch.setattr(batch_write._WritePart, "give_up", batch.BatchPart.give_up)


def query_is_not_readdressed(patch: Patch) -> None:
    patch.setattr(query._QueryPending, "give_up", items.ItemPending.give_up)


def parent_reports_the_end_of_a_moved_range(patch: Patch) -> None:
    patch.setattr(range_slices, "is_moved", lambda _lineage, _operation: False)


def scan_restarts_after_a_split(patch: Patch) -> None:
    def moved(original: Any, self: Any, read: Any, cut: Any) -> Any:
        return original(self, read, lambda _start, end: cut(self.slices[0].start, end))

    wrap(patch, scan_merge.ScanMerge, "moved", moved)


def count_skips_a_partition_that_has_split(patch: Patch) -> None:
    def moved(self: Any, run: Any, part: Any) -> None:
        self.received(run, part, data_pb2.Result(status=data_pb2.OK), 0.0)

    patch.setattr(table_counts.TableCounts, "moved", moved)


CASES = [
    steady(batch_is_not_regrouped, "BatchWriteItem fails", "batch"),
    steady(query_is_not_readdressed, "Query fails", "query"),
    steady(parent_reports_the_end_of_a_moved_range, "a scan returns", "scan"),
    steady(scan_restarts_after_a_split, "a scan returns", "scan"),
    steady(count_skips_a_partition_that_has_split, "a count returns", "count"),
]


@pytest.mark.parametrize("case", CASES, ids=name_of)
def test_simulation_detects_injected_bugs_in_multi_key_requests_during_a_split(
    monkeypatch: Patch, case: Defect
) -> None:
    assert_detected(monkeypatch, case)


# ---------------------------------------------------------------------------------------------- transactions
def parent_votes_on_moved_items(patch: Patch) -> None:
    def check(original: Any, request: Any, partition: int, end: bytes) -> bool:
        return len(request.partitions) == 1 and original(request, partition, end)

    wrap(patch, transaction_handlers, "has_moved_part", check)


def split_does_not_wait_for_open_transactions(patch: Patch) -> None:
    patch.setattr(Transactions, "open_from", lambda _self, _first_hash: [])


def transaction_ids_are_checked_like_keys(patch: Patch) -> None:
    patch.setattr(split_ranges, "KEYED", split_ranges.KEYED | {data_pb2.TRANSACTION_END, data_pb2.TRANSACTION_ASK})


def child_does_not_know_the_tokens_of_its_parent(patch: Patch) -> None:
    def token(original: Any, self: Any, key: bytes, time: int) -> Any:
        row = original(self, key, time)
        return row if row is not None and row.partitions[0] == self.group_id else None

    wrap(patch, PartitionState, "token", token)


def moved_vote_is_a_failure(patch: Patch) -> None:
    patch.setattr(writing._Vote, "give_up", lambda self, failure: self.transaction.vote_failed(self.key, failure))


def retry_keeps_the_id(patch: Patch) -> None:
    def moved(self: Any, transaction_id: bytes, _partition: int) -> None:
        if not self._is_over:
            with pytest.MonkeyPatch.context() as same:
                same.setattr(self._writer, "new_id", lambda: transaction_id)
                self._begin_again(None)

    patch.setattr(writing._WriteTransaction, "moved", moved)


def moved_read_is_a_failure(patch: Patch) -> None:
    def failed(self: Any, _read_id: bytes, failure: Failure) -> None:
        if not self._is_over:
            self._finish(reading.TransactionOutcome(reading.Ending.FAILED, {}, failure))

    patch.setattr(reading._ReadTransaction, "failed", failed)


def parent_reads_moved_items_together(patch: Patch) -> None:
    def is_moved(original: Any, lineage: Any, operation: Any) -> bool:
        return operation.kind != data_pb2.READ_TOGETHER and original(lineage, operation)

    wrap(patch, leadership, "is_moved", is_moved)


def watches_outlive_the_split(patch: Patch) -> None:
    patch.setattr(Locks, "end_watches_from", lambda _self, _first_hash: None)


def violation_in(seed: int) -> str:
    try:
        protocol.BusyRun(seed).execute()
    except Violation as violation:
        return str(violation)
    return ""


# Each defect has a seed that is known to detect it. That seed is tried first.
TRANSACTION_DEFECTS = {
    parent_votes_on_moved_items: 12,
    split_does_not_wait_for_open_transactions: 16,
    transaction_ids_are_checked_like_keys: 1,
    child_does_not_know_the_tokens_of_its_parent: 2,
    moved_vote_is_a_failure: 1,
    retry_keeps_the_id: 16,
    moved_read_is_a_failure: 1,
    parent_reads_moved_items_together: 21,
    watches_outlive_the_split: 90,
}


@pytest.mark.timeout(240)
@pytest.mark.parametrize("defect", TRANSACTION_DEFECTS, ids=lambda defect: defect.__name__)
def test_simulation_detects_injected_transaction_bugs_during_a_split(
    monkeypatch: Patch, defect: Callable[[Patch], None]
) -> None:
    with monkeypatch.context() as patch:
        defect(patch)
        seed = next(filter(violation_in, (TRANSACTION_DEFECTS[defect], *SEEDS)), None)
    assert seed is not None, "no seed finds it"
    assert not violation_in(seed), "the same seed fails without the defect"
