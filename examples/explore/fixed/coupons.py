"""Gives each new customer one coupon."""

import secrets

import boto3

coupons = boto3.resource("dynamodb", region_name="us-east-1").Table("Coupons")


def welcome(customer: str) -> str:
    """Return the code of the customer's coupon."""
    # The check and the write are one request, so no other call can come between them.
    response = coupons.update_item(
        Key={"customer": customer},
        UpdateExpression="SET code = if_not_exists(code, :code)",
        ExpressionAttributeValues={":code": secrets.token_hex(8)},
        ReturnValues="ALL_NEW",
    )
    return response["Attributes"]["code"]
