"""What the sites' middleware does if a header asks for it, and the functions that test it."""

import time

import boto3
from boto3.dynamodb.conditions import Attr

LEASE_S = 60
table = boto3.resource("dynamodb", region_name="us-east-1").Table("visits")


def count(visitor):
    visits = table.get_item(Key={"id": visitor}, ConsistentRead=True).get("Item", {"id": visitor, "visits": 0})
    table.put_item(Item=visits | {"visits": visits["visits"] + 1})  # bug: race


def claim(key):
    """Return whether this is the first request with an idempotency key."""
    lease = {"id": key, "expires": int(time.time()) + LEASE_S}
    try:
        table.put_item(Item=lease, ConditionExpression=Attr("id").not_exists())
    except table.meta.client.exceptions.ConditionalCheckFailedException:
        return False
    return True


def complete(key):
    table.put_item(Item={"id": key})


def rename(key, name):
    """This would lose a change in a race, but its route requires an idempotency key."""
    item = table.get_item(Key={"id": key}, ConsistentRead=True).get("Item", {"id": key, "names": []})
    table.put_item(Item=item | {"names": [*item["names"], name]})


def first_page():
    page = table.scan(ConsistentRead=True)  # bug: short-page
    return {"items": [item["stage"] for item in page["Items"]], "is_last": "LastEvaluatedKey" not in page}


def page_with_token():
    page = table.scan(ConsistentRead=True)
    return {"items": [item["id"] for item in page["Items"]], "next": page.get("LastEvaluatedKey")}
