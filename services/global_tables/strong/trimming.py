"""Decides how much of a journal can be trimmed. Pure.

Invariant: an entry is trimmed only after two replicas have applied it, so losing any one region loses no write.
"""

from collections.abc import Container, Sequence
from typing import Final

from services.global_tables.strong.proposer import JOURNAL_BYTES_MAX
from wire import journal_pb2 as pb

# The journal size that is retained for a lagging third replica. Beyond it, that replica needs a full copy. A reachable
# replica gets a much higher limit, because it may already be copying.
UNREACHABLE_BYTES_MAX: Final = 256 * 1024 * 1024
BEHIND_BYTES_MAX: Final = JOURNAL_BYTES_MAX // 2


def slot_to_trim(heads: Sequence[pb.JournalHead], replica_members: Sequence[int], unreachable: Container[int]) -> int:
    """Return the highest slot that can be trimmed, based on each member's last known head, which may be stale."""
    by_progress = sorted(replica_members, key=lambda index: heads[index].applied_slot)
    bytes_max = UNREACHABLE_BYTES_MAX if by_progress[0] in unreachable else BEHIND_BYTES_MAX
    size_bytes = max((head.size_bytes for index, head in enumerate(heads) if index not in unreachable), default=0)
    waited_for = by_progress[0 if size_bytes < bytes_max else -2]
    return min(heads[waited_for].applied_slot, max(head.forgotten_slot for head in heads))
