"""boto3's resource interface creates a table with indexes, uses it and deletes it."""

from decimal import Decimal
from typing import Any

import boto3
import pytest
from boto3.dynamodb.conditions import Attr, Key
from refusals import refused
from table_builder import GlobalIndex, LocalIndex, table_definition, wait_active

from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster


def make_songs(resource: Any, name: str) -> Any:
    indexes = LocalIndex("by_year", "artist, year N"), GlobalIndex("by_genre", "genre, plays N", "KEYS_ONLY")
    table = resource.create_table(**table_definition(name, "artist, song", *indexes))
    # The resource's waiter would sleep for 20 seconds if the table were not ACTIVE yet.
    wait_active(resource.meta.client, name)
    table.wait_until_exists()
    return table


def test_boto3_resource_creates_uses_and_deletes_a_table(secure_environment: dict[str, str], table: str) -> None:
    resource = boto3.resource(
        "dynamodb",
        endpoint_url=secure_environment["AWS_ENDPOINT_URL"],
        verify=secure_environment.get("AWS_CA_BUNDLE"),
        region_name="us-east-1",
        aws_access_key_id=secure_environment["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=secure_environment["AWS_SECRET_ACCESS_KEY"],
    )
    songs = make_songs(resource, table)
    try:
        write_and_read(songs)
        batches_and_scans(resource, songs)
        statements(resource, table)
        transactions(resource, table)
    finally:
        songs.delete()
        songs.wait_until_not_exists()


def write_and_read(songs: Any) -> None:
    """Put, update, get, query by every index, conditions."""
    songs.put_item(Item={"artist": "ann", "song": "one", "year": 2001, "genre": "pop", "plays": 5, "tags": {"a", "b"}})
    songs.put_item(Item={"artist": "ann", "song": "two", "year": 1999, "genre": "pop", "plays": 50})
    songs.put_item(Item={"artist": "bob", "song": "three", "year": 2010, "rating": Decimal("4.5"), "cover": b"\x00"})
    with refused("ConditionalCheckFailedException"):
        songs.put_item(Item={"artist": "ann", "song": "one"}, ConditionExpression=Attr("artist").not_exists())
    changed = songs.update_item(
        Key={"artist": "ann", "song": "one"},
        UpdateExpression="SET plays = plays + :n REMOVE tags",
        ConditionExpression=Attr("plays").lt(10),
        ExpressionAttributeValues={":n": 60},
        ReturnValues="UPDATED_NEW",
    )
    assert changed["Attributes"] == {"plays": 65}
    found = songs.get_item(Key={"artist": "bob", "song": "three"}, ConsistentRead=True)["Item"]
    assert (found["rating"], bytes(found["cover"])) == (Decimal("4.5"), b"\x00")

    by_key = songs.query(KeyConditionExpression=Key("artist").eq("ann") & Key("song").begins_with("t"))
    assert [item["song"] for item in by_key["Items"]] == ["two"]
    by_year = songs.query(IndexName="by_year", KeyConditionExpression=Key("artist").eq("ann"), ConsistentRead=True)
    assert [item["song"] for item in by_year["Items"]] == ["two", "one"]
    genre = Key("genre").eq("pop") & Key("plays").gt(1)

    def plays_by_genre() -> list[tuple[str, int]]:
        items = songs.query(IndexName="by_genre", KeyConditionExpression=genre, ScanIndexForward=False)["Items"]
        return [(item["song"], item["plays"]) for item in items]

    wait_until(lambda: plays_by_genre() == [("one", 65), ("two", 50)], timeout_s=20, what="the global index")


def batches_and_scans(resource: Any, songs: Any) -> None:
    """The batch writer, a batch read, and a paginated scan."""
    with songs.batch_writer() as batch:
        for number in range(60):
            batch.put_item(Item={"artist": "many", "song": f"song {number:02}", "year": 1900 + number})
        batch.delete_item(Key={"artist": "bob", "song": "three"})
    keys = [{"artist": "many", "song": f"song {number:02}"} for number in range(40)]
    read = resource.batch_get_item(RequestItems={songs.name: {"Keys": keys, "ConsistentRead": True}})
    assert len(read["Responses"][songs.name]) == 40
    pages = songs.meta.client.get_paginator("scan").paginate(
        TableName=songs.name,
        FilterExpression=Attr("year").gte(1930),
        ConsistentRead=True,
        PaginationConfig={"PageSize": 7},
    )
    assert sum(page["Count"] for page in pages) == 30 + 2


def statements(resource: Any, table: str) -> None:
    """PartiQL through the resource's client, which accepts Python values just as the resource does."""
    client = resource.meta.client
    client.execute_statement(
        Statement=f"""INSERT INTO "{table}" VALUE {{'artist': ?, 'song': ?, 'year': 1}}""", Parameters=["zoe", "last"]
    )
    client.execute_statement(Statement=f"""UPDATE "{table}" SET year = 2 WHERE artist = 'zoe' AND song = 'last'""")
    found = client.execute_statement(
        Statement=f"""SELECT year FROM "{table}" WHERE artist = ?""", Parameters=["zoe"], ConsistentRead=True
    )
    assert found["Items"] == [{"year": 2}]
    client.execute_statement(Statement=f"""DELETE FROM "{table}" WHERE artist = 'zoe' AND song = 'last'""")


def transactions(resource: Any, table: str) -> None:
    """Transfers between two counters, neither of which may become negative."""
    client = resource.meta.client

    def add(song: str, plays: int) -> dict[str, Any]:
        return {
            "Update": {
                "TableName": table,
                "Key": {"artist": "tina", "song": song},
                "UpdateExpression": "ADD plays :n",
                "ConditionExpression": "attribute_not_exists(plays) OR plays >= :least",
                "ExpressionAttributeValues": {":n": plays, ":least": -plays},
            }
        }

    client.transact_write_items(TransactItems=[add("one", 5), add("two", 5)])
    client.transact_write_items(TransactItems=[add("one", -5), add("two", 5)])
    with pytest.raises(client.exceptions.TransactionCanceledException) as raised:
        client.transact_write_items(TransactItems=[add("two", 5), add("one", -5)])
    reasons = raised.value.response["CancellationReasons"]
    assert [reason["Code"] for reason in reasons] == ["None", "ConditionalCheckFailed"]
    keys = [{"artist": "tina", "song": song} for song in ("one", "two")]
    read = client.transact_get_items(TransactItems=[{"Get": {"TableName": table, "Key": key}} for key in keys])
    assert [entry["Item"]["plays"] for entry in read["Responses"]] == [0, 10]
