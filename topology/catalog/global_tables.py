"""Queries on a global table's membership, as recorded by the local member (`group.own_id`)."""

from collections.abc import Iterable
from typing import Final

from wire import catalog_pb2 as pb

# The kind of the job that replicates a member's writes.
REPLICATION: Final = "replication"
# The maximum number of members in all departure records together. Every change of the catalog carries them.
DEPARTED_MEMBERS_MAX: Final = 1024


def job_id_of(group: pb.GlobalTable) -> str:
    """Return the id of the local member's replication job."""
    return f"{group.own_id:016x}"


def outbox_name(group: pb.GlobalTable) -> str:
    """Return the consumer name of the hidden stream that records the local member's writes."""
    return f"{REPLICATION} {job_id_of(group)}"


def peers_of(group: pb.GlobalTable) -> list[pb.Member]:
    """Return the other current members that hold a replica of the table, which excludes a witness."""
    return [
        one for one in group.members if one.id != group.own_id and one.state != pb.MEMBER_GONE and not one.is_witness
    ]


def epoch_of(group: pb.GlobalTable) -> int:
    """Return the membership epoch, which increases each time a member has left."""
    return sum(member.state == pb.MEMBER_GONE for member in group.members)


def find_member(group: pb.GlobalTable, member_id: int) -> pb.Member | None:
    """Return the member with this id, even if it has left, or None."""
    return next((one for one in group.members if one.id == member_id), None)


def own_member(group: pb.GlobalTable) -> pb.Member:
    (own,) = [one for one in group.members if one.id == group.own_id]
    return own


def others_of(group: pb.GlobalTable) -> list[pb.Member]:
    """Return the other current members, including a witness."""
    return [one for one in group.members if one.id != group.own_id and one.state != pb.MEMBER_GONE]


def is_changing(group: pb.GlobalTable | None) -> bool:
    """Whether the local member is leaving, or is still adding or removing another member."""
    return group is not None and (
        own_member(group).state == pb.MEMBER_LEAVING
        or any(
            group.own_id == (one.source_id if one.state == pb.MEMBER_CREATING else one.remover_id)
            for one in others_of(group)
        )
    )


def replicas_of(group: pb.GlobalTable) -> dict[str, pb.Member]:
    """Return the replicas by region, including the local one.

    If a region has two members, the one in the later state wins. The order is CREATING, ACTIVE, LEAVING, GONE.
    """
    replicas = sorted([own_member(group), *peers_of(group)], key=lambda one: (one.region, one.state))
    return {one.region: one for one in replicas}


def find_departure(departures: Iterable[pb.GlobalTable], member_id: int) -> pb.GlobalTable | None:
    """Return the membership as it was recorded when the given member left, or None."""
    return next((one for one in departures if one.own_id == member_id), None)


def add_departure(catalog: pb.Catalog, group: pb.GlobalTable) -> None:
    """Record that the local member has left, and evict the oldest departure records if there are too many."""
    catalog.departures.add(id=group.id, own_id=group.own_id, members=group.members, is_strong=group.is_strong)
    while sum(len(one.members) for one in catalog.departures) > DEPARTED_MEMBERS_MAX:
        del catalog.departures[0]
