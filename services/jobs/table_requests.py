"""Turns parts of a TableDescription back into the members of a CreateTable request. Pure."""

from runtime.json_type import Json

INDEX_MEMBERS = ("LocalSecondaryIndexes", "GlobalSecondaryIndexes", "VectorIndexes")
# The members that define an index of any kind, without its throughput.
INDEX_DEFINITION = (
    *("IndexName", "KeySchema", "Projection"),
    *("VectorAttribute", "Dimensions", "DistanceFunction", "SearchSchema"),
)


def picked(source: Json, *names: str) -> Json:
    return {name: source[name] for name in names if name in source}


def throughput_of(described: Json) -> Json:
    """Return the throughput members of a table or index description, in the form of a request."""
    found = picked(described, "ProvisionedThroughput", "OnDemandThroughput")
    if units := found.get("ProvisionedThroughput"):
        found["ProvisionedThroughput"] = picked(units, "ReadCapacityUnits", "WriteCapacityUnits")
    return found


def indexes_of(table: Json, member: str) -> list[Json]:
    """Return the indexes under `member` that are not being deleted, in the form of a request."""
    staying = [index for index in table.get(member, ()) if index.get("IndexStatus") != "DELETING"]
    return [picked(index, *INDEX_DEFINITION) | throughput_of(index) for index in staying]
