"""Cancels a booking, and credits its price to the member's account."""

import time

import boto3

client = boto3.resource("dynamodb", region_name="us-east-1").meta.client


def refund(booking: str, member: str, cents: int) -> dict[str, str]:
    cancel = {"TableName": "Bookings", "Key": {"id": booking}, "ConditionExpression": "attribute_exists(id)"}
    credit = {
        "TableName": "Members",
        "Key": {"id": member},
        "UpdateExpression": "ADD credit :cents",
        "ExpressionAttributeValues": {":cents": cents},
    }
    for attempt in range(5):
        try:
            client.transact_write_items(TransactItems=[{"Delete": cancel}, {"Update": credit}])
        except client.exceptions.TransactionCanceledException as error:
            # Only a failed condition means that the booking has already been refunded.
            reasons = {reason["Code"] for reason in error.response["CancellationReasons"]}
            if "TransactionConflict" in reasons:
                time.sleep(0.02 * 2**attempt)
                continue
            if "ConditionalCheckFailed" not in reasons:
                raise
        return {"status": "ok"}
    raise TimeoutError("the account is busy")
