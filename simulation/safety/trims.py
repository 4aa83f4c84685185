"""Records how far any replica has trimmed each stream, to check the gaps that consumers report.

The records survive crashes.
"""

import math
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Mapping

from dynamo.streams.names import sequence_number, stream_arn, stream_label
from node.machine.history import History
from runtime.steady_clock import STEP_S
from simulation.base.clock import DriftingClock
from wire import catalog_pb2


class Trims:
    def __init__(self, clocks: Mapping[str, DriftingClock]) -> None:
        self._clocks = clocks
        self._stream_ids: dict[str, int] = {}
        self._catalog_version = 0
        # (stream id, partition) -> the last trimmed sequence number.
        self._last: dict[tuple[int, int], int] = {}
        # (stream id, partition) -> each new last position, with the true time at which a replica first had it.
        self._seen: defaultdict[tuple[int, int], list[tuple[int, float]]] = defaultdict(list)
        # The lowest age at which a record was trimmed, in true time, because timestamps and node clocks may be wrong.
        self.youngest_ms = math.inf

    def record_stream_arns(self, catalog: catalog_pb2.Catalog | None) -> None:
        """Map each stream's ARN, which consumers use, to its id, which partitions use."""
        if catalog is not None and catalog.version > self._catalog_version:
            self._catalog_version = catalog.version
            for one in catalog.streams:
                arn = stream_arn(one.region, one.table_name, stream_label(one.created_at_ms))
                self._stream_ids[arn] = one.stream_id

    def observe(self, partition: int, history: History, now_s: float) -> None:
        """Record the stream positions of a replica that has applied new entries."""
        for stream_id, stream in history.streams.items():
            stored, seen = stream.stored, self._seen[stream_id, partition]
            if not seen or stream.last_position > seen[-1][0]:
                seen.append((stream.last_position, now_s))
            last = sequence_number(stored.trimmed_position, stored.trimmed_changes) - 1
            if last > self._last.get((stream_id, partition), 0):
                self._last[stream_id, partition] = last
                if stream.for_archive or stored.view.member_id:
                    continue  # these streams are trimmed once shipped, at any age
                _, written_s = seen[bisect_left(seen, (stored.trimmed_position, 0.0))]
                # The known limit "Fast clocks": a fast clock counts if its wall clock has jumped in the meantime.
                speeds = [one.speed for one in self._clocks.values() if one.jumped_at >= written_s - STEP_S]
                self.youngest_ms = min(self.youngest_ms, round((now_s - written_s) * max([1.0, *speeds]) * 1000))

    def last(self, arn: str, partition: int) -> int:
        """Return the last sequence number that any replica has trimmed, or 0 if there is none."""
        return self._last.get((self._stream_ids.get(arn, 0), partition), 0)
