"""Groups the rows from another region by local partition. Regions may be partitioned differently. Pure."""

from typing import Final

from dynamo.keys import PARTITION_HASH_BYTES
from router.routing.partition_map import PartitionMap
from wire import data_pb2

# Rows per merge request. The leader evaluates a merge without yielding.
MERGE_ROWS_MAX: Final = 256


def split_rows(rows: data_pb2.VersionedRows, partition_map: PartitionMap) -> dict[int, list[data_pb2.VersionedRows]]:
    """Return each partition's rows in their original order, in batches of at most MERGE_ROWS_MAX."""
    keys, items, versions = rows.keys[:], rows.items[:], rows.versions[:]
    places: dict[int, list[int]] = {}
    for place, key in enumerate(keys):
        places.setdefault(partition_map.locate(key[:PARTITION_HASH_BYTES]), []).append(place)

    def rows_at(some: list[int]) -> data_pb2.VersionedRows:
        return data_pb2.VersionedRows(
            keys=[keys[at] for at in some], items=[items[at] for at in some], versions=[versions[at] for at in some]
        )

    return {
        partition: [rows_at(owned[at : at + MERGE_ROWS_MAX]) for at in range(0, len(owned), MERGE_ROWS_MAX)]
        for partition, owned in places.items()
    }
