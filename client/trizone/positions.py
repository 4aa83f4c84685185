"""Positions in a stream: sequence numbers, shard lineage and checkpoints. No I/O.

Invariant: a position is always a sequence number, never an iterator or an iterator type such as LATEST. A sequence
number does not expire, and lets the cluster detect whether any later record was trimmed.
"""

from __future__ import annotations

import base64
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import orjson

from trizone.errors import TrizoneError

# Changes that were committed together form a row. A sequence number is row * PLACES + the index within the row.
PLACES = 1_000_000
_ITERATOR_VERSION = "1"
_ITERATOR_VERSION_WITH_BRANCHES = "2"
_ITERATOR_ROW = struct.Struct(">12xQ")
_CHECKPOINT_VERSION = 1


def number_of_iterator(iterator: str) -> int:
    """Decode a shard iterator, and return the first sequence number at its position in the stream.

    DynamoDB's API returns no sequence number for a LATEST iterator, so this is the only way to get a checkpoint for an
    idle shard.
    """
    _, version, state = iterator.rsplit("|", 2)
    if version != _ITERATOR_VERSION:
        raise TrizoneError(f"the cluster uses unsupported shard iterator version {version}; upgrade this client")
    row: int = _ITERATOR_ROW.unpack_from(base64.b64decode(state))[0]
    return row * PLACES


def has_branches(iterator: str) -> bool:
    """Whether a LATEST iterator is for a shard from before a split. Such an iterator is not at the stream's end."""
    return iterator.rsplit("|", 2)[1] == _ITERATOR_VERSION_WITH_BRANCHES


def row_start(number: int) -> int:
    """Return the first sequence number of the row (the changes committed together) that contains `number`."""
    return number - number % PLACES


class Shard(NamedTuple):
    """A shard of a stream. `first` is its oldest untrimmed sequence number, and `last` is None while it is open."""

    id: str
    parent: str | None
    first: int
    last: int | None


def shard_of(described: dict[str, Any]) -> Shard:
    """Parse one shard of a DescribeStream response."""
    numbers = described["SequenceNumberRange"]
    last = int(numbers["EndingSequenceNumber"]) if "EndingSequenceNumber" in numbers else None
    return Shard(described["ShardId"], described.get("ParentShardId"), int(numbers["StartingSequenceNumber"]), last)


def roots(shards: Sequence[Shard]) -> list[Shard]:
    """Return the oldest shard of each lineage."""
    ids = {shard.id for shard in shards}
    return [shard for shard in shards if shard.parent not in ids]


def without_latecomers(shards: Sequence[Shard]) -> list[Shard]:
    """Omit descendants of open shards. They were created during the listing, so their siblings may be missing."""
    unfinished: set[str] = set()
    for shard in shards:
        if shard.last is None or shard.parent in unfinished:
            unfinished.add(shard.id)
    return [shard for shard in shards if shard.parent not in unfinished]


def leaves(shards: Sequence[Shard]) -> list[Shard]:
    """The newest shard of each branch."""
    parents = {shard.parent for shard in shards}
    return [shard for shard in shards if shard.id not in parents]


def locate(shards: Sequence[Shard], wanted: dict[str, int]) -> dict[str, int]:
    """Return the sequence number at which to start each shard, given the `wanted` numbers by shard id.

    A number past the end of a closed shard passes to all of the shard's children. A number that has been trimmed moves
    to the shard's first record. `shards` must list parents before their children.
    """
    inherited, found = dict(wanted), {}
    parents = {shard.parent for shard in shards}
    for shard in shards:
        number = wanted.get(shard.id, inherited.get(shard.parent or ""))
        if number is None or shard.parent in found:
            continue
        if shard.last is not None and number > shard.last and shard.id in parents:
            inherited[shard.id] = number
        else:
            found[shard.id] = max(number, shard.first)
    return found


@dataclass(slots=True)
class Checkpoint:
    """The next sequence number to read in each current shard.

    The ancestors of these shards have been read completely, and their children have not been started.
    """

    stream_arn: str
    positions: dict[str, int]

    def encode(self) -> str:
        """Return the checkpoint as one line of JSON."""
        shards = {shard: str(number) for shard, number in self.positions.items()}
        return orjson.dumps({"version": _CHECKPOINT_VERSION, "stream": self.stream_arn, "shards": shards}).decode()


def decode_checkpoint(text: str, source: str) -> Checkpoint:
    """Parse a checkpoint. Raises ValueError if it is invalid or not for `source`, a table name or stream ARN."""
    try:
        stored = orjson.loads(text)
        version, arn = stored["version"], stored["stream"]
        table = arn.split("/")[1]
        positions = {shard: int(number) for shard, number in stored["shards"].items()}
    except (ValueError, LookupError, TypeError, AttributeError):
        raise ValueError(f"invalid checkpoint {text!r:.80}; expected a value of `changes.checkpoint`") from None
    if version != _CHECKPOINT_VERSION:
        raise ValueError(f"unsupported checkpoint version {version!r}; upgrade this client")
    if source not in (table, arn):
        raise ValueError(f"the checkpoint belongs to {arn}, not to {source}")
    return Checkpoint(arn, positions)
