"""Finds the member who is calling the help desk."""

import boto3
from boto3.dynamodb.conditions import Attr

members = boto3.resource("dynamodb", region_name="us-east-1").Table("Members")


def with_phone(phone: str) -> str | None:
    # A Limit counts the items that are read, not those that match. Any page can be empty.
    pages = members.meta.client.get_paginator("scan").paginate(
        TableName=members.name, FilterExpression=Attr("phone").eq(phone), ConsistentRead=True
    )
    return next((item["id"] for page in pages for item in page["Items"]), None)
