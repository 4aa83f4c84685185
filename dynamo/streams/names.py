"""Stream labels, ARNs, view types, shard ids and sequence numbers.

A position is a hybrid timestamp (milliseconds << 16 | counter), and a place is the index of a change within its
position. Invariant: sequence numbers increase with position and place, and therefore also from a shard to its children,
including across a split.
"""

import re
from datetime import UTC, datetime
from typing import Final

from dynamo.arns import table_arn

# For each view type, whether its records include (the new image, the old image).
IMAGES: Final = {
    "KEYS_ONLY": (False, False),
    "NEW_IMAGE": (True, False),
    "OLD_IMAGE": (False, True),
    "NEW_AND_OLD_IMAGES": (True, True),
}
PLACES: Final = 1_000_000
_SHARD_ID: Final = re.compile(r"shardId-([0-9]{20})-([0-9a-f]{8})")


def view_type(*, new_image: bool, old_image: bool) -> str:
    return next(name for name, images in IMAGES.items() if images == (new_image, old_image))


def stream_label(created_at_ms: int) -> str:
    """Format a stream's creation time as its label, for example `2015-05-11T21:21:33.291`."""
    return f"{datetime.fromtimestamp(created_at_ms // 1000, UTC):%Y-%m-%dT%H:%M:%S}.{created_at_ms % 1000:03}"


def stream_arn(region: str, table_name: str, label: str) -> str:
    return f"{table_arn(region, table_name)}/stream/{label}"


def shard_id(start: int, partition: int) -> str:
    """Return the id of the shard that begins at `start`. The Kinesis adapter reads its first number as milliseconds."""
    return f"shardId-{start >> 16:020}-{partition:08x}"


def partition_of(shard: str) -> int | None:
    """Return the partition in a shard id, or None if `shard` is not a valid shard id."""
    parts = _SHARD_ID.fullmatch(shard)
    return int(parts[2], 16) if parts else None


def sequence_number(position: int, place: int = 0) -> int:
    """Return the sequence number of the change with index `place` among the changes at `position`."""
    return position * PLACES + place
