"""Merges the membership state that global table members exchange, and derives its effects on the local table. Pure.

Invariants: a member's state only moves forward, so it is safe for messages to be delayed, duplicated or lost. A member
is ACTIVE only once its table is serving. A table that has served requests is deleted only at a client's request.
"""

from collections.abc import Callable, Iterator, Set
from copy import deepcopy

import orjson

from router.operations.replicas.descriptions import DISASSOCIATION_PROTECTION, FAILED_REPLICAS
from router.operations.replicas.shared_settings import join_settings
from topology.catalog.global_tables import find_member, others_of, own_member, peers_of
from topology.catalog.tables import DELETING, TableInfo
from wire import catalog_pb2 as pb

# Modifies the group in place.
Edit = Callable[[pb.GlobalTable], None]


def merge_member(group: pb.GlobalTable, received: pb.Member) -> None:
    """Merge a member's state into `group`. For a known member, `received` needs only the id and changed fields."""
    known = find_member(group, received.id)
    if known is None:
        group.members.append(received)
        return
    for field, value in received.ListFields():
        if field.name == "lost_by":
            known.lost_by[:] = sorted({*known.lost_by, *value})
        else:
            setattr(known, field.name, max(value, getattr(known, field.name)))


def lost_leaver_updates(group: pb.GlobalTable, lost_ids: Set[int], *, is_unreached: bool) -> list[pb.Member]:
    """Return the updates that mark the leaving peers in `lost_ids` as unreachable, or as gone.

    A peer's `lost_by` lists the members that once failed to reach it, but their links may have healed since. A peer is
    therefore marked as gone only with `is_unreached`, which means that no remaining member had contact with the leaving
    peers during the whole waiting period.
    """
    # Unreachable ACTIVE peers must agree too, because this member may be the one that is cut off.
    heirs = {one.id for one in heirs_of(group)}
    updates = []
    for one in peers_of(group):
        if one.state == pb.MEMBER_LEAVING and one.id in lost_ids:
            is_gone = is_unreached and heirs <= {*one.lost_by}
            updates.append(pb.Member(id=one.id, lost_by=[group.own_id], state=pb.MEMBER_GONE if is_gone else one.state))
    return updates


def heirs_of(group: pb.GlobalTable) -> list[pb.Member]:
    """Return the heirs: the ACTIVE peers, to which a leaving member hands over its writes."""
    return [one for one in peers_of(group) if one.state == pb.MEMBER_ACTIVE]


def has_hand_over(group: pb.GlobalTable) -> bool:
    """Whether a member is leaving the global table, and must first send its last writes to the other members."""
    return not group.is_strong and any(one.state == pb.MEMBER_LEAVING for one in group.members)


def contact_step_ms(leave_wait_ms: int) -> int:
    """Return the minimum interval between two updates by `record_contact`. Each update costs a catalog command."""
    return leave_wait_ms // 8


def record_contact(group: pb.GlobalTable, peer_id: int, now_ms: int, leave_wait_ms: int) -> None:
    """Record the time of contact with a peer, if one side is leaving and the other is ACTIVE."""
    peer = find_member(group, peer_id)
    if (
        peer is None
        or group.is_strong
        or {own_member(group).state, peer.state} != {pb.MEMBER_ACTIVE, pb.MEMBER_LEAVING}
    ):
        return
    if abs(now_ms - group.hand_over_contact_ms) >= contact_step_ms(leave_wait_ms):
        group.hand_over_contact_ms = now_ms


def merge_group(group: pb.GlobalTable, received: pb.GlobalTable) -> None:
    """Merge another member's view into `group`. The view of a member that is already gone is ignored."""
    sender = own_member(received)
    lineage = (find_member(group, one.id) for one in _chain(received, sender, lambda one: one.source_id))
    nearest = next((one for one in lineage if one is not None), None)
    if received.id != group.id or nearest is None:
        return
    if nearest.state != pb.MEMBER_GONE:
        for member in received.members:
            merge_member(group, member)
        join_settings(group, received.settings)
    elif nearest.id != sender.id:
        # The sender was added by a region that is now gone. No tombstones were kept for it, so it cannot converge.
        merge_member(group, sender)
        merge_member(group, pb.Member(id=sender.id, state=pb.MEMBER_GONE, keeps_table=True))


def _chain(group: pb.GlobalTable, first: pb.Member, next_id: Callable[[pb.Member], int]) -> Iterator[pb.Member]:
    member: pb.Member | None = first
    for _ in group.members:
        if member is not None:
            yield member
            member = find_member(group, next_id(member))


def group_of(table: TableInfo) -> pb.GlobalTable:
    """Return a copy of the table's GlobalTable message, with the local member's state advanced to match the table's."""
    assert table.global_table is not None
    group = deepcopy(table.global_table)
    own = own_member(group)
    if table.state == DELETING:
        own.state = max(own.state, pb.MEMBER_LEAVING)
    elif table.is_active and own.is_copied:
        own.state = max(own.state, pb.MEMBER_ACTIVE)
    return group


def next_membership(table: TableInfo, edit: Edit) -> pb.SetMembership | None:
    """Return the catalog command that applies `edit` and the resulting state changes, or None if nothing changes."""
    group = group_of(table)
    sourced = {one.id for one in others_of(group) if one.source_id == group.own_id}
    edit(group)
    _derive_states(table, group)
    if group == table.global_table:
        return None
    own, settings = own_member(group), dict(table.settings)
    failed = settings.pop(FAILED_REPLICAS, {})
    failed = failed | {one.region: one.failure for one in group.members if one.failure and one.id in sourced}
    # Clear a failure if another region has since added that replica, or it would reappear after the replica's removal.
    made = {one.region for one in heirs_of(group)}
    if failed := {region: why for region, why in failed.items() if region not in made}:
        settings[FAILED_REPLICAS] = failed
    if own.state == pb.MEMBER_GONE:
        settings.pop(DISASSOCIATION_PROTECTION, None)
    # The survivor of a strong table may need the other members until it has sealed the journal.
    is_out = own.state >= (pb.MEMBER_GONE if group.is_strong else pb.MEMBER_LEAVING)
    return pb.SetMembership(
        table_id=table.table_id,
        if_revision=table.revision,
        group=group,
        deletes_table=is_out and not (own.keeps_table and table.is_active),
        settings_json=orjson.dumps(settings),
    )


def _derive_states(table: TableInfo, group: pb.GlobalTable) -> None:
    own = own_member(group)
    if own.state == pb.MEMBER_CREATING:
        can_be_filled = any(one.is_copied or one.state != pb.MEMBER_CREATING for one in peers_of(group))
        if not own.is_copied and not can_be_filled:
            own.state = pb.MEMBER_GONE
    elif own.state == pb.MEMBER_ACTIVE:
        if not others_of(group) and not group.is_legacy:
            own.state, own.keeps_table = pb.MEMBER_GONE, True
        elif group.is_strong and not own.source_id and any(one.failure for one in group.members):
            for other in others_of(group):
                other.state, other.remover_id = pb.MEMBER_LEAVING, own.id
    elif table.is_active:
        # If regions removed each other, each of them intended to keep the data.
        is_mutual = any(one.remover_id == own.id for one in _chain(group, own, lambda one: one.remover_id))
        own.keeps_table |= is_mutual or bool(table.settings.get("DeletionProtectionEnabled"))
