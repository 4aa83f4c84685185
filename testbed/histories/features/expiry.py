"""Checks that time to live deletes every expired item in every region, and no other item.

A region may delete an item based on its own copy of the expiry time, although another region has just extended it. So a
deletion is wrong only if no region's stream shows it as an expiry, or if the deleted version had not expired yet.
"""

import itertools
from collections.abc import Iterator

from runtime.json_type import Json
from testbed.histories.features.base import Contents, Feature, FeatureFinding, Step
from testbed.histories.features.table import TAG, SharedTable
from testbed.histories.records import Outcome
from testbed.histories.stream_records import item_text

ATTRIBUTE = "expires"
SHORT_LIFE_S_MAX = 3
LONG_LIFE_S = 30 * 24 * 3600
_PROBABILITY_OF_EXTENSION = 0.3


class Expiry(Feature):
    """Writes items that expire within seconds and items that must stay, and extends some expiry times just in time."""

    def __init__(self, table: SharedTable) -> None:
        super().__init__(table)
        self._numbers = itertools.count()
        self._acknowledged: list[Json] = []

    async def enable(self) -> None:
        """Enable time to live in the home region, and wait until it is enabled in every region."""
        members = {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": ATTRIBUTE}}
        await self.table.change("UpdateTimeToLive", members, self._is_enabled)
        # Ensure that at least one item expires, however few writes succeed during the faults.
        item = {**self.table.key_of("expired"), ATTRIBUTE: {"N": str(int(self.table.wall_s()))}}
        await self.table.request(self.table.home, "PutItem", Item=item)

    async def _is_enabled(self, region: str) -> bool:
        description = (await self.table.request(region, "DescribeTimeToLive"))["TimeToLiveDescription"]
        return bool(description["TimeToLiveStatus"] == "ENABLED")

    def steps(self) -> list[Step]:
        return [self._write]

    async def _write(self) -> None:
        table, rng, now_s = self.table, self.table.rng, int(self.table.wall_s())
        send = table.regions[rng.choice(list(table.regions))]
        soon, late = str(now_s + rng.randint(-1, SHORT_LIFE_S_MAX)), {"N": str(now_s + LONG_LIFE_S)}
        if self._acknowledged and rng.random() < _PROBABILITY_OF_EXTENSION:
            request = {
                "Key": rng.choice(self._acknowledged[-5:]),
                "UpdateExpression": f"SET {ATTRIBUTE} = :late",
                "ConditionExpression": f"attribute_exists({ATTRIBUTE})",
                "ExpressionAttributeValues": {":late": late},
            }
            await send("UpdateItem", {"TableName": table.name, **request})
            return
        number = next(self._numbers)
        key = table.key_of(f"e{number}")
        # A time that is stored as a string never expires.
        expires = rng.choice(({"N": soon}, {"N": soon}, {"N": soon}, {"S": soon}, late))
        item = {**key, TAG: {"S": f"e{number}"}, ATTRIBUTE: expires}
        if (await send("PutItem", {"TableName": table.name, "Item": item})).outcome is Outcome.OK:
            self._acknowledged.append(key)

    async def check(self, contents: Contents) -> FeatureFinding:
        """Compare the items that are left with the expiries in the streams."""
        problems, expired = [], set()
        for region, record in self._expiries():
            key, expires_s = item_text(record["Keys"]), _expires_s(record["OldImage"])
            expired.add(key)
            if expires_s is None or expires_s > record["ApproximateCreationDateTime"]:
                problems.append(f"{region} deleted an item that had not expired: {item_text(record['OldImage'])}")
        soon_s = self.table.wall_s() + LONG_LIFE_S / 2
        for region, items in contents.items():
            left = [item for item in items if (_expires_s(item) or soon_s) < soon_s]
            problems += [f"{region} still has the expired item {item_text(item)}" for item in left]
            missing = set(map(item_text, self._acknowledged)) - expired - self.table.texts(items).keys()
            problems += [f"{region} is missing {key}, which did not expire" for key in sorted(missing)]
        return FeatureFinding("only expired items are deleted", problems, len(expired), "expired item")

    def _expiries(self) -> Iterator[tuple[str, Json]]:
        for region, consumer in self.table.consumers.items():
            yield from ((region, record["dynamodb"]) for record in consumer.records if "userIdentity" in record)


def _expires_s(item: Json) -> int | None:
    number = item.get(ATTRIBUTE, {}).get("N")
    return None if number is None else int(number)
