"""How far streams have been trimmed on any replica: what a consumer that is told so is compared with.

Told by simulation.checks of every state. Invariant: it looks and never touches, and remembers through crashes.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import defaultdict

from dynamo.streams.names import sequence_number, stream_arn, stream_label
from node.machine.history import History
from wire import catalog_pb2


class Trims:
    def __init__(self) -> None:
        self._stream_ids: dict[str, int] = {}
        self._catalog_version = 0
        # By stream id and partition.
        self._last: dict[tuple[int, int], int] = {}
        # By stream id and partition: the last position that any replica had, and the true time when it first did.
        self._seen: defaultdict[tuple[int, int], list[tuple[int, float]]] = defaultdict(list)
        # The least age at which a record was gone. In true time: timestamps and nodes' clocks may all be wrong.
        self.youngest_ms = math.inf

    def record_stream_arns(self, catalog: catalog_pb2.Catalog | None) -> None:
        """Consumers know streams by ARN, partitions by id."""
        if catalog is not None and catalog.version > self._catalog_version:
            self._catalog_version = catalog.version
            for one in catalog.streams:
                arn = stream_arn(one.region, one.table_name, stream_label(one.created_at_ms))
                self._stream_ids[arn] = one.stream_id

    def observe(self, partition: int, history: History, now_s: float) -> None:
        """A replica has applied more."""
        for stream_id, stream in history.streams.items():
            stored, seen = stream.stored, self._seen[stream_id, partition]
            if not seen or stream.last_position > seen[-1][0]:
                seen.append((stream.last_position, now_s))
            last = sequence_number(stored.trimmed_position, stored.trimmed_changes) - 1
            if last > self._last.get((stream_id, partition), 0):
                self._last[stream_id, partition] = last
                if stream.for_archive or stored.view.member_id:
                    continue  # trimmed when it is shipped, at any age
                _, written_s = seen[bisect_left(seen, (stored.trimmed_position, 0.0))]
                self.youngest_ms = min(self.youngest_ms, round((now_s - written_s) * 1000))

    def last(self, arn: str, partition: int) -> int:
        """The last sequence number that is gone; 0: none."""
        return self._last.get((self._stream_ids.get(arn, 0), partition), 0)
