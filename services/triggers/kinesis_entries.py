"""Encodes binary values for PutRecords, and decides which entries to resend after Kinesis rejects some.

Invariant: Kinesis may receive a record twice, but if only each record's last arrival is counted, the records of an item
arrive in the order of its changes.
"""

from base64 import b64encode
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from typing import Final

from runtime.clock import Clock
from runtime.json_type import Json
from services.triggers.batches import DeliveryFailure, Record

# For this long after a rejection, a request has at most one record per item. Otherwise resending a rejected entry would
# also require resending the item's later entries, and Kinesis would receive them twice.
CAUTION_S: Final = 10.0

# Sends one PutRecords request. Returns an error code for each entry, which is empty if the entry is finished.
# It may send only the first entries, and then returns fewer codes.
PutRecords = Callable[[list[Record]], Awaitable[list[str] | DeliveryFailure]]


def encode_binaries_again(values: Iterable[Json]) -> None:
    """Base64-encode binary values again, in place. DynamoDB encodes them twice when it sends them to Kinesis."""
    for value in values:
        if "B" in value:
            value["B"] = b64encode(value["B"].encode()).decode()
        elif "BS" in value:
            value["BS"] = [b64encode(one.encode()).decode() for one in value["BS"]]
        elif "M" in value:
            encode_binaries_again(value["M"].values())
        elif "L" in value:
            encode_binaries_again(value["L"])


class EntrySender:
    """Sends the batches of all shards of one destination."""

    def __init__(self, put_records: PutRecords, clock: Clock) -> None:
        self._put_records = put_records
        self._clock = clock
        self._cautious_until_s = 0.0
        # Accepted records that come after a refused one, so the checkpoint cannot pass them yet.
        self._accepted: set[Record] = set()

    async def send(self, batch: list[Record]) -> DeliveryFailure | None:
        """Send the records of a batch that Kinesis has not accepted yet, until it refuses one."""
        failure = None
        while (unsent := [record for record in batch if record not in self._accepted]) and failure is None:
            failure = await self._send_once(unsent)
        taken = batch.index(unsent[0]) if unsent else len(batch)
        self.forget(batch[:taken])
        return failure and replace(failure, taken=taken)

    def forget(self, records: list[Record]) -> None:
        self._accepted.difference_update(records)

    async def _send_once(self, entries: list[Record]) -> DeliveryFailure | None:
        if self._clock.monotonic() < self._cautious_until_s:
            oldest: dict[bytes, Record] = {}
            entries = [record for record in entries if oldest.setdefault(record.key, record) is record]
        codes = await self._put_records(entries)
        if isinstance(codes, DeliveryFailure):
            return codes
        refused: dict[bytes, str] = {}
        for record, code in zip(entries, codes, strict=False):
            if code:
                refused.setdefault(record.key, code)
            elif record.key not in refused:
                self._accepted.add(record)
        if not refused:
            return None
        self._cautious_until_s = self._clock.monotonic() + CAUTION_S
        return DeliveryFailure(next(iter(refused.values())))
