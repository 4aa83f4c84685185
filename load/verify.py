"""Verifies a run by reading every item back with strong consistency and comparing it with the workers' ledgers.

Invariants: an item is checked only against its ledger entry and its own contents. An item that cannot be read is
counted as unread, never as correct.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from load.drivers.base import CallFailed, Driver
from load.generator import REVISION, Table
from load.ledger import UNKNOWN, WRITTEN, Ledger
from load.result import Verification
from load.throttling import PATIENCE_S
from load.transfers import BALANCE, wrong_total
from load.values import Values
from runtime.plurals import counted

READERS = 16
BATCH_ITEMS = 50
# Failed reads are retried for this long, to outlast an election or a restart.
RETRY_S = 30.0
PAUSE_S = 0.1
EXAMPLES_MAX = 20


@dataclass(slots=True)
class VerificationCounts:
    items: int = 0
    acknowledged: int = 0
    unknown: int = 0
    missing_items: int = 0
    missing_updates: int = 0
    wrong: int = 0
    unread: int = 0
    examples: list[str] = field(default_factory=list)
    # The number of items with a balance, and the sum of their balances.
    accounts: int = 0
    balances: int = 0

    def check_item(
        self, expected: ExpectedItem, item: Mapping[str, Any] | None, values: Values, fields: Sequence[str]
    ) -> None:
        """Compare an item with its ledger entry and count any problems. `fields` are the attributes it must have."""
        self.items += 1
        self.acknowledged += expected.updates + expected.must_exist
        self.unknown += expected.unknown + (not expected.must_exist)
        if item is None:
            if expected.must_exist:
                self.missing_items += 1
                self._add_example(f"item {expected.number} is missing")
            return
        if BALANCE in item:
            self.accounts += 1
            self.balances += int(item[BALANCE]["N"])
        revision = int(item.get(REVISION, {}).get("N", "-1"))
        if revision < expected.updates:
            self.missing_updates += expected.updates - revision
            self._add_example(
                f"item {expected.number} has {revision} updates, but {expected.updates} were acknowledged"
            )
        elif revision > expected.updates + expected.unknown:
            self.wrong += 1
            sent = f"{expected.updates} were acknowledged and {expected.unknown} unknown"
            self._add_example(f"item {expected.number} has {revision} updates, but {sent}")
            return
        # An update recreates a lost item, but with only the attributes that it sets.
        if absent := [name for name in fields if name not in item]:
            self.wrong += 1
            self._add_example(f"item {expected.number} lacks {', '.join(absent)}, which it was written with")
        elif damaged := [
            name
            for name, value in item.items()
            if name.startswith("field") and not values.is_intact(expected.number, str(value.get("S", "")))
        ]:
            self.wrong += 1
            self._add_example(f"item {expected.number} has values that were never written in {', '.join(damaged)}")

    def count_unread(self, expected: Sequence[ExpectedItem], reason: str) -> None:
        self.items += len(expected)
        self.unread += len(expected)
        self._add_example(
            f"{counted(len(expected), 'item')} starting at {expected[0].number} could not be read: {reason}"
        )

    def check_total(self) -> None:
        """Check that transfers preserved the total of all balances. Call this after all items have been checked."""
        if not (self.missing_items or self.unread) and (wrong := wrong_total(self.accounts, self.balances)):
            self.wrong += 1
            self._add_example(wrong)

    def _add_example(self, text: str) -> None:
        if len(self.examples) < EXAMPLES_MAX:
            self.examples.append(text)


@dataclass(frozen=True, slots=True)
class ExpectedItem:
    """An item's entry in the ledgers: whether it must exist, and its acknowledged and unknown updates."""

    number: int
    must_exist: bool
    updates: int
    unknown: int


def expected_items(ledgers: Sequence[Ledger]) -> Iterator[ExpectedItem]:
    """Yield every item that was or may have been written. Merges the counts of the initial items into `ledgers[0]`."""
    common = ledgers[0]
    for other in ledgers[1:]:
        common.merge(other)
    for number in range(common.records):
        yield ExpectedItem(number, True, common.acknowledged[number], common.unknown[number])
    for ledger in ledgers:
        for position, state in enumerate(ledger.inserted):
            index = ledger.records + position
            if state in (WRITTEN, UNKNOWN):
                number = ledger.number(index)
                yield ExpectedItem(number, state == WRITTEN, ledger.acknowledged[index], ledger.unknown[index])


class Reader:
    def __init__(self, driver: Driver, table: Table, values: Values, now: Callable[[], float]) -> None:
        self._driver = driver
        self._table = table
        self._values = values
        self._now = now
        self.found = VerificationCounts()
        self._is_stopped = False
        # When a read last made progress. All batches share this, so an outage is waited out once and not per batch.
        self._progressed_s = 0.0

    def stop(self) -> None:
        """Stop reading. The remaining items are counted as unread."""
        self._is_stopped = True

    async def run(self, ledgers: Sequence[Ledger]) -> Verification:
        began_s = self._progressed_s = self._now()
        expected = expected_items(ledgers)
        async with asyncio.TaskGroup() as group:
            for reader in range(READERS):
                group.create_task(self._reader(reader, expected))
        found = self.found
        found.check_total()
        return Verification(
            items=found.items,
            acknowledged=found.acknowledged,
            unknown=found.unknown,
            missing_items=found.missing_items,
            missing_updates=found.missing_updates,
            wrong=found.wrong,
            unread=found.unread,
            seconds=round(self._now() - began_s, 2),
            examples=tuple(found.examples),
        )

    async def _reader(self, reader: int, expected: Iterator[ExpectedItem]) -> None:
        while batch := [one for _, one in zip(range(BATCH_ITEMS), expected, strict=False)]:
            if self._is_stopped:
                self.found.count_unread(batch, "interrupted")
                continue
            try:
                items = await self._read(reader, [one.number for one in batch])
            except CallFailed as failed:
                self.found.count_unread(batch, str(failed))
                continue
            for one in batch:
                self.found.check_item(one, items.get(one.number), self._values, self._table.fields)

    async def _read(self, reader: int, numbers: Sequence[int]) -> dict[int, Mapping[str, Any]]:
        """Read items consistently, retrying unprocessed keys, and return them by number. Raises CallFailed."""
        name = self._table.name
        pending = {name: {"Keys": [self._table.key(number) for number in numbers], "ConsistentRead": True}}
        found: dict[int, Mapping[str, Any]] = {}
        while pending:
            try:
                response = await self._driver.call(reader, "BatchGetItem", {"RequestItems": pending})
            except CallFailed as failed:
                patience_s = PATIENCE_S if failed.throttling_reason else RETRY_S
                if self._is_stopped or self._now() > self._progressed_s + patience_s:
                    raise
                await asyncio.sleep(PAUSE_S)
                continue
            items = response["Responses"].get(name, ())
            found.update((self._table.number(item), item) for item in items)
            pending = response.get("UnprocessedKeys") or {}
            if items or not pending:
                self._progressed_s = self._now()
            elif self._now() > self._progressed_s + RETRY_S:
                raise CallFailed("UnprocessedKeys", "keys were still unprocessed after retries", is_unknown=False)
        return found
