"""Refuses vector searches whose key range is too large.

Nodes do not track the size of a range, so only a search can find out that it exceeds the limit. The router remembers
that for a while, and meanwhile refuses further searches of the range without reading anything.
"""

from __future__ import annotations

from typing import Final

from dynamo.errors import DynamoError, validation
from topology.settings.vectors import VectorSettings

# Each entry counts as at least this large, because small entries take time too.
_ENTRY_BYTES_MIN: Final = 1024
# A refusal is remembered for this multiple of the time that its search took, up to a limit.
_REMEMBERED_FACTOR: Final = 10
_REMEMBERED_S_MAX: Final = 30.0
_DEFAULT_BYTES_MAX: Final = VectorSettings().search_bytes_max

# The id of an index, and the first key of the range.
RangeId = tuple[int, bytes]


class SearchLimit:
    def __init__(self, bytes_max: int = _DEFAULT_BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        self._refused_until_s: dict[RangeId, float] = {}

    def is_exceeded(self, entries: int, size_bytes: int) -> bool:
        return max(size_bytes, entries * _ENTRY_BYTES_MIN) > self._bytes_max

    def remember(self, range_id: RangeId, began_s: float, now_s: float) -> None:
        """Note that a search that began at `began_s` has exceeded the limit, and forget expired refusals."""
        self._refused_until_s = {known: at_s for known, at_s in self._refused_until_s.items() if at_s > now_s}
        self._refused_until_s[range_id] = now_s + min(_REMEMBERED_S_MAX, _REMEMBERED_FACTOR * (now_s - began_s))

    def was_exceeded(self, range_id: RangeId, now_s: float) -> bool:
        return self._refused_until_s.get(range_id, now_s) > now_s

    def error(self, index_name: str) -> DynamoError:
        return validation(
            f"The search of index {index_name} exceeds Trizone's limit of {self._bytes_max} bytes or "
            f"{self._bytes_max // _ENTRY_BYTES_MIN} vectors. Spread the vectors over more values of a HASH attribute, "
            "project fewer attributes, or raise vectors.search_bytes_max in cluster.yaml"
        )
