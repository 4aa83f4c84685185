"""Gives each new customer one coupon."""

import secrets

import boto3

coupons = boto3.resource("dynamodb", region_name="us-east-1").Table("Coupons")


def welcome(customer: str) -> str:
    """Return the code of the customer's coupon."""
    if coupon := coupons.get_item(Key={"customer": customer}, ConsistentRead=True).get("Item"):
        return coupon["code"]
    code = secrets.token_hex(8)
    coupons.put_item(Item={"customer": customer, "code": code})  # bug: race
    return code
