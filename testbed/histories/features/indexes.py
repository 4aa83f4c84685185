"""Checks that each global index, in every region, contains exactly the items that have its key attribute."""

from collections import Counter
from functools import partial

from testbed.histories.features.base import Contents, Feature, FeatureFinding
from testbed.histories.features.table import TAG
from testbed.histories.stream_records import item_text, shortened

# The accounts of testbed.workloads.transfers have the attribute "cash".
_KEY_TYPES = {TAG: "S", "cash": "N"}


class Indexes(Feature):
    """Two global indexes whose entries are moved by single writes, transactions, expiry and replication."""

    async def enable(self) -> None:
        """Add the indexes in the home region, and wait until every region has them."""
        for attribute, kind in _KEY_TYPES.items():
            index = {
                "IndexName": f"by-{attribute}",
                "KeySchema": [{"AttributeName": attribute, "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "ALL"},
            }
            members = {
                "AttributeDefinitions": [{"AttributeName": attribute, "AttributeType": kind}],
                "GlobalSecondaryIndexUpdates": [{"Create": index}],
            }
            await self.table.change("UpdateTable", members, partial(self._is_active, f"by-{attribute}"))

    async def _is_active(self, name: str, region: str) -> bool:
        indexes = (await self.table.request(region, "DescribeTable"))["Table"].get("GlobalSecondaryIndexes", ())
        return any(index["IndexName"] == name and index["IndexStatus"] == "ACTIVE" for index in indexes)

    async def check(self, contents: Contents) -> FeatureFinding:
        """Scan each index in each region, and compare it with the table."""
        problems, entries = [], 0
        for region, items in contents.items():
            for attribute in _KEY_TYPES:
                name = f"by-{attribute}"
                expected = Counter(item_text(item) for item in items if attribute in item)
                found = Counter(map(item_text, await self.table.scan(region, name)))
                problems += [f"{region}: {name} is missing {shortened(text)}" for text in expected - found]
                problems += [f"{region}: {name} has the extra entry {shortened(text)}" for text in found - expected]
                entries += found.total()
        return FeatureFinding("indexes equal the table", problems, entries, "index row")
