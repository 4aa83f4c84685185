"""Checks that a table restored to a point in time has every item as it was at that time.

The expected items are derived from the home region's stream. The backup workload performs the restores, and checks that
no transaction is partially restored.
"""

from collections.abc import Iterator

from testbed.histories.features.base import Contents, Feature, FeatureFinding
from testbed.histories.features.table import Restored
from testbed.histories.stream_records import Change
from testbed.histories.streams import by_item


class Restores(Feature):
    """Checks the tables in `SharedTable.restored`."""

    async def check(self, contents: Contents) -> FeatureFinding:
        table = self.table
        chains, final = by_item(table.consumers[table.home].changes), table.texts(contents[table.home])
        problems = [problem for restored in table.restored for problem in self._problems(restored, chains, final)]
        return FeatureFinding("restores equal the table", problems, len(table.restored), "restored table")

    def _problems(self, restored: Restored, chains: dict[str, list[Change]], final: dict[str, str]) -> Iterator[str]:
        found = self.table.texts(restored.items)
        for key in sorted(found.keys() | chains.keys() | final.keys()):
            later = (one for one in chains.get(key, ()) if self.table.logged_ms(one.sequence) > restored.moment_ms)
            following = next(later, None)
            allowed = [following.old if following else final.get(key)]
            if following and key in self.table.transaction_keys:
                # A transaction is logged slightly after its commit time, so the restore may already include it.
                allowed.append(following.new)
            if found.get(key) not in allowed:
                has, had = found.get(key, "nothing"), allowed[0] or "nothing"
                yield f"{key}: the restore to {restored.moment_ms} ms has {has}, but the table had {had}"
