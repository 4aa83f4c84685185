"""The admission of one read or write to a throttled table, and its settlement when the cost is known.

A ticket reserves the least that its request can cost, and a write also reserves one unit of each global index. Whether
a write changes an exhausted index depends on the stored item, so the partition's leader decides that. A vector index is
treated like a global index whose units are bytes.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from dynamo.arns import table_arn
from dynamo.throttling import Limit, Reason
from router.capacity.account import Account
from router.capacity.buckets import NO_RANGE
from topology.catalog.capacity import key_range_of, vector_range_of
from topology.catalog.tables import TableInfo
from wire import data_pb2

_INDEX_UNITS: Final = 1.0
# Maps the hash of a key to the partition that owns it.
Locate = Callable[[bytes], int]


class Ticket:
    __slots__ = (
        "_account",
        "_exhausted",
        "_indexes",
        "_key_range",
        "_reserved",
        "_reserved_indexes",
        "_undecided",
        "is_undecidable",
        "refusals",
        "table",
        "units",
    )

    def __init__(
        self,
        table: TableInfo,
        account: Account | None,
        indexes: Sequence[Account],
        partition: int,
        key: bytes,
        units: float,
    ) -> None:
        """`account` is None if only an index has a limit. `indexes` are the write accounts of the global indexes."""
        self.table = table
        self.units = units
        self._account = account
        self._indexes = indexes
        self._key_range = _key_range(account, partition, key)
        self._reserved = 0.0
        self._reserved_indexes: Sequence[Account] = ()
        self._exhausted: Sequence[tuple[Account, tuple[Limit, ...]]] = ()
        self._undecided = 0
        # The accounts that throttle the request, each with the exceeded limits.
        self.refusals: Sequence[tuple[Account, tuple[Limit, ...]]] = ()
        # Set if a frozen bucket was unreachable, or too many requests were waiting.
        self.is_undecidable = False

    def try_admit(self) -> bool:
        """Try to admit the request with capacity units that this process already holds. Hot path.

        Returns False if they are not enough, or if the request writes to indexes. The caller must then call `claim`.
        """
        account = self._account
        if self._indexes or account is None or not account.take(self._key_range, self.units):
            return False
        self._reserved = self.units
        return True

    def claim(self, decided: Callable[[], None]) -> None:
        """Ask the accounts to admit the request, and call `decided` once, possibly before this method returns.

        If the request is rejected, the units already taken for it are refunded before `decided` is called.
        """
        self._undecided = 1
        claims = [(index, NO_RANGE, _INDEX_UNITS) for index in self._indexes]
        if self._account is not None:
            claims.insert(0, (self._account, self._key_range, self.units))
        for account, key_range, units in claims:
            if self.refusals:
                break
            if account.take(key_range, units):
                self._record_decision(account, ())
            else:
                self._undecided += 1
                account.claim(key_range, units, partial(self._account_decided, account, decided))
        self._one_decided(decided)

    @property
    def is_admitted(self) -> bool:
        return not self.refusals and not self.is_undecidable

    @property
    def reasons(self) -> list[Reason]:
        table, found = self.table, []
        for account, limits in self.refusals:
            capacity, arn = account.terms.capacity, table_arn(table.region, table.name)
            arn += "".join([f"/index/{one.name}" for one in table.indexes if one.index_id == account.resource_id])
            is_index, is_vector = account.resource_id != table.table_id, account.terms.vector is not None
            found += [
                Reason(arn, is_index, capacity.is_write, not capacity.provisioned, limit, is_vector) for limit in limits
            ]
        return found

    def exhausted_indexes(self) -> list[data_pb2.ExhaustedIndex]:
        """Return the indexes and index key ranges that the leader must not let this write change."""
        listed = [data_pb2.ExhaustedIndex(index_id=account.resource_id) for account, _ in self._exhausted]
        for account in self._reserved_indexes:
            if ranges := account.paused_ranges():
                listed += [
                    data_pb2.ExhaustedIndex(index_id=account.resource_id, key_ranges=ranges, slices=account.slices)
                ]
        return listed

    def refused_by_leader(self, result: data_pb2.Result) -> None:
        """Record that the leader throttled the write because of the indexes in `result`, and release the ticket."""
        changed, exhausted = {taken.index_id for taken in result.index_units}, dict(self._exhausted)
        self.refusals = [
            (account, exhausted.get(account, (Limit.KEY_RANGE,)))
            for account in self._indexes
            if account.resource_id in changed
        ]
        self.release()

    def release(self) -> None:
        """Refund all reservations, because the request had no effect."""
        self.settle(0.0)
        self.settle_indexes((), None)

    def settle(self, units: float) -> None:
        """Charge the table, or the index that was read, with the actual cost. Hot path."""
        if units != self._reserved and self._account is not None:
            more, self._reserved = units - self._reserved, units
            self._account.charge(self._key_range, more, more)

    def settle_indexes(self, consumed: Sequence[data_pb2.IndexUnits], locate: Locate | None) -> None:
        """Charge the global indexes with the actual cost of a write."""
        reserved, self._reserved_indexes = self._reserved_indexes, ()
        # A vector index is charged twice if the item's HASH value changes.
        by_id: dict[int, list[data_pb2.IndexUnits]] = {}
        for taken in consumed:
            by_id.setdefault(taken.index_id, []).append(taken)
        for account in self._indexes:
            prepaid = _INDEX_UNITS if account in reserved else 0.0
            for taken in by_id.get(account.resource_id, []):
                key_range, units = NO_RANGE, float(taken.units or taken.vector_bytes)
                if taken.ring_hash and locate is not None:
                    key_range = _key_range(account, locate(taken.ring_hash), taken.ring_hash)
                account.charge(key_range, units, units - prepaid)
                prepaid = 0.0
            if prepaid:
                account.charge(NO_RANGE, 0.0, -prepaid)

    def _account_decided(self, account: Account, decided: Callable[[], None], limits: tuple[Limit, ...] | None) -> None:
        if limits is None:
            self.is_undecidable = True
        else:
            self._record_decision(account, limits)
        self._one_decided(decided)

    def _record_decision(self, account: Account, limits: tuple[Limit, ...]) -> None:
        if account is self._account:
            if limits:
                self.refusals = [(account, limits)]
            else:
                self._reserved = self.units
        elif limits:
            self._exhausted = [*self._exhausted, (account, limits)]
        else:
            self._reserved_indexes = [*self._reserved_indexes, account]

    def _one_decided(self, decided: Callable[[], None]) -> None:
        self._undecided -= 1
        if self._undecided:
            return
        if self.table.global_table is not None and self.table.global_table.is_strong:
            # Another region may evaluate the write, and it does not know which indexes are exhausted here.
            self.refusals = [*self.refusals, *self._exhausted]
        if not self.is_admitted:
            self.release()
        decided()


def _key_range(account: Account | None, partition: int, key: bytes) -> int:
    if account is None or account.is_frozen:
        return NO_RANGE
    if (vector := account.terms.vector) is not None:
        return vector_range_of(key) if vector.hash_name else NO_RANGE
    return key_range_of(partition, key, account.slices)
