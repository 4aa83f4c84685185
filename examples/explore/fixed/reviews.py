"""Collects the ratings of a book."""

import uuid

import boto3
from boto3.dynamodb.conditions import Attr

books = boto3.resource("dynamodb", region_name="us-east-1").Table("Books")


def rate(title: str, stars: int) -> float:
    """Return the book's average rating."""
    version = uuid.uuid4().hex
    for _ in range(5):
        book = books.get_item(Key={"title": title}, ConsistentRead=True)["Item"]
        book["ratings"].append(stars)
        # The SDK's retry after a lost response finds the version that its first attempt wrote.
        is_unchanged = Attr("version").is_in([book["version"], version])
        try:
            books.put_item(Item=book | {"version": version}, ConditionExpression=is_unchanged)
        except books.meta.client.exceptions.ConditionalCheckFailedException:
            continue
        return float(sum(book["ratings"]) / len(book["ratings"]))
    raise TimeoutError("too many readers are rating this book")
