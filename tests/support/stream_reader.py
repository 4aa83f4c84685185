"""Reads a table's stream with boto3."""

from typing import Any

from testbed.harness.clients import client_of
from testbed.harness.waiting import wait_until

Json = dict[str, Any]


class StreamReader:
    """The latest stream of one table."""

    def __init__(self, endpoint: str, table: str, region: str = "us-east-1") -> None:
        self.client = client_of(endpoint, service="dynamodbstreams", region=region)
        self.arn: str = client_of(endpoint, region=region).describe_table(TableName=table)["Table"]["LatestStreamArn"]

    def describe(self, **members: Any) -> Json:
        """One page of the stream's description."""
        description: Json = self.client.describe_stream(StreamArn=self.arn, **members)["StreamDescription"]
        return description

    def iterator(self, shard: Json, kind: str = "TRIM_HORIZON", **members: Any) -> str:
        """An iterator for one of the shards that `describe` returns."""
        request = {"StreamArn": self.arn, "ShardId": shard["ShardId"], "ShardIteratorType": kind}
        return str(self.client.get_shard_iterator(**request, **members)["ShardIterator"])

    def drain(self, iterator: str | None, **members: Any) -> list[Json]:
        """The records up to the first empty page, or to the end of the shard."""
        records: list[Json] = []
        while iterator:
            page = self.client.get_records(ShardIterator=iterator, **members)
            records += page["Records"]
            iterator = page.get("NextShardIterator") if page["Records"] else None
        return records

    def all_records(self) -> list[Json]:
        """All current records, with those of parent shards first."""
        return [record for shard in self.describe()["Shards"] for record in self.drain(self.iterator(shard))]

    def wait_for_records(self, count: int) -> list[Json]:
        """Wait until the stream has at least `count` records, and return all of them."""
        return wait_until(
            lambda: found if len(found := self.all_records()) >= count else None, timeout_s=20, what=f"{count} records"
        )
