"""A stream consumer for simulated and chaos runs. It reads parent shards before their children and keeps every record.

Invariant: it corrects nothing. Duplicate and late records are kept as received, so that testbed.histories.streams can
detect them. It occasionally discards its iterator and resumes from its checkpoint, as it would after a restart.
"""

import random
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from runtime.json_type import Json
from testbed.histories.records import Outcome
from testbed.histories.stream_records import Change, change_of
from testbed.histories.stream_writer import Reply, SendRequest

# Works like asyncio.gather. Partitions are read concurrently, so that an unresponsive one does not block the others.
Gather = Callable[..., Awaitable[Sequence[object]]]

_RESTART_PROBABILITY = 0.15
_PAGE_RECORDS_MAX = 1000
# The page limit per shard and poll, because writers may outpace a reader with small pages.
_PAGES_MAX = 200
_TRIMMED, _NOT_FOUND, _EXPIRED = "TrimmedDataAccessException", "ResourceNotFoundException", "ExpiredIteratorException"


@dataclass(slots=True)
class Lineage:
    """The consumer's position in the shards of one partition."""

    partition: int
    shard: str = ""
    finished_shard: str = ""
    iterator: str | None = None
    # The sequence number of the last record read from this shard. If empty, reading starts at the trim horizon.
    checkpoint: str = ""
    last_sequence: int = 0
    # Runs of consecutive records. A new run starts wherever records were trimmed before they were read.
    runs: list[list[Change]] = field(default_factory=lambda: [[]])


def _partition_of(shard: str) -> int:
    return int(shard.rpartition("-")[2], 16)


class StreamConsumer:
    def __init__(
        self,
        arn: str,
        send: SendRequest,
        gather: Gather,
        rng: random.Random,
        last_trimmed: Callable[[int], int] | None = None,
    ) -> None:
        """`last_trimmed` returns a partition's last trimmed sequence number. If it is None, any trim is reported."""
        self.arn = arn
        self.status = ""
        self.is_gone = False
        self.records: list[Json] = []
        self.lineages: dict[int, Lineage] = {}
        self.finished_shards = 0
        self.problems: list[str] = []
        # For each finished shard, the children that CHILD_SHARDS listed when the consumer reached its end.
        self._children: dict[str, list[str]] = {}
        self._send = send
        self._gather = gather
        self._rng = rng
        self._last_trimmed = last_trimmed

    @property
    def runs(self) -> list[list[Change]]:
        return [run for lineage in self.lineages.values() for run in lineage.runs]

    @property
    def changes(self) -> list[Change]:
        """All records read, by partition. Each item stays in order, because parent shards are listed first."""
        return [change for run in self.runs for change in run]

    @property
    def changes_as_read(self) -> list[Change]:
        """All records, in the order in which they were read."""
        return [change_of(record) for record in self.records]

    @property
    def has_gaps(self) -> bool:
        """Whether records may have been deleted before they were read."""
        return self.is_gone or len(self.runs) > len(self.lineages)

    async def poll(self, limit: int = _PAGE_RECORDS_MAX) -> bool:
        """Read all available records. Returns False if some may be left, for example because a request failed."""
        shards = await self.describe()
        return self.is_gone if shards is None else await self.read(shards, limit)

    async def describe(self) -> list[Json] | None:
        """List all shards and update `status`. Returns None if a request failed."""
        shards: list[Json] = []
        request = {"StreamArn": self.arn}
        while (reply := await self._call("DescribeStream", request)).outcome is Outcome.OK:
            description = reply.body["StreamDescription"]
            shards += description["Shards"]
            if "LastEvaluatedShardId" not in description:
                self.status = description["StreamStatus"]
                return shards
            request["ExclusiveStartShardId"] = description["LastEvaluatedShardId"]
        self.is_gone = self.is_gone or reply.error.startswith(_NOT_FOUND)
        return None

    async def read(self, shards: Sequence[Json], limit: int) -> bool:
        """Read the available records of `shards`. Returns False if some may be left."""
        listed: dict[int, list[Json]] = {}
        for shard in shards:
            partition, parent = _partition_of(shard["ShardId"]), shard.get("ParentShardId", "")
            if parent in self._children and shard["ShardId"] not in self._children[parent]:
                self.problems.append(f"CHILD_SHARDS of {parent} left out {shard['ShardId']}")
            self.lineages.setdefault(partition, Lineage(partition))
            listed.setdefault(partition, []).append(shard)
        names = {shard["ShardId"] for shard in shards}
        ready = [one for one in listed if not self._must_wait(listed[one][0], names)]
        are_read = await self._gather(*(self._follow(self.lineages[one], listed[one], limit) for one in ready))
        return all(are_read) and len(ready) == len(listed)

    def _must_wait(self, first: Json, listed: set[str]) -> bool:
        """Whether `first`, a partition's first shard, must wait until its parent shard in another partition is read."""
        parent = first.get("ParentShardId", "")
        return parent in listed and not self._is_finished(parent)

    def _is_finished(self, shard: str) -> bool:
        lineage = self.lineages.get(_partition_of(shard))
        return lineage is not None and shard <= lineage.finished_shard

    async def _follow(self, lineage: Lineage, shards: Sequence[Json], limit: int) -> bool:
        for shard in shards:
            name = shard["ShardId"]
            if name <= lineage.finished_shard:
                continue
            if name != lineage.shard:
                parent = shard.get("ParentShardId", "")
                is_in_other_partition = bool(parent) and _partition_of(parent) != lineage.partition
                if not (self._is_finished(parent) if is_in_other_partition else parent == lineage.finished_shard):
                    if self._last_trimmed is None or shard is not shards[0]:
                        self.problems.append(f"{shard} is not the child of {lineage.finished_shard or 'nothing'}")
                    lineage.runs.append([])
                lineage.shard, lineage.iterator, lineage.checkpoint = name, None, ""
            if not await self._drain(lineage, limit):
                return False
            if lineage.finished_shard != name:
                # An unfinished shard that is closed has records left, which a lagging replica did not return.
                return "EndingSequenceNumber" not in shard["SequenceNumberRange"]
        return True

    async def _drain(self, lineage: Lineage, limit: int) -> bool:
        for _ in range(_PAGES_MAX):
            reply = await self._page(lineage, limit)
            if reply.error.startswith(_TRIMMED):
                if not self._has_missed(lineage):
                    self.problems.append(
                        f"{lineage.shard}: {_TRIMMED}, but nothing after {lineage.last_sequence} is trimmed"
                    )
                lineage.checkpoint = ""
            if reply.error:
                lineage.iterator = None
            if reply.outcome is not Outcome.OK:
                return False
            self._store_records(lineage, reply.body["Records"])
            lineage.iterator = reply.body.get("NextShardIterator")
            if lineage.iterator is None:
                lineage.finished_shard = lineage.shard
                self.finished_shards += 1
                await self._record_children(lineage.shard)
            if lineage.iterator is None or not reply.body["Records"]:
                return True
        return False

    async def _record_children(self, shard: str) -> None:
        """Record the children that a finished shard lists now, so that they can be checked later.

        The list must be complete at once, because many real consumers request it only once.
        """
        request = {"StreamArn": self.arn, "ShardFilter": {"Type": "CHILD_SHARDS", "ShardId": shard}}
        reply = await self._call("DescribeStream", request)
        if reply.outcome is Outcome.OK:
            self._children[shard] = [child["ShardId"] for child in reply.body["StreamDescription"]["Shards"]]

    async def _page(self, lineage: Lineage, limit: int) -> Reply:
        if lineage.iterator is None or self._rng.random() < _RESTART_PROBABILITY:
            request = {"StreamArn": self.arn, "ShardId": lineage.shard, "ShardIteratorType": "TRIM_HORIZON"}
            if lineage.checkpoint:
                request |= {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": lineage.checkpoint}
            reply = await self._call("GetShardIterator", request)
            if reply.outcome is not Outcome.OK:
                return reply
            lineage.iterator = reply.body["ShardIterator"]
        return await self._call("GetRecords", {"ShardIterator": lineage.iterator, "Limit": limit})

    def _store_records(self, lineage: Lineage, records: Sequence[Json]) -> None:
        # A read from the trim horizon skips trimmed records without an error, so check for a gap here.
        if not lineage.checkpoint and self._has_missed(lineage):
            lineage.runs.append([])
        for record in records:
            change = change_of(record)
            lineage.checkpoint = record["dynamodb"]["SequenceNumber"]
            if change.sequence <= lineage.last_sequence:
                self.problems.append(
                    f"{lineage.shard}: {change} is out of order: it came after {lineage.last_sequence}"
                )
            lineage.last_sequence = change.sequence
            lineage.runs[-1].append(change)
            self.records.append(record)

    def _has_missed(self, lineage: Lineage) -> bool:
        return self._last_trimmed is not None and self._last_trimmed(lineage.partition) > lineage.last_sequence

    async def _call(self, action: str, request: Json) -> Reply:
        reply = await self._send(action, request)
        expected = (_TRIMMED, _EXPIRED, _NOT_FOUND) if self._last_trimmed else (_TRIMMED, _EXPIRED)
        if reply.error and not reply.error.startswith(expected):
            self.problems.append(f"{action} {request} failed with {reply.error}")
        return reply
