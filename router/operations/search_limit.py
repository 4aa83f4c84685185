"""Refuses vector searches whose key range is too large.

Nodes do not track the size of a range, so only a search can find out that it exceeds the limit. An index without a HASH
attribute can be sampled, which is quicker than reading up to the limit. The router remembers a refusal for a while, and
meanwhile refuses further searches of the range without reading anything.
"""

import random
from typing import Final

from dynamo.errors import DynamoError, validation
from dynamo.keys import PARTITION_HASH_BYTES
from topology.settings.vectors import VectorSettings

# Each entry counts as at least this large, because small entries take time too.
_ENTRY_BYTES_MIN: Final = 1024
# A refusal is remembered for this multiple of the time that its search took, up to a limit.
_REMEMBERED_FACTOR: Final = 10
_REMEMBERED_S_MAX: Final = 30.0
_DEFAULT_BYTES_MAX: Final = VectorSettings().search_bytes_max

_RING: Final = 1 << 8 * PARTITION_HASH_BYTES
# The average size of a sample of an index that is exactly at the limit.
_SAMPLE_BYTES: Final = 256 * 1024
_SAMPLES_MAX: Final = 400
# With a lower limit, reading up to it is quick enough.
_SAMPLED_BYTES_MIN: Final = 64 << 20
# The evidence at which a search is refused, and that at which it stops sampling and reads on.
_EVIDENCE_TO_REFUSE: Final = 1e9
_EVIDENCE_TO_READ_ON: Final = 0.01
# Less than 1, so that an empty sample does not cancel all the others.
_SAMPLE_WEIGHT: Final = 0.9

# The id of an index, and the first key of the range.
RangeId = tuple[int, bytes]


class SizeSamples:
    """Tests whether an index exceeds the limit, from the sizes of short ranges at random places of the ring.

    Each sample multiplies the evidence by a factor whose mean is at most 1 if the index fits. By Ville's inequality,
    the evidence against such an index reaches a billion in at most one of a billion searches, wherever its entries are.
    """

    def __init__(self, bytes_max: int, rng: random.Random, *, counts_entries: bool) -> None:
        self._width = _RING * _SAMPLE_BYTES // bytes_max
        self._rng = rng
        self._counts_entries = counts_entries
        self._evidence = 1.0
        self._samples = 0

    @property
    def is_exceeded(self) -> bool:
        return self._evidence >= _EVIDENCE_TO_REFUSE

    @property
    def is_done(self) -> bool:
        return not _EVIDENCE_TO_READ_ON < self._evidence < _EVIDENCE_TO_REFUSE or self._samples == _SAMPLES_MAX

    def draw_range(self) -> tuple[bytes, bytes]:
        """Return the range of the next sample. Reading only a part of it is safe, as that lowers the evidence."""
        start = self._rng.randrange(_RING - 1)
        end = min(start + self._width, _RING - 1)
        return start.to_bytes(PARTITION_HASH_BYTES), end.to_bytes(PARTITION_HASH_BYTES)

    def add(self, entries: int, size_bytes: int) -> None:
        size = entries * _ENTRY_BYTES_MIN if self._counts_entries else size_bytes
        self._evidence *= 1 - _SAMPLE_WEIGHT + _SAMPLE_WEIGHT * size / _SAMPLE_BYTES
        self._samples += 1


class SearchLimit:
    def __init__(self, bytes_max: int = _DEFAULT_BYTES_MAX, rng: random.Random | None = None) -> None:
        self._bytes_max = bytes_max
        self._rng = rng or random.Random(0)
        self._refused_until_s: dict[RangeId, float] = {}

    def is_exceeded(self, entries: int, size_bytes: int) -> bool:
        return max(size_bytes, entries * _ENTRY_BYTES_MIN) > self._bytes_max

    def samples_if_suspect(self, entries: int, size_bytes: int, last_key: bytes) -> SizeSamples | None:
        """Start sampling an index without a HASH attribute, if its entries up to `last_key` suggest too many."""
        size = max(size_bytes, entries * _ENTRY_BYTES_MIN)
        share_read = int.from_bytes(last_key[:PARTITION_HASH_BYTES]) / _RING
        if size <= self._bytes_max * share_read or self._bytes_max < _SAMPLED_BYTES_MIN:
            return None
        return SizeSamples(self._bytes_max, self._rng, counts_entries=size > size_bytes)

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
