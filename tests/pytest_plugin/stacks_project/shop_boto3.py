"""The shop with boto3, and its four bugs."""

import boto3

table = boto3.resource("dynamodb", region_name="us-east-1").Table("shop")


def like(key):
    post = table.get_item(Key={"id": key}, ConsistentRead=True)["Item"]
    table.put_item(Item=post | {"amount": post["amount"] + 1})  # bug: race


def pay(key, amount, payment):
    change = {"UpdateExpression": "ADD amount :amount", "ExpressionAttributeValues": {":amount": amount}}
    table.update_item(Key={"id": key}, **change)  # bug: lost-response


def list_all():
    return sorted(item["id"] for item in table.scan(ConsistentRead=True)["Items"])  # bug: short-page


def ship(key):
    try:
        table.update_item(
            Key={"id": key},
            UpdateExpression="SET stage = :shipped",
            ConditionExpression="stage = :paid",
            ExpressionAttributeValues={":shipped": "shipped", ":paid": "paid"},
        )
    except table.meta.client.exceptions.ConditionalCheckFailedException:
        return
    table.put_item(Item={"id": f"shipment of {key}"})  # bug: crash
