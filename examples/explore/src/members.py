"""Finds the member who is calling the help desk."""

import boto3
from boto3.dynamodb.conditions import Attr

members = boto3.resource("dynamodb", region_name="us-east-1").Table("Members")


def with_phone(phone: str) -> str | None:
    has_phone = Attr("phone").eq(phone)
    page = members.scan(FilterExpression=has_phone, Limit=1, ConsistentRead=True)  # bug: limit-before-filter
    return page["Items"][0]["id"] if page["Items"] else None
