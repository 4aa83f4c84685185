"""Loads a real data set into a table with boto3, and then reads, updates and deletes items.

Run it against a cluster started with `trizone up`. It uses nothing from this repository except the data file, so it
behaves like any other program that uses an AWS SDK.

time_zones.csv lists the UTC offsets of 312 time zones from 2015 to 2030, with the second at which each takes effect. It
includes scheduled future changes. make_time_zones.py generated it from release 2025b of the IANA time zone database,
which is in the public domain.

    python examples/load_time_zones.py [--endpoint http://127.0.0.1:8000] [--keep]

The exit status is 0 if every response was correct, and 1 otherwise.
"""

from __future__ import annotations

import argparse
import csv
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from rich.progress import track

DATA = Path(__file__).with_name("time_zones.csv")
Item = dict[str, dict[str, Any]]


def read_items(path: Path) -> list[Item]:
    """Read the rows as items with partition key `zone`, sort key `from` (UTC) and four attributes of four types."""
    with path.open(newline="", encoding="utf-8") as file:
        return [
            {
                "zone": {"S": row["zone"]},
                "from": {"S": row["from"]},
                "utc_offset_s": {"N": row["utc_offset_s"]},
                "abbreviation": {"S": row["abbreviation"]},
                "daylight_saving": {"BOOL": row["daylight_saving"] == "yes"},
                "countries": {"SS": row["countries"].split(" ")},
            }
            for row in csv.DictReader(file)
        ]


def key_of(item: Item) -> Item:
    """Return the primary key of an item."""
    return {"zone": item["zone"], "from": item["from"]}


def comparable(item: Item | None) -> Item | None:
    """Return the item with its set sorted, because sets are returned in no particular order."""
    if item is None:
        return None
    return item | {"countries": {"SS": sorted(item["countries"]["SS"])}} if "countries" in item else item


class Tour:
    """The steps of the example. Each step adds its result to the summary."""

    def __init__(self, client: Any, table: str, threads: int) -> None:
        self._client = client
        self._table = table
        self._threads = threads
        self._lines: list[tuple[str, str]] = []
        self.failures = 0

    def create_table(self) -> None:
        """Create a table with a partition key and a sort key, and wait until every router and node serves it."""
        began = time.perf_counter()
        self._client.create_table(
            TableName=self._table,
            AttributeDefinitions=[
                {"AttributeName": "zone", "AttributeType": "S"},
                {"AttributeName": "from", "AttributeType": "S"},
            ],
            KeySchema=[{"AttributeName": "zone", "KeyType": "HASH"}, {"AttributeName": "from", "KeyType": "RANGE"}],
            BillingMode="PAY_PER_REQUEST",
        )
        self._client.get_waiter("table_exists").wait(TableName=self._table)
        self._note("create table", f"ACTIVE after {time.perf_counter() - began:.2f} s")

    def load(self, items: Sequence[Item]) -> None:
        """Write each item with PutItem, from several threads."""
        began = time.perf_counter()
        self._each(items, "PutItem", lambda item: self._client.put_item(TableName=self._table, Item=item))
        self._note_rate("PutItem", len(items), began)

    def read(self, items: Sequence[Item], *, strong: bool) -> None:
        """Read every item back. Strong reads must match the file, but eventually consistent reads may be stale."""
        began = time.perf_counter()
        name = f"{'strong' if strong else 'eventual'} GetItem"

        def differs(item: Item) -> bool:
            answer = self._client.get_item(TableName=self._table, Key=key_of(item), ConsistentRead=strong)
            return comparable(answer.get("Item")) != comparable(item)

        different = sum(self._each(items, name, differs))
        self._note_rate(name, len(items), began)
        if strong:
            self._check(different == 0, f"{name} is complete", f"{different} items differ from the file")
        else:
            self._note(f"{name}, stale", f"{different} of {len(items)}")

    def update(self, item: Item) -> None:
        """Run a conditional update twice. The second attempt must fail and return the existing item."""
        request = {
            "TableName": self._table,
            "Key": key_of(item),
            "UpdateExpression": "SET note = :note, checks = if_not_exists(checks, :zero) + :one",
            "ConditionExpression": "utc_offset_s = :offset AND attribute_not_exists(note)",
            "ExpressionAttributeValues": {
                ":note": {"S": "looked at"},
                ":zero": {"N": "0"},
                ":one": {"N": "1"},
                ":offset": item["utc_offset_s"],
            },
            "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        }
        changed = self._client.update_item(**request, ReturnValues="UPDATED_NEW")["Attributes"]
        expected = {"note": {"S": "looked at"}, "checks": {"N": "1"}}
        self._check(changed == expected, "conditional UpdateItem", f"returned {changed}")
        try:
            self._client.update_item(**request)
        except self._client.exceptions.ConditionalCheckFailedException as error:
            existing = error.response.get("Item", {})
            self._check(existing.get("checks") == {"N": "1"}, "repeated UpdateItem", "rejected; returned the item")
        else:
            self._check(False, "repeated UpdateItem", "was not rejected")

    def delete(self, item: Item) -> None:
        """Delete an item and check that it is gone."""
        old = self._client.delete_item(TableName=self._table, Key=key_of(item), ReturnValues="ALL_OLD")["Attributes"]
        self._check(comparable(old) == comparable(item), "DeleteItem", "returned the old item")
        left = self._client.get_item(TableName=self._table, Key=key_of(item), ConsistentRead=True)
        self._check("Item" not in left, "GetItem after DeleteItem", "found no item")

    def drop_table(self) -> None:
        """Delete the table and all its items."""
        self._client.delete_table(TableName=self._table)
        self._client.get_waiter("table_not_exists").wait(TableName=self._table)
        self._note("delete table", "deleted")

    def summary(self) -> None:
        """Print one line per result."""
        print()
        for name, text in self._lines:
            print(f"  {name:<28}{text}")

    def _each[Result](self, items: Sequence[Item], name: str, work: Callable[[Item], Result]) -> list[Result]:
        with ThreadPoolExecutor(self._threads) as pool:
            results: Iterable[Result] = pool.map(work, items)
            return list(track(results, description=f"{name:<18}", total=len(items)))

    def _note(self, name: str, text: str) -> None:
        self._lines.append((name, text))

    def _note_rate(self, name: str, count: int, began: float) -> None:
        elapsed = time.perf_counter() - began
        self._note(name, f"{count} items in {elapsed:.1f} s, {count / elapsed:,.0f}/s from {self._threads} threads")

    def _check(self, holds: bool, name: str, text: str) -> None:
        self.failures += not holds
        self._note(name, text if holds else f"WRONG: {text}")


def connect(endpoint: str, threads: int) -> Any:
    """Create a boto3 client for the cluster. An open cluster accepts any credentials."""
    return boto3.client(
        "dynamodb",
        endpoint_url=endpoint,
        region_name="us-east-1",
        aws_access_key_id="local",
        aws_secret_access_key="local",
        # PutItem and GetItem are safe to retry, so a killed node causes only a short pause.
        config=Config(max_pool_connections=threads, retries={"mode": "standard", "max_attempts": 10}),
    )


def main() -> int:
    """Run all steps and return the exit status."""
    parser = argparse.ArgumentParser(description="Load 4,044 items with boto3, then read, update and delete items.")
    parser.add_argument("--endpoint", default="http://127.0.0.1:8000", help="endpoint URL (default %(default)s)")
    parser.add_argument("--table", default="TimeZones", help="name of the table to create (default %(default)s)")
    parser.add_argument("--threads", type=int, default=16, help="number of client threads (default %(default)s)")
    parser.add_argument("--keep", action="store_true", help="keep the table instead of deleting it at the end")
    parser.add_argument("--items", type=int, help="number of items to load, at least 2 (default: all)")
    options = parser.parse_args()
    if options.items is not None and options.items < 2:
        parser.error("--items must be at least 2")
    items = read_items(DATA)[: options.items]
    tour = Tour(connect(options.endpoint, options.threads), options.table, options.threads)
    try:
        tour.create_table()
        tour.load(items)
        tour.read(items, strong=True)
        tour.read(items, strong=False)
        tour.update(items[0])
        tour.delete(items[-1])
        if not options.keep:
            tour.drop_table()
    except ClientError as error:
        if error.response["Error"]["Code"] == "ResourceInUseException":
            print(f"table {options.table} already exists; delete it or choose another --table", file=sys.stderr)
        else:
            print(error, file=sys.stderr)
        return 1
    except BotoCoreError as error:
        print(f"{error}\nIs the cluster running? Start it with: trizone up", file=sys.stderr)
        return 1
    tour.summary()
    return 1 if tour.failures else 0


if __name__ == "__main__":
    sys.exit(main())
