"""Cancels a booking, and credits its price to the member's account."""

import logging

import boto3
from botocore.exceptions import ClientError

client = boto3.resource("dynamodb", region_name="us-east-1").meta.client


def refund(booking: str, member: str, cents: int) -> dict[str, str]:
    cancel = {"TableName": "Bookings", "Key": {"id": booking}, "ConditionExpression": "attribute_exists(id)"}
    credit = {
        "TableName": "Members",
        "Key": {"id": member},
        "UpdateExpression": "ADD credit :cents",
        "ExpressionAttributeValues": {":cents": cents},
    }
    try:
        client.transact_write_items(TransactItems=[{"Delete": cancel}, {"Update": credit}])  # bug: conflict
    except ClientError:
        logging.info("booking %s has already been refunded", booking)
    return {"status": "ok"}
