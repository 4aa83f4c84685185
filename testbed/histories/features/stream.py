"""Checks that each region's stream has every change to that region's table, exactly once and in order.

Each region has a writer with its own keys, and a consumer that keeps reading during the faults.
"""

from functools import partial

from testbed.histories.features.base import Contents, Feature, FeatureFinding, Step
from testbed.histories.features.table import TAG, SharedTable
from testbed.histories.stream_consumer import StreamConsumer
from testbed.histories.stream_records import item_text
from testbed.histories.stream_writer import StreamWriter
from testbed.histories.streams import check_chains, check_ends, check_writes

KEYS_PER_REGION = 6
_PAGE_LIMITS = (5, 100, 1000)


class Stream(Feature):
    """Writes to each replica of the global table and reads that replica's stream."""

    def __init__(self, table: SharedTable) -> None:
        super().__init__(table)
        self._writers: dict[str, StreamWriter] = {}
        # The items that existed before the load, by region. They may have no stream record.
        self._initial: dict[str, dict[str, str]] = {}

    async def enable(self) -> None:
        """Look up each region's stream, create its consumer and writer, and record the initial items."""
        table = self.table
        for region, send in table.regions.items():
            arn = (await table.request(region, "DescribeTable"))["Table"]["LatestStreamArn"]
            table.consumers[region] = StreamConsumer(arn, send, table.gather, table.rng)
            keys = [table.key_of(f"s{number}-{region}") for number in range(KEYS_PER_REGION)]
            table.transaction_keys.update(map(item_text, keys))
            self._writers[region] = StreamWriter(table.name, keys, table.now_s, repeats_tokens=True, attribute=TAG)
            self._initial[region] = table.texts(await table.scan(region))

    def steps(self) -> list[Step]:
        """Return a writer and a consumer for each region."""
        table = self.table
        writes: list[Step] = [
            partial(self._writers[name].step, send, table.rng) for name, send in table.regions.items()
        ]
        return writes + [partial(self._read, region) for region in table.regions]

    async def _read(self, region: str) -> None:
        await self.table.consumers[region].poll(self.table.rng.choice(_PAGE_LIMITS))

    async def check(self, contents: Contents) -> FeatureFinding:
        """Read the rest of each stream, and compare it with the writes and with the table."""
        problems = []
        for region, consumer in self.table.consumers.items():
            await consumer.poll()
            found = self._problems(region, self.table.texts(contents[region]))
            problems += [f"{region}: {problem}" for problem in found]
        records = sum(len(consumer.records) for consumer in self.table.consumers.values())
        return FeatureFinding("streams have every change", problems, records, "stream record")

    def _problems(self, region: str, items: dict[str, str]) -> list[str]:
        consumer, writer, initial = self.table.consumers[region], self._writers[region], self._initial[region]
        changes, own_keys = consumer.changes, set(map(item_text, writer.keys))
        changed = {change.key for change in changes} | {key for key, _ in items.items() ^ initial.items()}
        return [
            *consumer.problems,
            *writer.problems,
            *check_chains(changes),
            *check_writes([change for change in changes if change.key in own_keys], writer.writes),
            *check_ends(changes, {key: items.get(key) for key in sorted(changed)}),
        ]
