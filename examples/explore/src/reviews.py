"""Collects the ratings of a book."""

import boto3

books = boto3.resource("dynamodb", region_name="us-east-1").Table("Books")


def rate(title: str, stars: int) -> float:
    """Return the book's average rating."""
    book = books.get_item(Key={"title": title}, ConsistentRead=True)["Item"]
    book["ratings"].append(stars)
    books.put_item(Item=book)  # bug: race
    return float(sum(book["ratings"]) / len(book["ratings"]))
