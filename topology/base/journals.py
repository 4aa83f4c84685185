"""The keys of a strongly consistent global table's journal, which is stored in one partition of the jobs table."""

from typing import Final

from dynamo.keys import KeyAttribute, KeySchema
from dynamo.values import Item
from wire import catalog_pb2 as pb

SCHEMA: Final = KeySchema(KeyAttribute("kind", "S"), KeyAttribute("id", "S"))
HEAD: Final = "head"
# This slot has no entry. It represents the contents of the table at the time it became global.
BASE_SLOT: Final = 1


def ordered_members(group: pb.GlobalTable) -> list[pb.Member]:
    """Return the three members in an order that is the same in every region."""
    return sorted(group.members, key=lambda member: member.id)


def row_key(member_id: int, name: str) -> Item:
    """Return the primary key of one of an acceptor's rows."""
    return {"kind": {"S": f"journal {member_id:016x}"}, "id": {"S": name}}
