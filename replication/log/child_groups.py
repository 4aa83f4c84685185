"""Starts the log of a child group, which is created by an entry in its parent group's log.

Every voter that applies that entry writes the same initial state, so the child begins as if all its voters had
installed one snapshot (docs/decisions/0042).
"""

from collections.abc import Iterable

from replication.log.group_records import put_membership
from replication.log.journal import GroupJournal, put_base, put_hard_state
from replication.log.marks import clear_mark, mark_rebuilding
from replication.log.records import lost_tail_key, membership_key
from replication.membership import first_membership
from replication.ports import Family, Store


def can_create_group(store: Store, group_id: int, parent: GroupJournal, index: int) -> bool:
    """Whether this node may create the child group `group_id` for the split at `index` of the parent's log.

    It may not if it has ever had the child group, or if the log of an earlier, deleted replica of the parent on this
    node had reached `index`.
    """
    return store.get(Family.META, membership_key(group_id)) is None and not parent.previous_replica_reached(index)


def create_group(
    store: Store, group_id: int, parent: GroupJournal, index: int, term: int, voters: Iterable[str]
) -> None:
    """Add to the batch an empty log that follows the parent's entry at `index`, for a split in `term`."""
    put_membership(store, group_id, first_membership(voters))
    # A child that starts from an entry before the split must not claim the split's term in an election.
    if parent.first_index <= index <= parent.last_index:
        put_base(store, group_id, index, parent.term_at(index), parent.checksum_at(index))
    else:
        put_base(store, group_id, index, term, 0)
    put_hard_state(store, group_id, term, None)
    inherit_mark(store, group_id, parent)


def inherit_mark(store: Store, group_id: int, parent: GroupJournal) -> None:
    """Copy the parent's rebuild marks to the child group. Valid only until the parent has applied the split.

    A rebuild ends only after the parent has applied everything that was committed when the disk was lost. So if the
    parent is not being rebuilt, the split came after the loss, and the lost disk cannot have voted in the child group.
    """
    clear_mark(store, group_id)
    if parent.rebuild_nonce is not None:
        mark_rebuilding(store, [group_id], parent.rebuild_nonce)
    if parent.has_lost_tail:
        store.put(Family.META, lost_tail_key(group_id), b"")
