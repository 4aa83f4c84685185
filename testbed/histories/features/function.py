"""Checks that the function receives every record of the home region's stream, in order for each item.

Delivery is at least once: after a fault, a trigger resumes from its checkpoint, so records may be repeated.
"""

from collections.abc import Iterable
from itertools import zip_longest

from testbed.histories.features.base import Contents, Feature, FeatureFinding
from testbed.histories.stream_records import Change, change_of
from testbed.histories.streams import by_item


class Function(Feature):
    async def enable(self) -> None:
        await self.table.function.attach(self.table.consumers[self.table.home].arn)

    async def check(self, contents: Contents) -> FeatureFinding:
        """Compare what the function received with what the stream's consumer read."""
        del contents
        # Clear the source ARN, which would make a record's key differ from that of the same record from GetRecords.
        received = [change_of(record | {"eventSourceARN": ""}) for record in await self.table.function.received()]
        problems = delivery_problems(self.table.consumers[self.table.home].changes, received)
        return FeatureFinding("the function saw every change", problems, len(received), "delivered record")


def delivery_problems(stream: Iterable[Change], received: Iterable[Change]) -> list[str]:
    """Describe, for each item, the first difference between its stream records and their first deliveries."""
    expected, found = by_item(stream), by_item(dict.fromkeys(received))
    problems = []
    for key in sorted(expected.keys() | found.keys()):
        for due, got in zip_longest(expected.get(key, ()), found.get(key, ())):
            if due != got:
                problems.append(
                    f"{key}: the stream has {due or 'no more'}, but the function received {got or 'no more'}"
                )
                break
    return problems
