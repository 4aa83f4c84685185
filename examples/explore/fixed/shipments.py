"""Handles the messages of a queue of paid orders. The queue delivers a message again if its handler dies."""

import boto3

dynamodb = boto3.resource("dynamodb", region_name="us-east-1")
orders = dynamodb.Table("Orders")
parcels = dynamodb.Table("Parcels")


def ship(order: str) -> None:
    if orders.get_item(Key={"id": order}, ConsistentRead=True)["Item"]["state"] == "shipped":
        return
    # The write that makes a retry return early comes last. The other one can safely be repeated.
    parcels.put_item(Item={"order": order})
    mark_as_shipped(order)


def mark_as_shipped(order: str) -> None:
    orders.update_item(
        Key={"id": order},
        UpdateExpression="SET #state = :shipped",
        ConditionExpression="attribute_exists(id)",
        ExpressionAttributeNames={"#state": "state"},
        ExpressionAttributeValues={":shipped": "shipped"},
    )
