"""The data that each released version was filled with, and the reads whose responses must never change."""

import base64
from collections.abc import Callable, Iterator
from typing import Any

import boto3  # type: ignore[import-untyped]
from botocore.config import Config  # type: ignore[import-untyped]

ENDPOINT = "http://127.83.19.1:8000"
REGIONS = ("us-east-1", "eu-west-1")
ORDERS = 240
ClientOf = Callable[[str], Any]


def client_of(region: str, service: str = "dynamodb") -> Any:
    """A client that retries while the cluster is starting."""
    return boto3.client(
        service,
        endpoint_url=ENDPOINT,
        region_name=region,
        aws_access_key_id="local",
        aws_secret_access_key="local",
        config=Config(retries={"total_max_attempts": 8, "mode": "standard"}, read_timeout=20),
    )


def _order(number: int) -> dict[str, Any]:
    item: dict[str, Any] = {
        "customer": {"S": f"customer-{number % 17}"},
        "number": {"N": str(number)},
        "state": {"S": ("open", "paid", "sent")[number % 3]},
        "total": {"N": f"{number * 7}.{number % 100:02}"},
        "lines": {
            "L": [{"M": {"article": {"S": f"a{line}"}, "count": {"N": str(line)}}} for line in range(number % 4)]
        },
        "paid": {"BOOL": number % 2 == 0},
        "note": {"NULL": True} if number % 5 else {"S": "ein Gruß, 日本, 😀"},
        "raw": {"B": bytes(range(number % 32))},
    }
    if number % 3 == 0:
        item["tags"] = {"SS": ["a", "b", f"c{number}"]}
        item["prices"] = {"NS": ["1", "2.5", "-3"]}
        item["blobs"] = {"BS": [b"\x00", b"\x01\xff"]}
    if number % 7 == 0:
        item["expires"] = {"N": "4102444800"}
    return item


def _key(number: int) -> dict[str, Any]:
    return {"customer": {"S": f"customer-{number % 17}"}, "number": {"N": str(number)}}


def _make_orders(client: Any) -> None:
    attributes = {"customer": "S", "number": "N", "state": "S", "total": "N"}
    client.create_table(
        TableName="Orders",
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": kind} for name, kind in attributes.items()],
        KeySchema=_keys("customer", "number"),
        LocalSecondaryIndexes=[
            {"IndexName": "by-total", "KeySchema": _keys("customer", "total"), "Projection": {"ProjectionType": "ALL"}}
        ],
        GlobalSecondaryIndexes=[
            {"IndexName": "by-state", "KeySchema": _keys("state", "total"), "Projection": {"ProjectionType": "ALL"}},
            {"IndexName": "keys", "KeySchema": _keys("state"), "Projection": {"ProjectionType": "KEYS_ONLY"}},
        ],
        Tags=[{"Key": "team", "Value": "shop"}],
    )
    client.get_waiter("table_exists").wait(TableName="Orders")


def _keys(partition: str, sort: str = "") -> list[dict[str, str]]:
    named = [{"AttributeName": partition, "KeyType": "HASH"}]
    return [*named, {"AttributeName": sort, "KeyType": "RANGE"}] if sort else named


def _make_simple(client: Any, name: str) -> None:
    client.create_table(
        TableName=name,
        BillingMode="PROVISIONED",
        ProvisionedThroughput={"ReadCapacityUnits": 5, "WriteCapacityUnits": 6},
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        KeySchema=_keys("id"),
    )
    client.get_waiter("table_exists").wait(TableName=name)


def fill(client_of: ClientOf) -> None:
    """Use each feature that stores its own kind of record."""
    east, west = (client_of(region) for region in REGIONS)
    _make_orders(east)
    for name in ("Gone", "Kept"):
        _make_simple(east, name)
    _make_simple(west, "Orders")
    for first in range(0, ORDERS, 20):
        puts = [{"PutRequest": {"Item": _order(number)}} for number in range(first, first + 20)]
        assert not east.batch_write_item(RequestItems={"Orders": puts})["UnprocessedItems"]
    for number in range(0, ORDERS, 11):
        east.update_item(
            TableName="Orders",
            Key=_key(number),
            UpdateExpression="SET #s = :s, #t = #t + :one REMOVE note",
            ConditionExpression="attribute_exists(customer)",
            ExpressionAttributeNames={"#s": "state", "#t": "total"},
            ExpressionAttributeValues={":s": {"S": "returned"}, ":one": {"N": "1"}},
        )
    for number in range(5, ORDERS, 13):
        east.delete_item(TableName="Orders", Key=_key(number))
    for number in range(30):
        east.put_item(TableName="Gone", Item={"id": {"S": str(number)}})
        west.put_item(TableName="Orders", Item={"id": {"S": str(number)}, "west": {"BOOL": True}})
    # One item near the limit: its record spans many blocks.
    east.put_item(TableName="Kept", Item={"id": {"S": "large"}, "text": {"S": "long " * 70_000}})
    east.update_time_to_live(TableName="Orders", TimeToLiveSpecification={"Enabled": True, "AttributeName": "expires"})
    east.delete_table(TableName="Gone")
    east.get_waiter("table_not_exists").wait(TableName="Gone")
    east.update_table(TableName="Kept", DeletionProtectionEnabled=True)


def fill_after_kill(client_of: ClientOf) -> None:
    """Writes that one node lacks when everything stops."""
    client = client_of(REGIONS[0])
    for number in range(ORDERS, ORDERS + 40):
        client.put_item(TableName="Orders", Item=_order(number))


def read_responses(client_of: ClientOf) -> dict[str, Any]:
    """Read all data and descriptions, in an order that does not depend on the partitioning."""
    east, west = (client_of(region) for region in REGIONS)
    found: dict[str, Any] = {
        "tables": {region: client_of(region).list_tables()["TableNames"] for region in REGIONS},
        "orders": scanned(east, TableName="Orders", ConsistentRead=True),
        "by customer, by total": [
            _plain(item)
            for customer in range(17)
            for item in _query(east, "by-total", "customer", f"customer-{customer}", ConsistentRead=True)
        ],
        "kept": scanned(east, TableName="Kept", ConsistentRead=True),
        "west": scanned(west, TableName="Orders", ConsistentRead=True),
        "time to live": east.describe_time_to_live(TableName="Orders")["TimeToLiveDescription"],
    }
    for state in ("open", "paid", "sent", "returned"):
        found[f"state {state}"] = [_plain(item) for item in _query(east, "by-state", "state", state)]
        found[f"keys {state}"] = _sorted(_query(east, "keys", "state", state))
    for region, name in ((REGIONS[0], "Orders"), (REGIONS[0], "Kept"), (REGIONS[1], "Orders")):
        table = client_of(region).describe_table(TableName=name)["Table"]
        kept = ("AttributeDefinitions", "KeySchema", "TableArn", "TableId", "TableStatus", "DeletionProtectionEnabled")
        found[f"{region} {name}"] = {member: table[member] for member in kept}
        found[f"{region} {name}"]["created"] = str(table["CreationDateTime"].timestamp())
        tags = client_of(region).list_tags_of_resource(ResourceArn=table["TableArn"])
        found[f"{region} {name}"]["tags"] = tags["Tags"]
    return found


def scanned(client: Any, **request: Any) -> list[Any]:
    """All items of a Scan, as sorted JSON values."""
    return _sorted(item for page in client.get_paginator("scan").paginate(**request) for item in page["Items"])


def _query(client: Any, index: str, attribute: str, value: str, **request: Any) -> Iterator[dict[str, Any]]:
    pages = client.get_paginator("query").paginate(
        TableName="Orders",
        IndexName=index,
        KeyConditionExpression="#k = :k",
        ExpressionAttributeNames={"#k": attribute},
        ExpressionAttributeValues={":k": {"S": value}},
        **request,
    )
    for page in pages:
        yield from page["Items"]


def _sorted(items: Iterator[dict[str, Any]]) -> list[Any]:
    return sorted((_plain(item) for item in items), key=str)


def _plain(value: Any) -> Any:
    """Convert to JSON values. Sets are sorted, because the order of their members is not guaranteed."""
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, dict):
        return {
            name: sorted((_plain(entry) for entry in member), key=str) if name in ("SS", "NS", "BS") else _plain(member)
            for name, member in sorted(value.items())
        }
    return [_plain(element) for element in value] if isinstance(value, list) else value
