"""Where an acceptor of a strong table's journal lies: items of the cluster's table of jobs, in one partition. Pure."""

from __future__ import annotations

from typing import Final

from dynamo.keys import KeyAttribute, KeySchema
from dynamo.values import Item
from wire import catalog_pb2 as pb

SCHEMA: Final = KeySchema(KeyAttribute("kind", "S"), KeyAttribute("id", "S"))
HEAD: Final = "head"
# It has no entry: it stands for what the table held when it became global.
BASE_SLOT: Final = 1


def ordered_members(group: pb.GlobalTable) -> list[pb.Member]:
    """The three members, in an order that all of them agree on."""
    return sorted(group.members, key=lambda member: member.id)


def row_key(member_id: int, name: str) -> Item:
    """The key attributes of one of an acceptor's rows."""
    return {"kind": {"S": f"journal {member_id:016x}"}, "id": {"S": name}}
