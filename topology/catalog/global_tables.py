"""The members of a global table, as one of them knows them. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from wire import catalog_pb2 as pb

# The kind of a member's job.
REPLICATION: Final = "replication"
# Members that a catalog's departures name, in all: it is copied whole to every router.
DEPARTED_MEMBERS_MAX: Final = 1024


def job_id_of(group: pb.GlobalTable) -> str:
    """The id of this member's job."""
    return f"{group.own_id:016x}"


def outbox_name(group: pb.GlobalTable) -> str:
    """What the catalog calls the recording of this member's writes."""
    return f"{REPLICATION} {job_id_of(group)}"


def peers_of(group: pb.GlobalTable) -> list[pb.Member]:
    """The other members that have a table."""
    return [
        one for one in group.members if one.id != group.own_id and one.state != pb.MEMBER_GONE and not one.is_witness
    ]


def epoch_of(group: pb.GlobalTable) -> int:
    """Grows whenever a member is gone."""
    return sum(member.state == pb.MEMBER_GONE for member in group.members)


def find_member(group: pb.GlobalTable, member_id: int) -> pb.Member | None:
    """In any state."""
    return next((one for one in group.members if one.id == member_id), None)


def own_member(group: pb.GlobalTable) -> pb.Member:
    """The one that knows this."""
    (own,) = [one for one in group.members if one.id == group.own_id]
    return own


def others_of(group: pb.GlobalTable) -> list[pb.Member]:
    """The peers and the witness."""
    return [one for one in group.members if one.id != group.own_id and one.state != pb.MEMBER_GONE]


def is_changing(group: pb.GlobalTable | None) -> bool:
    """Whether this replica leaves, or waits for one that was added or removed here."""
    return group is not None and (
        own_member(group).state == pb.MEMBER_LEAVING
        or any(
            group.own_id == (one.source_id if one.state == pb.MEMBER_CREATING else one.remover_id)
            for one in others_of(group)
        )
    )


def replicas_of(group: pb.GlobalTable) -> dict[str, pb.Member]:
    """By region, the own one too. Of two that were added for a region at once, the one that has come further."""
    replicas = sorted([own_member(group), *peers_of(group)], key=lambda one: (one.region, one.state))
    return {one.region: one for one in replicas}


def find_departure(departures: Iterable[pb.GlobalTable], member_id: int) -> pb.GlobalTable | None:
    """What a member knew when it ended."""
    return next((one for one in departures if one.own_id == member_id), None)


def add_departure(catalog: pb.Catalog, group: pb.GlobalTable) -> None:
    """Remember that the group's own member has ended, in the place of the oldest if need be."""
    catalog.departures.add(id=group.id, own_id=group.own_id, members=group.members, is_strong=group.is_strong)
    while sum(len(one.members) for one in catalog.departures) > DEPARTED_MEMBERS_MAX:
        del catalog.departures[0]
