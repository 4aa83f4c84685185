"""The shop with boto3, without bugs."""

from contextlib import suppress

import boto3

table = boto3.resource("dynamodb", region_name="us-east-1").Table("fixed")
Refused = table.meta.client.exceptions.ConditionalCheckFailedException


def like(key):
    post = table.get_item(Key={"id": key}, ConsistentRead=True)["Item"]
    table.update_item(
        Key={"id": key},
        UpdateExpression="SET amount = :new",
        ConditionExpression="amount = :old",
        ExpressionAttributeValues={":old": post["amount"], ":new": post["amount"] + 1},
    )


def pay(key, amount, payment):
    with suppress(Refused):
        table.update_item(
            Key={"id": key},
            UpdateExpression="ADD amount :amount, payments :payments",
            ConditionExpression="NOT contains(payments, :payment)",
            ExpressionAttributeValues={":amount": amount, ":payments": {payment}, ":payment": payment},
        )


def list_all():
    pages = [table.scan(ConsistentRead=True)]
    while "LastEvaluatedKey" in pages[-1]:
        pages.append(table.scan(ConsistentRead=True, ExclusiveStartKey=pages[-1]["LastEvaluatedKey"]))
    return sorted(item["id"] for page in pages for item in page["Items"])


def ship(key):
    table.update_item(
        Key={"id": key},
        UpdateExpression="SET stage = :shipped",
        ConditionExpression="stage IN (:paid, :shipped)",
        ExpressionAttributeValues={":shipped": "shipped", ":paid": "paid"},
    )
    table.put_item(Item={"id": f"shipment of {key}"})
