"""Turns parts of a TableDescription back into the members of a CreateTable request. Pure."""

from __future__ import annotations

from runtime.json_type import Json

INDEX_MEMBERS = ("LocalSecondaryIndexes", "GlobalSecondaryIndexes")


def picked(source: Json, *names: str) -> Json:
    """Those of these members that it has."""
    return {name: source[name] for name in names if name in source}


def throughput_of(described: Json) -> Json:
    """Of the description of a table or an index, as a request says it."""
    found = picked(described, "ProvisionedThroughput", "OnDemandThroughput")
    if units := found.get("ProvisionedThroughput"):
        found["ProvisionedThroughput"] = picked(units, "ReadCapacityUnits", "WriteCapacityUnits")
    return found


def indexes_of(table: Json, member: str) -> list[Json]:
    """Those of a table's description that are to stay, as a request says them."""
    staying = [index for index in table.get(member, ()) if index.get("IndexStatus") != "DELETING"]
    return [picked(index, "IndexName", "KeySchema", "Projection") | throughput_of(index) for index in staying]
