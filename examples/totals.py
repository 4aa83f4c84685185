"""Keeps a running total for each customer: `trizone trigger add Orders examples/totals.py:handler`.

Each order has a `customer` and an `amount`. The Totals table has the string key `pk`. A record may be delivered twice,
so one transaction updates both the total and a marker that stores the sequence number of the order's last counted
change. This works because an item's sequence numbers always increase.
"""

from __future__ import annotations

import json
from collections import defaultdict
from decimal import Decimal
from typing import Any

import boto3

TOTALS = "Totals"
# Trizone sets the endpoint, region and credentials in the function's environment.
dynamodb = boto3.client("dynamodb")


def handler(event: dict[str, Any], _context: object) -> None:
    """Apply new, changed and deleted orders to the totals."""
    for record in event["Records"]:
        change = record["dynamodb"]
        additions = [addition(customer, amount) for customer, amount in differences(change).items()]
        try:
            dynamodb.transact_write_items(TransactItems=[mark(change), *additions])
        except dynamodb.exceptions.TransactionCanceledException as error:
            # A failed condition means that the change was already counted. Other errors cause a retry of the batch.
            if error.response["CancellationReasons"][0]["Code"] != "ConditionalCheckFailed":
                raise
    print(f"changes counted: {len(event['Records'])}")


def differences(change: dict[str, Any]) -> dict[str, Decimal]:
    """Return the change in each customer's total. An order that moves to another customer affects two totals."""
    found: dict[str, Decimal] = defaultdict(Decimal)
    for image, sign in (("OldImage", -1), ("NewImage", 1)):
        match change.get(image):
            case {"customer": {"S": customer}, "amount": {"N": amount}}:
                found[customer] += sign * Decimal(amount)
    return found


def mark(change: dict[str, Any]) -> dict[str, Any]:
    """Build the action that updates the marker. It fails if this change has already been counted."""
    number = {"N": change["SequenceNumber"]}
    return {
        "Put": {
            "TableName": TOTALS,
            "Item": {"pk": {"S": f"order#{json.dumps(change['Keys'], sort_keys=True)}"}, "counted": number},
            "ConditionExpression": "attribute_not_exists(counted) OR counted < :number",
            "ExpressionAttributeValues": {":number": number},
        }
    }


def addition(customer: str, amount: Decimal) -> dict[str, Any]:
    """Build the action that adds an amount to a customer's total."""
    return {
        "Update": {
            "TableName": TOTALS,
            "Key": {"pk": {"S": f"customer#{customer}"}},
            "UpdateExpression": "ADD amount :amount",
            "ExpressionAttributeValues": {":amount": {"N": str(amount)}},
        }
    }
